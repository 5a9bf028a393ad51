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

// Pool counts the bytes in one kind of buffer. All methods are safe for concurrent use.
//
// Memory that waits for a partition, a peer or a client is taken through an Owner, which limits its share. The pool's
// own methods are for memory that the broker frees without anyone's help. They admit a request of any size while the
// pool is below its limit, in the order of arrival, so no request is too large.
type Pool struct {
	used    atomic.Int64
	aside   atomic.Int64 // see SetAside
	limit   atomic.Int64 // the lesser of share and ceiling
	waiting atomic.Int64 // the waiting requests of all owners
	waits   atomic.Int64
	starved atomic.Int64 // since when owners that hold nothing have waited without any being admitted, or 0
	topics  topicOwners
	teams   teamTable
	writes  bool // the bytes of stalled owners are set aside (stall.go); constant

	mu             sync.Mutex // guards the fields below, and the waiting requests of all owners
	share, ceiling int64
	broker         Owner     // has the waiting requests of the pool's own methods, and never holds anything
	turns          list.List // the *Owners with waiting requests that any release may admit, the next one first
	parked         list.List // the stuck *Owners with waiting requests
	moved          time.Time // when the first waiter arrived, or the last one was admitted
}

// waiter is a request that has found no room.
type waiter struct {
	bytes    int64
	since    time.Time // when its caller first began to wait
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

// Free returns the bytes that are left, which may be negative.
func (p *Pool) Free() int64 { return p.limit.Load() - p.used.Load() }

// ShareOf returns how many bytes an account may hold that is not an Owner of the pool, because other owners already
// count its memory.
func (p *Pool) ShareOf(account *Progress) int64 {
	if p.Crowded() && account.Stuck() {
		return 0
	}
	return max(p.Free(), p.smallShare(p.Used()))
}

// smallShare returns what an owner may hold in small requests even if the pool is full. Large requests can keep a pool
// full, and a client that pipelines small ones would then get one through for each commit.
func (p *Pool) smallShare(used int64) int64 {
	// Many such owners must not keep the pool full in turn.
	if starved := p.starved.Load(); starved != 0 && since(starved) > Patience/2 {
		return 0
	}
	return max(2*p.Limit()-used, 0) / 32
}

// Waits returns how many calls have had to wait.
func (p *Pool) Waits() int64 { return p.waits.Load() }

// Crowded reports whether half of the pool is used or set aside. Until then, every request is admitted.
func (p *Pool) Crowded() bool { return 2*(p.used.Load()+p.aside.Load()) >= p.limit.Load() }

// Full reports whether a call of Acquire would wait.
func (p *Pool) Full() bool { return p.used.Load() >= p.limit.Load() || p.broker.waiting.Load() > 0 }

// Stuck reports whether the pool is full, and has admitted no waiting request for StuckAfter.
func (p *Pool) Stuck() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting.Load() > 0 && p.Free() <= 0 && time.Since(p.moved) >= StuckAfter
}

// Add counts bytes even if the pool is full. It is for memory that already exists, and for work that must not wait.
func (p *Pool) Add(bytes int64) { p.used.Add(bytes) }

// TryAcquire counts bytes unless the pool is full.
func (p *Pool) TryAcquire(bytes int64) bool {
	return p.broker.waiting.Load() == 0 && p.take(&p.broker, bytes)
}

// Acquire waits for room, and counts bytes. If it returns the error of ctx, nothing is counted. The caller must not
// hold memory of this pool that only its own progress would release.
func (p *Pool) Acquire(ctx context.Context, bytes int64) error {
	if p.TryAcquire(bytes) {
		return nil
	}
	return p.wait(ctx, &p.broker, bytes, time.Time{})
}

// Await waits for room, and counts nothing.
func (p *Pool) Await(ctx context.Context) error { return p.Acquire(ctx, 0) }

// Release subtracts bytes that were counted.
func (p *Pool) Release(bytes int64) {
	p.used.Add(-bytes)
	if p.waiting.Load() > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.admitLocked()
	}
}

// SetAside reports that bytes of a stuck owner no longer take the pool's memory, usually because they have moved to a
// file. They are free for the owners that make progress, but still count against the half that stuck owners may have.
func (p *Pool) SetAside(bytes int64) {
	p.aside.Add(bytes)
	p.Release(bytes)
}

