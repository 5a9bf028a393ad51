package listener

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// allowance is the partial input that a connection may hold without charge. It keeps small messages away from the budget's lock, and
	// they never wait.
	allowance = 16 << 10
	// stallTimeout is how long a connection may hold memory without progress while others wait for it.
	stallTimeout = 400 * time.Millisecond
	// progressShare defines progress: the input has grown by this fraction (1/16) of the memory that it holds.
	progressShare = 16
	// A connection that makes progress is evicted only if it holds hogFactor times more than a waiting one needs or expects, and hogFactor MiB at least.
	hogFactor = 4
	// alertTime is how long the budget stays on alert after a connection has held memory without finishing its input.
	alertTime = 10 * time.Second
	// arbitrationInterval is how often the budget looks for connections to evict while some are waiting.
	arbitrationInterval = 50 * time.Millisecond
)

// The errors of Account.Take.
var (
	ErrOverBudget = errors.New("the partly sent input of this connection exceeds balsa.partial.input.max.bytes")
	ErrEvicted    = errors.New("the broker needs the memory that the partly sent input of this connection holds (balsa.partial.input.max.bytes)")
)

// budget limits the memory for input that clients have begun to send and not finished. Clients decide how long they hold such memory, so a
// budget that only made others wait would let one client stop all. This one evicts the connections that do not make progress.
//
// When the pool is full, one connection at a time may continue outside of it, in the overflow. Otherwise well-behaved connections could all
// wait for each other with half a message each. The memory in use is therefore at most twice the limit.
//
// Waiting is right for an overload, because the input ahead will finish. Once a connection has proved otherwise, the budget is on alert for a
// while: newer input then evicts the oldest at once, since finding each further stalled connection would cost everybody another wait.
type budget struct {
	setting   func() int64
	started   time.Time // the origin of clock
	evictions atomic.Int64

	mu         sync.Mutex        // guards all below, and the fields of accounts that say so
	limit      int64             // the setting when memory was last requested
	pooled     int64             // bytes charged to all accounts except the overflow
	holders    list.List         // of *Account: those with a charge, the oldest input first
	byHost     map[string]*int64 // the sum of the charges of each client address that has any
	alertUntil time.Time
	overflow   *Account
	waiters    []*waiter   // those that need least come first
	timer      *time.Timer // runs arbitrate; nil while nobody waits
}

// waiter is a call of Take that found no room.
type waiter struct {
	account *Account
	needs   int64 // the account's charge if the call succeeds
	since   time.Time
	done    chan struct{} // closed when the waiter is removed from the list
}

// Account is one connection's share of the budget. One goroutine at a time may call Take, TryTake and Pause; the other methods are safe for
// concurrent use.
type Account struct {
	b      *budget
	host   string       // the client's address
	report func()       // logs an eviction
	held   atomic.Int64 // bytes that were taken and not released, including the allowance

	// The progress of the input is recorded without a lock (progress.go). Times are those of budget.clock.
	arrived    atomic.Int64 // bytes received since progressed, less those consumed
	progressed atomic.Int64 // when the input last made progress
	pausedAt   atomic.Int64 // when the broker began to keep the input waiting; 0 if it does not

	expected atomic.Int64 // see Expect
	proven   atomic.Bool  // the connection has completed an input that was larger than the allowance

	// b.mu guards the rest.
	charged int64
	place   *list.Element // in holders
	ofHost  *int64        // the entry of byHost, while charged is not 0
	gained  int64         // growth of the charge since it last counted as progress
	waiter  *waiter
	closed  bool
	evict   func()
}

func newBudget(setting func() int64) *budget {
	return &budget{setting: setting, started: time.Now(), byHost: map[string]*int64{}}
}

func (b *budget) open(host string, report func()) *Account {
	return &Account{b: b, host: host, report: report}
}

func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overflow != nil {
		return b.pooled + b.overflow.charged
	}
	return b.pooled
}

// OnEvict replaces the function that ends the connection when the budget evicts it. By default the socket is closed. The budget counts the
// memory as free from then on, so end must cause it to be dropped promptly.
func (a *Account) OnEvict(end func()) {
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	a.evict = end
}

// Take reserves n bytes, and waits for room if necessary. After an error nothing is reserved, and the caller must give up the input.
func (a *Account) Take(ctx context.Context, n int) error {
	if a.held.Add(int64(n)) <= allowance {
		return nil
	}
	w, err := a.request()
	if w != nil {
		err = a.await(ctx, w)
	}
	if err != nil {
		a.Release(n)
	}
	return err
}

