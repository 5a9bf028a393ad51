package memory

import (
	"container/list"
	"context"
	"sync/atomic"
	"time"
)

// Patience is how long after its last release an owner still counts as making progress.
const Patience = time.Second

// Owner is the account in a pool of whatever the memory waits for, such as a queue, a peer or a client. An owner may
// take more only while it holds less than what is still free, which is the dynamic threshold of Choudhury and Hahne. An
// owner that holds nothing costs nothing, and needs no closing. All methods are safe for concurrent use.
type Owner struct {
	pool     *Pool
	held     atomic.Int64
	excess   atomic.Int64 // what it holds beyond half of the pool
	released atomic.Int64 // the time of the last Release in Unix nanoseconds
	waiting  atomic.Int64 // the length of waiters

	// The pool's lock guards the fields below.
	waiters list.List     // of *waiter
	line    *list.List    // the pool's list that has the owner while requests wait
	place   *list.Element // in line
}

// NewOwner returns an account that holds nothing.
func (p *Pool) NewOwner() *Owner { return &Owner{pool: p} }

// Held returns the bytes that the owner holds.
func (o *Owner) Held() int64 { return o.held.Load() }

// Stuck reports whether the owner holds memory, and has released none for Patience. That includes an owner whose first
// request is still under way, so an owner must have made progress before it gets much of a crowded pool.
func (o *Owner) Stuck() bool {
	if o.held.Load() == 0 {
		return false
	}
	// A step of the clock misjudges an owner only until its next release.
	return time.Duration(time.Now().UnixNano()-o.released.Load()).Abs() > Patience
}

// Room returns about how many more bytes the owner would get now.
func (o *Owner) Room() int64 {
	p := o.pool
	if o.Stuck() {
		return max(p.Limit()/2-p.Used(), 0)
	}
	return max(p.Free()-o.Held(), 0) / 2 // each byte is added to one side, and taken from the other
}

// Admits reports whether a call of Acquire would return at once.
func (o *Owner) Admits(bytes int64) bool {
	return o.waiting.Load() == 0 && o.pool.admits(o, o.pool.Used(), bytes)
}

// TryAcquire counts bytes if the owner may have them now.
func (o *Owner) TryAcquire(bytes int64) bool { return o.waiting.Load() == 0 && o.pool.take(o, bytes) }

// Acquire waits until the owner may have the bytes, and counts them. If it returns the error of ctx, nothing is
// counted. The requests of one owner are served in order.
func (o *Owner) Acquire(ctx context.Context, bytes int64) error {
	if o.TryAcquire(bytes) {
		return nil
	}
	return o.pool.wait(ctx, o, bytes)
}

// Add counts bytes whatever the owner holds. It is for memory that already exists.
func (o *Owner) Add(bytes int64) {
	o.pool.Add(bytes)
	o.Refer(bytes)
}

// Release subtracts bytes whose work is done, which is progress.
func (o *Owner) Release(bytes int64) {
	o.released.Store(time.Now().UnixNano())
	o.Withdraw(bytes)
}

// Withdraw subtracts bytes without progress, such as a reservation or a request that has failed.
func (o *Owner) Withdraw(bytes int64) {
	p := o.pool
	o.Refer(-bytes)
	p.used.Add(-bytes)
	if p.waiting.Load() == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if o.line == &p.parked {
		o.moveLocked(&p.turns)
	}
	p.admitLocked()
}

// Refer changes only what the owner holds. It is for memory that several owners share, which the pool counts once.
// After a decrease, the caller must call Release or Withdraw, so that waiting requests see it.
func (o *Owner) Refer(bytes int64) {
	p := o.pool
	held := o.held.Add(bytes)

	// Repeat until no concurrent change is missed, so that the pool's sum returns to zero.
	for {
		excess := max(held-p.Limit()/2, 0)
		if excess == o.excess.Load() {
			return
		}
		p.excess.Add(excess - o.excess.Swap(excess))
		held = o.held.Load()
	}
}

// moveLocked puts the owner at the end of a list of its pool, or with nil into none.
func (o *Owner) moveLocked(line *list.List) {
	if o.line != nil {
		o.line.Remove(o.place)
	}
	o.line = line
	o.place = nil
	if line != nil {
		o.place = line.PushBack(o)
	}
}
