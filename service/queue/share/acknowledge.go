package share

import (
	"context"
	"slices"
	"time"
)

// Outcome is the acknowledgement type of a record. The values are those of the Kafka protocol.
type Outcome int8

const (
	Gap     Outcome = iota // there is no record at the offset
	Accept                 // the record is settled
	Release                // the delivery has failed, and the record may be redelivered
	Reject                 // the record is dead-lettered or discarded
	Renew                  // the consumer needs more time
)

// Ack acknowledges the offsets in [First, Last].
type Ack struct {
	First, Last int64
	Outcome     Outcome
}

// Wait waits until a change is committed, and then returns nil. After an error, the change may or may not be committed.
type Wait func(ctx context.Context) error

func (b *sharePartition) acknowledge(c *Session, acks []Ack, set *settings) (Wait, error) {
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
				continue // the session does not hold these records, which are below the start offset
			}
			b.applyAck(s, a.Outcome, until, set)
			if a.Outcome == Reject && set.DeadLetterTopic != "" {
				letters = append(letters, s)
			}
		}
	}
	b.publish()
	commit, ledger := l.latest(), b.ledger // an earlier settlement of these records may be uncommitted too
	deadline := time.Now().Add(l.s.letterWait)
	return func(ctx context.Context) error {
		if err := commit.wait(ctx); err != nil {
			return err
		}
		b.awaitLetters(ctx, deadline, ledger, letters)
		return nil
	}, nil
}

// holds reports whether a session has acquired all records in [first, last].
func (b *sharePartition) holds(c *Session, first, last int64) bool {
	spans := b.ledger.spans
	for i := b.ledger.from(first); first <= last; i++ {
		if i == len(spans) || spans[i].first > first || spans[i].holder != c {
			return false
		}
		first = spans[i].last + 1
	}
	return true
}

// applyAck applies an outcome to records that a session holds.
func (b *sharePartition) applyAck(s span, outcome Outcome, until time.Time, set *settings) {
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
		b.archive(s, rejected, set)
	case Renew:
		s.until = until
		b.ledger.write(s) // only in memory, because locks are not written to the log
		b.scheduleExpiry(until)
	}
}
