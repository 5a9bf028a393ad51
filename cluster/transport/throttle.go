package transport

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Throttle paces what goes to one replica that is not in sync. It belongs to one caller.
type Throttle interface {
	// Step is how many bytes are to go at once, at most; above 0.
	Step() int
	// Take asks for n bytes, Step at most. They may go when wait is over; with ok false nothing was given, and Take is to be
	// called again then. An error says that nothing is to be sent any more.
	Take(ctx context.Context, n int) (wait time.Duration, ok bool, err error)
}

// Copying is what a leader is about to send.
type Copying struct {
	Node    int32 // of the replica that gets it
	Replica uint64
	Term    uint64 // of the leader
	Next    uint64 // index of the first entry that the replica does not have, as far as is known
	Lacks   uint64 // how many entries of the leader's log those from Next on are
}

// SetThrottle sets what is asked before entries or a checkpoint go to another replica: nil says that they go at once. It must
// be called before Raft begins. Heartbeats, votes and empty AppendEntries never wait.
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

// acquire waits until n bytes may go to the follower. What it has got and is not sent yet stays its own. waited is called from time
// to time.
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

// spend says that n bytes go.
func (f *follower) spend(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.credit = max(0, f.credit-n)
}

// sending is a context that ends with the connection or the endpoint.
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
	keep func() // the request is not late: it has been waiting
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

// close ends it. Like the other methods, nothing on nil.
func (a *throttledAppend) close() {
	if a != nil {
		a.end()
	}
}

// limit is how many of max bytes a part may have.
func (a *throttledAppend) limit(limit int) int {
	if a == nil {
		return limit
	}
	return min(limit, a.Step())
}

// wait until n bytes may go.
func (a *throttledAppend) wait(n int) error {
	if a == nil {
		return nil
	}
	return a.f.acquire(a.ctx, a, n, a.keep)
}

// sent says that n bytes went.
func (a *throttledAppend) sent(n int) {
	if a != nil {
		a.f.spend(n)
	}
}

// throttledWriter paces what is written. A connection of a snapshot must not be silent for long: then a byte goes.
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
