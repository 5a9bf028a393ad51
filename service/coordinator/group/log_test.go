package group

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/logtest"
)

// testLog is an in-memory partition of __consumer_offsets, with one leader at a time.
type testLog struct {
	mu      sync.Mutex
	state   *State
	records []Record // all that was logged outside transactions
	whole   logtest.Log
	delay   time.Duration // of an append
	fail    error         // of the next append
}

// slow sets how long an append takes, and failNext makes the next one fail. Both may be called during appends.
func (l *testLog) slow(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay = d
}

func (l *testLog) failNext(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fail = err
}

func newTestLog() *testLog { return &testLog{state: NewState()} }

// testLead is one leadership over a testLog.
type testLead struct {
	log     *testLog
	ctx     context.Context
	cancel  context.CancelFunc
	more    chan struct{}
	pending []testWrite // guarded by log.mu
	over    bool
}

type testWrite struct {
	records []Record
	done    func(error)
}

// begin starts a leadership; it ends with the test, or by end.
func (l *testLog) begin(t testing.TB) *testLead {
	d := &testLead{log: l, more: make(chan struct{}, 1)}
	d.ctx, d.cancel = context.WithCancel(t.Context())
	go d.run()
	return d
}

// end ends the leadership. The first n pending appends still reach the log, but their callers do not learn that.
func (d *testLead) end(n int) {
	d.log.mu.Lock()
	left := d.pending
	for _, w := range left[:min(n, len(left))] {
		d.log.apply(w.records)
	}
	d.pending, d.over = nil, true
	d.log.mu.Unlock()
	d.cancel()
	for _, w := range left {
		w.done(coordinator.ErrNotCoordinator)
	}
}

func (d *testLead) run() {
	for {
		select {
		case <-d.more:
		case <-d.ctx.Done():
			d.end(0)
			return
		}
		for d.one() {
		}
	}
}

// one completes one pending append. It returns false if there is none.
func (d *testLead) one() bool {
	l := d.log
	l.mu.Lock()
	n, delay := len(d.pending), l.delay
	l.mu.Unlock()
	if n == 0 {
		return false
	}
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-d.ctx.Done():
			return false
		}
	}
	l.mu.Lock()
	if d.over || len(d.pending) == 0 {
		l.mu.Unlock()
		return false
	}
	w := d.pending[0]
	d.pending = d.pending[1:]
	err := l.fail
	if l.fail = nil; err == nil {
		l.apply(w.records)
	}
	l.mu.Unlock()
	w.done(err)
	return true
}

func (l *testLog) apply(records []Record) {
	l.write(-1, records...)
}

// write logs records of a transaction, or of none (-1). mu is held.
func (l *testLog) write(producer int64, records ...Record) {
	n := len(l.whole)
	l.whole.Append(producer, records...)
	for _, e := range l.whole[n:] {
		l.state.Replay(e.Record, Position{Offset: e.Offset, ProducerID: producer})
		if producer < 0 {
			l.records = append(l.records, e.Record)
		}
	}
}

// transact logs records in a transaction, and endTxn logs its marker. Both bypass the coordinator.
func (l *testLog) transact(producer int64, records ...Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.write(producer, records...)
}

func (l *testLog) endTxn(producer int64, commit bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.whole.End(producer, commit)
	l.state.EndTxn(producer, 0, commit)
}

func (d *testLead) View(f func(*State)) {
	d.log.mu.Lock()
	defer d.log.mu.Unlock()
	f(d.log.state)
}

func (d *testLead) Append(records ...Record) error {
	done := make(chan error, 1)
	d.Start(func(err error) { done <- err }, records...)
	return <-done
}

func (d *testLead) Start(done func(error), records ...Record) {
	d.log.mu.Lock()
	over := d.over
	if !over {
		d.pending = append(d.pending, testWrite{records: records, done: done})
	}
	d.log.mu.Unlock()
	if over {
		done(coordinator.ErrNotCoordinator)
		return
	}
	select {
	case d.more <- struct{}{}:
	default:
	}
}

func (d *testLead) Verify(context.Context) error {
	if d.ctx.Err() != nil {
		return coordinator.ErrNotCoordinator
	}
	return nil
}

func (d *testLead) Context() context.Context { return d.ctx }

func (d *testLead) Deposed() bool { return false }

func (d *testLead) CheckRoom(memory.Pressure) error { return nil }

func testOffset(n int64) Record {
	return offsetRecord("g", Partition{"t", 0}, Offset{Offset: n, LeaderEpoch: -1, ExpireTime: -1})
}

// Commits run concurrently and are logged in order. A decision sees all commits admitted before it, and none after it.
func TestSharesAndDecisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog()
		log.slow(time.Second)
		s := New(Options{}).newShard(log.begin(t))
		var wg sync.WaitGroup
		start := time.Now()
		for i := range int64(3) {
			wg.Go(func() {
				if err := s.withShared(t.Context(), "g", func(*group) ([]Record, error) { return []Record{testOffset(i)}, nil }); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		// They do not wait for each other: all three are pending, and the log completes one per second.
		wg.Go(func() {
			err := s.decide(t.Context(), "g", func(*group) error {
				log.mu.Lock()
				n := len(log.records)
				log.mu.Unlock()
				if d := time.Since(start); n != 3 || d != 3*time.Second {
					t.Errorf("a decision sees %d commits after %v", n, d)
				}
				return s.lead.Append(testOffset(10))
			})
			if err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		wg.Go(func() {
			err := s.withShared(t.Context(), "g", func(*group) ([]Record, error) {
				if d := time.Since(start); d != 4*time.Second {
					t.Errorf("a share beside a decision, after %v", d)
				}
				return nil, nil
			})
			if err != nil {
				t.Error(err)
			}
		})
		wg.Wait()
	})
}

// A caller that gives up returns immediately, but the group stays locked until the outcome of the append is known.
func TestAbandonedDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog()
		log.slow(time.Second)
		lead := log.begin(t)
		s := New(Options{}).newShard(lead)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		start := time.Now()
		for _, f := range []func() error{
			func() error {
				return s.decide(ctx, "g", func(*group) error { return s.lead.Append(testOffset(1)) })
			},
			func() error {
				return s.withShared(ctx, "other", func(*group) ([]Record, error) { return []Record{testOffset(2)}, nil })
			},
		} {
			if err := f(); !errors.Is(err, kerr.RequestTimedOut) {
				t.Fatal(err)
			}
		}
		if d := time.Since(start); d != 100*time.Millisecond {
			t.Fatal(d)
		}
		if err := s.decide(t.Context(), "g", func(*group) error { return nil }); err != nil || time.Since(start) != time.Second {
			t.Fatal(err, time.Since(start))
		}
		lead.end(0)
		if err := s.decide(t.Context(), "g", func(*group) error { return nil }); !errors.Is(err, kerr.NotCoordinator) {
			t.Fatal(err)
		}
	})
}

func TestNothingIsLedBeforeThereIsANode(t *testing.T) {
	c := New(Options{})
	if _, err := c.lead("g"); !errors.Is(err, kerr.CoordinatorNotAvailable) {
		t.Fatal(err)
	}
	if _, err := c.Find(t.Context(), "g"); !errors.Is(err, kerr.CoordinatorNotAvailable) {
		t.Fatal(err)
	}
}
