package sender

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
)

// Outcome says what became of a record.
type Outcome uint8

const (
	// NotStored is the outcome of a record that was not sent, or that failed for a reason other than its contents.
	NotStored Outcome = iota
	Stored
	// Rejected means that the broker does not accept this record, although it may accept others.
	Rejected
	// BatchRejected means that the record is not stored, because it or another record of its round was rejected.
	BatchRejected
	// Unknown means that the record may be stored, now or later.
	Unknown
)

// Result is the answer for one record. Err is nil only if the record is stored.
type Result struct {
	Outcome Outcome
	Err     error
}

// Sink is a destination of records.
type Sink interface {
	// Doubtful reports whether the broker is likely to reject a record. It is not called during a Send.
	Doubtful(r *kgo.Record) bool
	// Send sends one round of records, and returns after it has called answer once for each index. A Send that is
	// abandoned must return when the sink is closed, and no other follows it.
	Send(ctx context.Context, records []*kgo.Record, answer func(int, Result))
	// Stalled explains why the running Send has received no answer for some time.
	Stalled(timeout time.Duration) error
}

// Round sends records and waits for their results. It gives up when ctx ends, or if no answer arrives within the
// timeout. The remaining outcomes are then unknown.
func Round(ctx context.Context, sink Sink, records []*kgo.Record, timeout time.Duration) []Result {
	var mu sync.Mutex // guards results and answered
	results, answered := slices.Repeat([]Result{{Unknown, errUnanswered}}, len(records)), 0
	done := make(chan struct{})
	go func() {
		defer close(done)
		sink.Send(ctx, records, func(i int, r Result) {
			mu.Lock()
			defer mu.Unlock()
			results[i] = r
			answered++
		})
	}()
	giveUp := func(err error) []Result {
		mu.Lock()
		defer mu.Unlock()
		known := slices.Clone(results)
		for i := range known {
			if errors.Is(known[i].Err, errUnanswered) {
				known[i].Err = err
			}
		}
		return known
	}
	// Counting ticks leaves out the time for which this process is suspended.
	const ticks = 10
	tick := time.NewTicker(max(timeout/ticks, time.Millisecond))
	defer tick.Stop()
	for silent, seen := 0, 0; silent < ticks; {
		select {
		case <-done:
			return results
		case <-ctx.Done():
			return giveUp(context.Cause(ctx))
		case <-tick.C:
		}
		silent++
		mu.Lock()
		if answered > seen {
			silent, seen = 0, answered
		}
		mu.Unlock()
	}
	return giveUp(sink.Stalled(timeout))
}

var errDeleted = errors.New("deleted")

// Deleted marks an error which means that the topic or queue no longer exists, and neither do its earlier records.
func Deleted(err error) error { return operations.Reworded(err.Error(), errors.Join(err, errDeleted)) }

var errUnanswered = errors.New("the broker has not answered")
