package share

import (
	"context"
	"slices"
	"time"
)

// Outcome is what a consumer says of a record. The numbers are those of Kafka's protocol.
type Outcome int8

const (
	Gap     Outcome = iota // there is no record at the offset
	Accept                 // the record is settled
	Release                // the delivery has failed
	Reject                 // the record is given up
	Renew                  // the consumer needs more time
)

// Ack is the outcome of the offsets from First to Last.
type Ack struct {
	First, Last int64
	Outcome     Outcome
}

// Wait returns nil when what was decided is in the log. After an error that may or may not be so.
type Wait func(ctx context.Context) error

func (b *book) acknowledge(c *Session, acks []Ack, set *settings) (Wait, error) {
	l := b.l
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ledger == nil {
		return nil, ErrNotHeld
	}
	floor := max(b.ledger.start(), l.log.LogStart())
	if slices.ContainsFunc(acks, func(a Ack) bool { return !b.holds(c, max(a.First, floor), a.Last) }) {
		return nil, ErrNotHeld
	}
	var letters []span
	until := time.Now().Add(set.LockDuration)
	for _, a := range acks {
		for _, s := range b.ledger.within(a.First, a.Last) {
			if s.holder != c {
				continue // below the floor
			}
			b.decide(s, a.Outcome, until, set)
			if a.Outcome == Reject && set.DeadLetterTopic != "" {
				letters = append(letters, s)
			}
		}
	}
	b.publish()
	commit, ledger := l.latest(), b.ledger // also what was settled a moment ago may not be committed yet
	deadline := time.Now().Add(l.s.letterWait)
	return func(ctx context.Context) error {
		if err := commit.wait(ctx); err != nil {
			return err
		}
		b.awaitLetters(ctx, deadline, ledger, letters)
		return nil
	}, nil
}

// holds says whether a session holds all records from first to last.
func (b *book) holds(c *Session, first, last int64) bool {
	spans := b.ledger.spans
	for i := b.ledger.from(first); first <= last; i++ {
		if i == len(spans) || spans[i].first > first || spans[i].holder != c {
			return false
		}
		first = spans[i].last + 1
	}
	return true
}

// decide carries out what a consumer says of records that it holds.
func (b *book) decide(s span, outcome Outcome, until time.Time, set *settings) {
	switch outcome {
	case Accept:
		b.l.s.count(acceptedRecords, s.size())
		b.settle(s.first, s.last)
	case Gap:
		b.settle(s.first, s.last)
	case Release:
		b.fail(s, set)
	case Reject:
		b.l.s.count(rejectedRecords, s.size())
		b.kill(s, rejected, set)
	case Renew:
		s.until = until
		b.ledger.write(s) // a lock is not logged
		b.watch(until)
	}
}
