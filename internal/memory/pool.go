package memory

import (
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// StuckAfter is how long callers must have waited in vain before a pool is considered stuck rather than slow.
const StuckAfter = 30 * time.Second

// Pool counts the bytes in one kind of buffer. It admits a request of any size while it is below its limit, so it can
// exceed the limit by one request, and no request is too large for it. Waiting callers are served in order. All methods
// are safe for concurrent use.
type Pool struct {
	used    atomic.Int64
	limit   atomic.Int64 // the lesser of share and ceiling
	waiting atomic.Int64 // the length of waiters
	waits   atomic.Int64

	mu             sync.Mutex // guards the fields below
	share, ceiling int64
	waiters        list.List // of *waiter
	moved          time.Time // when the first waiter arrived, or the last one was admitted
}

type waiter struct {
	bytes    int64
	admitted chan struct{}
}

// NewPool returns a pool that belongs to no budget.
func NewPool(limit int64) *Pool {
	p := &Pool{share: math.MaxInt64}
	p.SetCeiling(limit)
	return p
}

// SetCeiling sets an upper bound for the limit, whatever the pool's share of the budget is.
func (p *Pool) SetCeiling(bytes int64) { p.setBound(&p.ceiling, bytes) }

func (p *Pool) setBound(bound *int64, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*bound = bytes
	p.limit.Store(max(1, min(p.share, p.ceiling)))
	p.admitLocked()
}

// Limit returns the bytes at which the pool is full.
func (p *Pool) Limit() int64 { return p.limit.Load() }

// Used returns the bytes that are counted.
func (p *Pool) Used() int64 { return p.used.Load() }

// Waits returns how many calls have had to wait.
func (p *Pool) Waits() int64 { return p.waits.Load() }

// Full reports whether a call of Acquire would wait.
func (p *Pool) Full() bool { return p.used.Load() >= p.limit.Load() || p.waiting.Load() > 0 }

// Stuck reports whether callers are waiting, and none has been admitted for StuckAfter.
func (p *Pool) Stuck() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiters.Len() > 0 && time.Since(p.moved) >= StuckAfter
}

// Add counts bytes even if the pool is full. It is for memory that already exists, and for work that must not wait.
func (p *Pool) Add(bytes int64) { p.used.Add(bytes) }

// TryAcquire counts bytes unless the pool is full.
func (p *Pool) TryAcquire(bytes int64) bool { return p.waiting.Load() == 0 && p.take(bytes) }

func (p *Pool) take(bytes int64) bool {
	for used := p.used.Load(); used < p.limit.Load(); used = p.used.Load() {
		if p.used.CompareAndSwap(used, used+bytes) {
			return true
		}
	}
	return false
}

// Acquire waits for room, and counts bytes. If it returns the error of ctx, nothing is counted. The caller must not
// hold memory of this pool that only its own progress would release.
func (p *Pool) Acquire(ctx context.Context, bytes int64) error {
	if p.TryAcquire(bytes) {
		return nil
	}
	p.waits.Add(1)
	w := &waiter{bytes: bytes, admitted: make(chan struct{})}
	p.mu.Lock()
	place := p.waiters.PushBack(w)
	if p.waiting.Add(1) == 1 {
		p.moved = time.Now()
	}
	p.admitLocked() // a concurrent Release may not have seen this waiter
	p.mu.Unlock()
	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.admitted:
		return nil
	default:
		p.waiters.Remove(place)
		p.waiting.Add(-1)
		return ctx.Err()
	}
}

// Await waits for room, and counts nothing.
func (p *Pool) Await(ctx context.Context) error { return p.Acquire(ctx, 0) }

// Release subtracts bytes that were counted.
func (p *Pool) Release(bytes int64) {
	if p.used.Add(-bytes) < p.limit.Load() && p.waiting.Load() > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.admitLocked()
	}
}

func (p *Pool) admitLocked() {
	for first := p.waiters.Front(); first != nil; first = p.waiters.Front() {
		w := first.Value.(*waiter)
		if !p.take(w.bytes) {
			return
		}
		p.waiters.Remove(first)
		p.waiting.Add(-1)
		p.moved = time.Now()
		close(w.admitted)
	}
}
