package keyedload

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/histogram"
	"github.com/balsa-broker/balsa/internal/openloop"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// A key has the ID of its run, and the nanoseconds from the start of the run until the record was due.
	keyBytes = 8 + 8
	// blockRecords is the number of records in one allocation.
	blockRecords = 64
	// maxFailures is the number of failed records that ends a run.
	maxFailures = 1000
	// catchUpTime is how long after the end a producer may send records that were due, while its window has room.
	catchUpTime = time.Second
)

// Result is the outcome of a run. Every record that was due is counted in Acknowledged, Failed or NotSent.
type Result struct {
	// Elapsed runs until the last acknowledgement, so a backlog at the end lowers the rate.
	Elapsed      time.Duration
	Acknowledged int64
	Failed       int64 // refused, or still unanswered when the run ended
	NotSent      int64 // due, but the producer was too far behind
	Unread       int64 // acknowledged, but not received by the consumer
	// WriteError and ReadError are the first errors of the producers and of the consumer.
	WriteError, ReadError error
	// Both latencies count from the time at which a record was due.
	Ack, EndToEnd histogram.Histogram
}

// Rate returns the acknowledged records per second.
func (r *Result) Rate() float64 { return float64(r.Acknowledged) / r.Elapsed.Seconds() }

// run is the state of one call of Load.Run. Late responses may still change it after that call.
type run struct {
	Options
	id       uint64
	start    time.Time
	rate     float64
	duration time.Duration
	stop     context.CancelFunc // stops the producers

	mu     sync.Mutex // guards result
	result Result
}

// Run sends rate records per second for the duration, and then waits until they are acknowledged and read. With a rate
// of 0, a record is due whenever a producer's window has room. If ctx ends, Run returns the result so far.
func (l *Load) Run(ctx context.Context, rate float64, duration time.Duration) *Result {
	sending, stop := context.WithTimeout(ctx, duration+catchUpTime)
	defer stop()
	r := &run{Options: l.o, id: rand.Uint64(), start: time.Now(), rate: rate, duration: duration, stop: stop}
	l.current.Store(r)
	counts := make(chan int64)
	for i, client := range l.producers {
		go func() { counts <- r.produce(sending, client, i) }()
	}
	var sent int64
	for range l.producers {
		sent += <-counts
	}
	if sending.Err() != nil {
		duration = min(duration, max(time.Since(r.start), 1))
	}
	result := r.finish(ctx, sent)
	result.Elapsed = max(result.Elapsed, duration)
	result.NotSent = max(r.dueWithin(duration)-sent, 0)
	return result
}

// dueWithin returns the number of records that are due in the first part of a run with a fixed rate.
func (r *run) dueWithin(d time.Duration) int64 {
	return int64(min(math.Ceil(r.rate*float64(d)/float64(time.Second)), 1<<62))
}

// produce sends the records of one producer, and returns their number.
func (r *run) produce(ctx context.Context, client *kgo.Client, index int) (sent int64) {
	untilEnd, cancel := context.WithDeadline(ctx, r.start.Add(r.duration))
	defer cancel()
	window := make(chan struct{}, r.Window)
	answered := func(record *kgo.Record, err error) {
		r.answered(record, err)
		<-window
	}
	var records block
	send := func(due time.Time) {
		client.Produce(context.Background(), records.next(r, due), answered)
		sent++
	}
	if r.rate == 0 {
		for untilEnd.Err() == nil && acquire(untilEnd, window) {
			send(time.Now())
		}
		return sent
	}
	// The producers have the same schedule, so that they share their wake-ups.
	count := (r.dueWithin(r.duration) + int64(index)) / int64(r.Producers)
	openloop.Each(ctx, r.start, r.rate/float64(r.Producers), time.Millisecond, func(_ int64, due time.Time) bool {
		if count == 0 || !acquire(untilEnd, window) {
			return false
		}
		send(due)
		return sent < count
	})
	return sent
}

// acquire takes a place in the window. It fails only if the window is full and ctx has ended.
func acquire(ctx context.Context, window chan<- struct{}) bool {
	select {
	case window <- struct{}{}:
		return true
	default:
	}
	select {
	case window <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// block holds unused records with the memory for their keys.
type block []struct {
	kgo.Record
	key [keyBytes]byte
}

func (b *block) next(r *run, due time.Time) *kgo.Record {
	if len(*b) == 0 {
		*b = make(block, blockRecords)
	}
	record := &(*b)[0]
	*b = (*b)[1:]
	binary.BigEndian.PutUint64(record.key[:], r.id)
	binary.BigEndian.PutUint64(record.key[8:], uint64(due.Sub(r.start)))
	record.Key = record.key[:]
	record.Value = r.Payload[rand.IntN(len(r.Payload)-r.RecordSize+1):][:r.RecordSize]
	record.Partition = int32(rand.IntN(r.Partitions)) // like the hash of a random key
	return &record.Record
}

func dueOf(record *kgo.Record) time.Duration {
	return time.Duration(binary.BigEndian.Uint64(record.Key[8:]))
}

func (r *run) answered(record *kgo.Record, err error) {
	now := time.Since(r.start)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.result.WriteError = cmp.Or(r.result.WriteError, err)
		r.result.Failed++
		if r.result.Failed == maxFailures {
			r.stop()
		}
		return
	}
	r.result.Acknowledged++
	r.result.Elapsed = max(r.result.Elapsed, now)
	r.result.Ack.Record(now - dueOf(record))
}

// consumed counts the records of this run, and ignores those of other runs and applications.
func (r *run) consumed(fetches kgo.Fetches) {
	now := time.Since(r.start)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.ReadError = cmp.Or(r.result.ReadError, fetches.Err())
	fetches.EachRecord(func(record *kgo.Record) {
		if len(record.Key) == keyBytes && binary.BigEndian.Uint64(record.Key) == r.id {
			r.result.EndToEnd.Record(now - dueOf(record))
		}
	})
}

// finish waits for the outstanding records, and returns a copy of the result.
func (r *run) finish(ctx context.Context, sent int64) *Result {
	ctx, cancel := context.WithTimeoutCause(ctx, r.Timeout, fmt.Errorf("no response within %v", r.Timeout))
	defer cancel()
	var result Result
	for {
		r.mu.Lock()
		result = r.result
		r.mu.Unlock()
		unanswered := sent - result.Acknowledged - result.Failed
		result.Unread = max(result.Acknowledged-int64(result.EndToEnd.Count()), 0)
		if unanswered+result.Unread > 0 && retry.Sleep(ctx, 10*time.Millisecond) == nil {
			continue
		}
		if unanswered > 0 {
			result.Failed += unanswered
			result.WriteError = cmp.Or(result.WriteError, context.Cause(ctx))
			result.Elapsed = time.Since(r.start)
		}
		return &result
	}
}
