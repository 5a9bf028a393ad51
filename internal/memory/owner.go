package memory

import (
	"container/list"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Patience is how long after its last release an owner still counts as making progress.
	Patience = time.Second
	// Untouched is how long a client may leave its deliveries in a crowded pool before their memory is taken back.
	Untouched = 200 * time.Millisecond
)

// Owner is the account in a pool of whatever the memory waits for, such as a queue, a peer or a client. An owner may
// take more only while it holds less than what is still free, which is the dynamic threshold of Choudhury and Hahne. An
// owner that holds nothing costs nothing, and needs no closing. All methods are safe for concurrent use.
type Owner struct {
	pool *Pool
	Progress
	waiting atomic.Int64 // the length of waiters
	stall   stall

	// The pool's lock guards the fields below.
	waiters list.List     // of *waiter
	line    *list.List    // the pool's list that has the owner while requests wait
	place   *list.Element // in line
}

// NewOwner returns an account that holds nothing.
func (p *Pool) NewOwner() *Owner { return &Owner{pool: p} }

// Room returns about how many more bytes the owner would get now.
func (o *Owner) Room() int64 {
	p := o.pool
	if o.Stuck() {
		return max(p.Limit()/2-p.Used()-p.aside.Load(), 0)
	}

	// Each byte is added to what the owner holds, and taken from what is free.
	return max((p.Free()-o.Held())/2, p.smallShare(p.Used())-o.Held(), 0)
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
	return o.AcquireAgain(ctx, bytes, time.Time{})
}

// AcquireAgain is like Acquire for a caller that has already waited in vain. It is served before the owner's requests
// that began to wait after firstAttempt. Otherwise a caller whose patience is shorter than the line would never get its
// turn. The zero time means that there was no earlier attempt.
func (o *Owner) AcquireAgain(ctx context.Context, bytes int64, firstAttempt time.Time) error {
	if o.TryAcquire(bytes) {
		return nil
	}
	return o.pool.wait(ctx, o, bytes, firstAttempt)
}

// enqueueLocked inserts a request into the owner's line, which is ordered by the time of the first attempt.
func (o *Owner) enqueueLocked(w *waiter) *list.Element {
	for place := o.waiters.Back(); place != nil; place = place.Prev() {
		if !place.Value.(*waiter).since.After(w.since) {
			return o.waiters.InsertAfter(w, place)
		}
	}
	return o.waiters.PushFront(w)
}

// Add counts bytes whatever the owner holds. It is for memory that already exists.
func (o *Owner) Add(bytes int64) {
	o.pool.Add(bytes)
	o.Hold(bytes)
}

// Release subtracts bytes whose work is done, which is progress.
func (o *Owner) Release(bytes int64) {
	o.Done(0)
	o.Withdraw(bytes)
}

// Withdraw subtracts bytes without progress, such as a reservation or a request that has failed.
func (o *Owner) Withdraw(bytes int64) {
	p := o.pool
	o.Hold(-bytes)
	p.used.Add(-bytes)
	if p.waiting.Load() == 0 && o.stall.aside.Load() == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	o.setAsideLocked(o.stall.aside.Load())
	if o.line == &p.parked {
		o.moveLocked(&p.turns)
	}
	p.admitLocked()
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

// topicOwners has the accounts of a pool for the topics that are in use.
type topicOwners struct {
	mu     sync.RWMutex
	owners map[[16]byte]*Owner
}

// OwnerOf returns the account of a topic. It is forgotten soon after it is idle, so the caller may keep it only while
// it holds bytes.
func (p *Pool) OwnerOf(topic [16]byte) *Owner {
	t := &p.topics
	t.mu.RLock()
	o := t.owners[topic]
	t.mu.RUnlock()
	if o != nil {
		return o
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.owners == nil {
		t.owners = map[[16]byte]*Owner{}
		time.AfterFunc(Patience, t.forgetIdle)
	}
	if t.owners[topic] == nil {
		t.owners[topic] = p.newOwnerOf(topic)
		t.owners[topic].began.Store(now()) // so that it is not forgotten before its first use
	}
	return t.owners[topic]
}

// forgetIdle removes the accounts that a new one would equal, and repeats until none is left.
func (t *topicOwners) forgetIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.owners, func(_ [16]byte, o *Owner) bool {
		return o.Held() == 0 && o.waiting.Load() == 0 && o.unchangedFor() > Patience
	})
	if len(t.owners) == 0 {
		t.owners = nil
		return
	}
	time.AfterFunc(Patience, t.forgetIdle)
}
