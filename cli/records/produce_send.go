package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"
	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// sender sends records and tracks the result of each. The client's Flush is not enough for this, because it ignores
// records that the client rejects before buffering them.
type sender struct {
	client  *kgo.Client
	timeout time.Duration // maximum time without an acknowledgement while records are outstanding
	pace    *rate.Limiter // nil if the rate is unlimited
	pinned  bool          // some record named its partition

	mu        sync.Mutex // guards waiting, records, bytes, changed and failure
	waiting   int
	cancelled int   // records that were given up without an answer
	records   int64 // number of acknowledged records
	bytes     int64
	changed   time.Time // the time of the last acknowledgement, or when s.waiting last rose from 0
	failure   error     // the first error
}

// newPace returns a limiter for a number of records per second, or nil for 0. Its burst of 10 ms makes up for late
// timers, and is all that a pause in the input can save up.
func newPace(perSecond float64) *rate.Limiter {
	if perSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond/100, 1e6))+1)
}

func (s *sender) acknowledged() (records, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records, s.bytes
}

// run sends every record and waits for the acknowledgements. It stops at the first failure, or if no acknowledgement
// arrives within s.timeout.
func (s *sender) run(ctx context.Context, from recordio.Source, in io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go s.watch(ctx, cancel)
	var open sync.WaitGroup
	readErr := from.Open(base.Interruptible(ctx, in))
	for readErr == nil && ctx.Err() == nil {
		r, line, err := from.Next()
		if err != nil {
			if readErr = err; !errors.Is(err, io.EOF) {
				readErr = &recordio.LineError{Line: line, Record: nil, Err: err}
			}
			break
		}
		if s.pace != nil {
			if readErr = s.pace.Wait(ctx); readErr != nil {
				break
			}
		}
		s.pinned = s.pinned || r.Partition >= 0
		s.begin()
		open.Add(1)
		s.client.Produce(toPartition(ctx, r), r, func(r *kgo.Record, err error) {
			defer open.Done()
			if err := s.end(r, line, err); err != nil {
				cancel(err)
			}
		})
	}
	all := make(chan struct{})
	go func() { open.Wait(); close(all) }()
	select {
	case <-all:
	case <-ctx.Done():
	}
	s.mu.Lock()
	failure, unknown := s.failure, s.waiting+s.cancelled
	s.mu.Unlock()
	switch {
	case failure != nil:
		return failure
	case ctx.Err() != nil:
		return base.WithUnknown(context.Cause(ctx), unknown, "record")
	case errors.Is(readErr, io.EOF):
		return nil
	}
	return readErr
}

func (s *sender) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == 0 {
		s.changed = time.Now()
	}
	s.waiting++
}

// end stores the result of a record. It returns an error only for the first record that fails.
func (s *sender) end(r *kgo.Record, line int, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting--
	switch {
	case err == nil:
		s.records++
		s.bytes += int64(len(r.Key) + len(r.Value))
		s.changed = time.Now()
	case errors.Is(err, context.Canceled):
		s.cancelled++
	case s.failure == nil:
		s.failure = &recordio.LineError{Line: line, Record: r, Err: err}
		return s.failure
	}
	return nil
}

// watch cancels the run if records are outstanding and no acknowledgement arrives within s.timeout.
func (s *sender) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(max(min(s.timeout/10, time.Second), time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s.mu.Lock()
		silent := s.waiting > 0 && time.Since(s.changed) > s.timeout
		s.mu.Unlock()
		if silent {
			cancel(&ackTimeoutError{s.timeout})
			return
		}
	}
}

// ackTimeoutError means that no acknowledgement came in time. The records may have been written nevertheless.
type ackTimeoutError struct{ timeout time.Duration }

func (e *ackTimeoutError) Error() string {
	return fmt.Sprintf("no record was acknowledged for %v", e.timeout)
}
func (e *ackTimeoutError) Unwrap() error { return kgo.ErrRecordTimeout }

// progress prints the progress every second on a terminal, after the first two seconds. The returned function stops it.
func (s *sender) progress(c *cli.Context) func() {
	if !base.IsTerminal(c.App.ErrWriter) || c.Bool("quiet") {
		return func() {}
	}
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		start, tick := time.Now(), time.NewTicker(time.Second)
		defer tick.Stop()
		shown := false
		for {
			select {
			case <-tick.C:
				if elapsed := time.Since(start); elapsed >= 2*time.Second {
					n, bytes := s.acknowledged()
					fmt.Fprintf(base.Unescaped(c.App.ErrWriter), "\r%d records, %s, %.0f records/s   ", n, humanize.Bytes(bytes), float64(n)/elapsed.Seconds())
					shown = true
				}
			case <-done:
				if shown {
					fmt.Fprintf(base.Unescaped(c.App.ErrWriter), "\r%s\r", strings.Repeat(" ", 60))
				}
				return
			}
		}
	}()
	return func() { close(done); <-stopped }
}