// request charges the account for what it holds, or returns its place among the waiters.
func (a *Account) request() (*waiter, error) {
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = b.setting()
	needs := a.due()
	switch {
	case a.closed:
		return nil, ErrEvicted
	case needs > b.limit:
		b.alertUntil = time.Now().Add(alertTime)
		return nil, ErrOverBudget
	case a == b.overflow || b.makeRoom(a):
		b.charge(a, needs)
		return nil, nil
	}
	w := &waiter{account: a, needs: needs, since: time.Now(), done: make(chan struct{})}
	at, _ := slices.BinarySearchFunc(b.waiters, needs+1, func(w *waiter, n int64) int { return cmp.Compare(w.needs, n) })
	b.waiters = slices.Insert(b.waiters, at, w)
	a.waiter = w
	b.grant()
	if b.timer == nil && len(b.waiters) > 0 {
		b.timer = time.AfterFunc(arbitrationInterval, b.arbitrate)
	}
	return w, nil
}

func (a *Account) await(ctx context.Context, w *waiter) error {
	select {
	case <-w.done:
	case <-ctx.Done():
	}
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	switch {
	case a.closed:
		return ErrEvicted
	case a.waiter != nil:
		a.b.dismiss(a)
		return ctx.Err()
	}
	return nil
}

// TryTake reserves n bytes if the budget is at most half used afterwards. It is meant for memory that only makes the connection faster.
func (a *Account) TryTake(n int) bool {
	if a.held.Add(int64(n)) <= allowance {
		return true
	}
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = b.setting()
	ok := !a.closed && a != b.overflow && b.fits(a, b.limit/2)
	if !ok {
		a.held.Add(-int64(n))
		b.charge(a, min(a.charged, a.due())) // a concurrent Release may have seen the n bytes
		return false
	}
	b.charge(a, a.due())
	return true
}

// Release returns n bytes that were taken.
func (a *Account) Release(n int) {
	if n == 0 || a.held.Add(-int64(n))+int64(n) <= allowance {
		return
	}
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.charge(a, min(a.charged, a.due()))
	if a.charged == 0 {
		a.proven.Store(true)
	}
	b.grant()
}

// Close releases everything. Later calls of Take beyond the allowance fail.
func (a *Account) Close() {
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	a.b.close(a)
	a.b.grant()
}

// due is the charge for what the account holds.
func (a *Account) due() int64 { return max(0, a.held.Load()-allowance) }

// The caller of the following methods holds b.mu.

// fits reports whether the pool stays within limit if the account is charged for what it holds.
func (b *budget) fits(a *Account, limit int64) bool { return b.pooled+a.due()-a.charged <= limit }

// charge sets the charge of an account.
func (b *budget) charge(a *Account, to int64) {
	change := to - a.charged
	switch {
	case change == 0:
		return
	case a.charged == 0:
		a.place = b.holders.PushBack(a)
		a.gained = 0
		if b.byHost[a.host] == nil {
			b.byHost[a.host] = new(int64)
		}
		a.ofHost = b.byHost[a.host]
	case to == 0:
		b.holders.Remove(a.place)
	}
	*a.ofHost += change
	if *a.ofHost == 0 {
		delete(b.byHost, a.host)
	}
	a.charged = to
	a.gain(change)
	switch {
	case a != b.overflow:
		b.pooled += change
	case to == 0 || (change < 0 && b.pooled+to <= b.limit):
		b.overflow = nil
		b.pooled += to
	}
}

// grant serves the waiters for which there is room.
func (b *budget) grant() {
	for len(b.waiters) > 0 {
		a := b.waiters[0].account
		if !b.fits(a, b.limit) {
			if b.overflow != nil {
				return
			}
			a = b.waiters[len(b.waiters)-1].account // the largest, because moving it frees the most room in the pool
			b.overflow = a
			b.pooled -= a.charged
		}
		b.admit(a)
	}
}

// admit ends the wait of an account successfully.
func (b *budget) admit(a *Account) {
	b.dismiss(a)
	b.charge(a, a.due())
	if a == b.overflow && a.charged == 0 { // it has released its memory while it waited
		b.overflow = nil
	}
	a.progressed.Store(b.clock())
}

// dismiss removes an account from the waiters, if it is one.
func (b *budget) dismiss(a *Account) {
	w := a.waiter
	if w == nil {
		return
	}
	if i := slices.Index(b.waiters, w); i == 0 {
		b.waiters[0] = nil
		b.waiters = b.waiters[1:]
	} else {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	}
	a.waiter = nil
	close(w.done)
}

func (b *budget) close(a *Account) {
	a.closed = true
	b.dismiss(a)
	b.charge(a, 0)
}