// TakeBack undoes SetAside. The caller can then release the bytes as usual.
func (p *Pool) TakeBack(bytes int64) {
	p.Add(bytes)
	p.aside.Add(-bytes)
}

// take counts a request if its owner may have it.
func (p *Pool) take(o *Owner, bytes int64) bool {
	for used := p.used.Load(); p.admits(o, used, bytes); used = p.used.Load() {
		if !p.used.CompareAndSwap(used, used+bytes) {
			continue
		}
		if o != &p.broker {
			o.Hold(bytes)
			if p.writes && p.Crowded() {
				o.watchStall()
			}
		}
		return true
	}
	return false
}

// admits decides whether an owner may take more bytes. docs/design/memory.md explains the rule.
func (p *Pool) admits(o *Owner, used, bytes int64) bool {
	limit, held := p.limit.Load(), o.Held()
	switch {
	case 2*(used+p.aside.Load()) < limit:
		return true

	// The other half is for owners that make progress, so all stuck owners together get what one would get.
	case o.Stuck():
		return false

	case p.teamIsFull(o, used, bytes):
		return false

	// Small requests pass a full pool, up to twice its size.
	case bytes <= Small && o != &p.broker:
		return (held == 0 && used < 2*limit) || held < max(limit-used, p.smallShare(used))

	// The size does not matter, so that no request is too large. The pool can exceed its limit by one request.
	default:
		return held < limit-used
	}
}

// wait queues a request behind the earlier ones of its owner, and returns when it is counted or ctx has ended.
func (p *Pool) wait(ctx context.Context, o *Owner, bytes int64, firstAttempt time.Time) error {
	p.waits.Add(1)
	w := &waiter{bytes: bytes, since: firstAttempt, admitted: make(chan struct{})}

	p.mu.Lock()
	if firstAttempt.IsZero() {
		w.since = time.Now()
	}
	place := o.enqueueLocked(w)
	if p.waiting.Add(1) == 1 {
		p.moved = time.Now()
	}
	if o.waiting.Add(1) == 1 {
		o.moveLocked(&p.turns)
	}
	p.admitLocked() // a concurrent release may not have seen this waiter
	p.mu.Unlock()

	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}

	// Give up, unless the request was admitted meanwhile. The owner's next request may be smaller.
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.admitted:
		return nil
	default:
		p.removeLocked(o, place)
		p.admitLocked()
		return ctx.Err()
	}
}

func (p *Pool) removeLocked(o *Owner, place *list.Element) {
	o.waiters.Remove(place)
	p.waiting.Add(-1)
	if o.waiting.Add(-1) == 0 {
		o.moveLocked(nil)
	}
}

// admitLocked admits the waiting requests for which there is room. Owners take turns, one request at a time.
func (p *Pool) admitLocked() {
	// An owner that is refused keeps its place, and one that is admitted goes to the end.
	served, starving := false, false
	for place := p.turns.Front(); place != nil; {
		o, before := place.Value.(*Owner), place.Prev()
		empty := o.Held() == 0 && o.team.bytes() <= 0
		switch {
		case p.admitFirstLocked(o):
			served = served || empty
		case o.Stuck():
			o.moveLocked(&p.parked) // Thousands of stuck owners must not slow each release.
		default:
			before = place
			starving = starving || empty
		}

		place = p.turns.Front()
		if before != nil {
			place = before.Next()
		}
	}

	if !starving {
		p.starved.Store(0)
	} else if served || p.starved.Load() == 0 {
		p.starved.Store(now())
	}

	for p.parked.Len() > 0 && p.admitFirstLocked(p.parked.Front().Value.(*Owner)) {
	}
}

// admitFirstLocked admits the oldest request of an owner if there is room for it.
func (p *Pool) admitFirstLocked(o *Owner) bool {
	first := o.waiters.Front()
	w := first.Value.(*waiter)
	if !p.take(o, w.bytes) {
		return false
	}

	o.line.MoveToBack(o.place)
	p.removeLocked(o, first)
	p.moved = time.Now()
	close(w.admitted)
	return true
}
