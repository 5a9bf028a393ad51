package transport

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Throttle limits the replication rate to one out-of-sync replica. It is not safe for concurrent use.
type Throttle interface {
	// Step returns the most bytes to send at once, which is above 0.
	Step() int
	// Take requests n bytes, at most Step. If ok is true, the bytes may be sent after the returned delay. Otherwise the
	// caller retries after that delay. An error aborts the transfer.
	Take(ctx context.Context, n int) (wait time.Duration, ok bool, err error)
}

// Copying describes a transfer that a leader is about to make.
type Copying struct {
	Node    int32 // the follower's broker
	Replica uint64
	Term    uint64 // of the leader
	Next    uint64 // the first index that the follower is believed to lack
	Lacks   uint64 // number of entries from Next to the end of the leader's log
}

// SetThrottle sets a function that is called before entries or a snapshot are sent to a follower. If the function
// returns nil, the transfer is not throttled. SetThrottle must be called before Raft starts. Heartbeats, votes and
// empty AppendEntries are never throttled.
func (e *Endpoint) SetThrottle(f func(Copying) Throttle) { e.throttle = f }

func (e *Endpoint) throttleOf(t *target, term, prev uint64) Throttle {
	if e.throttle == nil {
		return nil
	}
	c := Copying{Node: t.peer.node, Replica: t.route.target, Term: term, Next: prev + 1}
	if last := e.group.LastIndex(); last > prev {
		c.Lacks = last - prev
	}
	return e.throttle(c)
}

// acquire waits until the throttle has granted the follower n bytes (f.credit). Unused bytes are kept for later. The
// function waited is called after each wait.
func (f *follower) acquire(ctx context.Context, th Throttle, n int, waited func()) error {
	for {
		f.mu.Lock()
		need := n - f.credit
		f.mu.Unlock()
		if need <= 0 {
			return nil
		}
		k := min(need, th.Step())
		wait, ok, err := th.Take(ctx, k)
		if err != nil {
			return err
		}
		if wait > 0 && retry.Sleep(ctx, wait) != nil {
			return ctx.Err()
		}
		if ok {
			f.mu.Lock()
			f.credit += k
			f.mu.Unlock()
		}
		waited()
	}
}

func (f *follower) spend(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.credit = max(0, f.credit-n)
}

// sending returns a context that ends with the connection or the endpoint.
func (e *Endpoint) sending(c *conn) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.ctx)
	stop := context.AfterFunc(e.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// throttledAppend is one AppendEntries that is paced.
type throttledAppend struct {
	Throttle
	f    *follower
	ctx  context.Context
	end  context.CancelFunc
	keep func() // restarts the request's timeout after a wait
}

func (e *Endpoint) throttleAppend(c *conn, t *target, q *raft.AppendEntriesRequest) *throttledAppend {
	if len(q.Entries) == 0 {
		return nil
	}
	th := e.throttleOf(t, q.Term, q.PrevLogEntry)
	if th == nil {
		return nil
	}
	ctx, end := e.sending(c)
	return &throttledAppend{Throttle: th, f: t.follower, ctx: ctx, end: end, keep: func() {}}
}

// close releases the context. All methods accept a nil receiver, which means no throttling.
func (a *throttledAppend) close() {
	if a != nil {
		a.end()
	}
}

// limit caps a part's size at the throttle's step.
func (a *throttledAppend) limit(limit int) int {
	if a == nil {
		return limit
	}
	return min(limit, a.Step())
}

// wait blocks until n bytes may be sent.
func (a *throttledAppend) wait(n int) error {
	if a == nil {
		return nil
	}
	return a.f.acquire(a.ctx, a, n, a.keep)
}

// sent records that n bytes were sent.
func (a *throttledAppend) sent(n int) {
	if a != nil {
		a.f.spend(n)
	}
}

// throttledWriter throttles a snapshot. If the throttle grants nothing for a while, the writer sends one byte so that
// the receiver does not time out.
type throttledWriter struct {
	w  io.Writer
	th Throttle
	f  *follower
	e  *Endpoint
	c  *conn
}

func (w *throttledWriter) Write(b []byte) (written int, err error) {
	ctx, end := w.e.sending(w.c)
	defer end()
	for written < len(b) {
		n := min(len(b)-written, w.th.Step())
		patient, cancel := context.WithTimeout(ctx, w.e.m.o.AppendTimeout/3)
		err := w.f.acquire(patient, w.th, n, func() {})
		cancel()
		switch {
		case ctx.Err() != nil:
			return written, ErrClosed
		case err != nil && patient.Err() != nil:
			n = 1
		case err != nil:
			return written, err
		}
		w.f.spend(n)
		m, err := w.w.Write(b[written : written+n])
		written += m
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
