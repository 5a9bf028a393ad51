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

	"github.com/balsa-broker/balsa/internal/memory"
)

const (
	// allowance is how many bytes of partial input a connection may hold outside the budget. Small messages therefore
	// never take the budget's lock, and never wait.
	allowance = 16 << 10
	// stallTimeout is how long a connection may hold memory without progress while others wait for it.
	stallTimeout = 400 * time.Millisecond
	// congestedTimeout replaces stallTimeout while the broker itself holds up input, and for as long afterwards.
	congestedTimeout = 5 * time.Second
	// A connection makes progress when its input has grown by 1/progressShare of the memory that it holds.
	progressShare = 16
	// A connection that makes progress can still be evicted for its size. It must hold at least hogFactor MiB, and
	// hogFactor times the memory that a waiting connection needs or expects.
	hogFactor = 4
	// alertTime is how long the budget evicts connections at once, instead of letting new input wait, after a
	// connection has held memory without finishing its input.
	alertTime = 10 * time.Second
	// arbitrationInterval is how often the budget looks for connections to evict while some are waiting.
	arbitrationInterval = 50 * time.Millisecond
)

// The errors of Account.Take.
var (
	ErrOverBudget = errors.New("the partly sent input of this connection exceeds balsa.partial.input.max.bytes, or what the memory limit allows")
	ErrEvicted    = errors.New("the broker needs the memory that the partly sent input of this connection holds (balsa.partial.input.max.bytes)")
)

// budget limits the memory for input that clients have begun to send and not finished. Clients decide how long they
// hold such memory, so if the other connections simply waited, one client could block them all. The budget therefore
// evicts connections that make no progress.
//
// When the shared pool is full, one connection at a time (b.overflow) may continue outside the pool. Otherwise
// well-behaved connections could all wait for each other with half a message each. The memory in use is therefore at
// most the pool plus the largest input.
//
// Under plain overload, waiting works because the earlier input will finish. Once a connection has failed to finish its
// input, the budget is on alert for alertTime. New input then evicts the oldest input at once, because detecting each
// further stalled connection would make all connections wait again.
type budget struct {
	pool      *memory.Pool // has the limit, and counts the bytes of all accounts
	largest   func() int64 // the most that one account may hold
	started   time.Time    // the time from which b.clock counts
	evictions atomic.Int64

	mu         sync.Mutex        // guards the following fields, and part of each Account
	limit      int64             // the limit of b.pool when memory was last requested
	pooled     int64             // bytes charged to all accounts except b.overflow
	holders    list.List         // the *Accounts that use budget memory, ordered by the age of their input, oldest first
	byHost     map[string]*int64 // bytes charged to each client address; no entry if 0
	alertUntil time.Time
	congested  time.Time // when complete input last waited for the broker
	overflow   *Account
	passing    *Account    // see nextPassing; it keeps this role until it releases memory
	waiters    []*waiter   // sorted by the memory that they need, smallest first
	timer      *time.Timer // runs arbitrate; nil while nobody waits
}

// waiter is a call of Take that found no room.
type waiter struct {
	account *Account
	needs   int64 // the bytes charged to the account if the call succeeds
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
	arrived    atomic.Int64 // bytes received minus bytes consumed since the input last made progress
	progressed atomic.Int64 // when the input last made progress
	pausedAt   atomic.Int64 // when the broker paused this input; 0 if it is not paused

	feeds    atomic.Pointer[memory.Pool]     // see Feeds
	waitsFor atomic.Pointer[memory.Progress] // see WaitsFor
	expected atomic.Int64                    // see Expect
	proven   atomic.Bool                     // the connection has completed an input that was larger than the allowance

	// b.mu guards the following fields.
	charged int64
	place   *list.Element // the account's element in b.holders
	ofHost  *int64        // the account's entry in b.byHost; valid while charged is not 0
	gained  int64         // bytes added to a.charged since the last increase that counted as progress
	waiter  *waiter
	queued  time.Time // when the current input first had to wait, or zero
	closed  bool
	evict   func()
}

func newBudget(pool *memory.Pool, largest func() int64) *budget {
	return &budget{pool: pool, largest: largest, started: time.Now(), byHost: map[string]*int64{}}
}

func (b *budget) open(host string, report func()) *Account {
	return &Account{b: b, host: host, report: report}
}

func (b *budget) inUse() int64 { return b.pool.Used() }

// OnEvict replaces the function that ends the connection when the budget evicts it. By default the socket is closed.
// The budget counts the memory as free from then on, so the function must cause the memory to be released promptly.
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

// request charges the bytes that the account holds to the budget. If there is no room, it queues a waiter and returns
// it.
func (a *Account) request() (*waiter, error) {
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = b.pool.Limit()
	needs := a.due()
	switch {
	case a.closed:
		return nil, ErrEvicted
	case needs > b.largest():
		b.alertUntil = time.Now().Add(alertTime)
		return nil, ErrOverBudget
	case a == b.overflow || (a == b.passing && b.fits(a, 2*b.limit)) || b.makeRoom(a):
		b.charge(a, needs)
		return nil, nil
	}
	w := &waiter{account: a, needs: needs, since: time.Now(), done: make(chan struct{})}
	at, _ := slices.BinarySearchFunc(b.waiters, needs+1, func(w *waiter, n int64) int { return cmp.Compare(w.needs, n) })
	b.waiters = slices.Insert(b.waiters, at, w)
	a.waiter, a.queued = w, cmp.Or(a.queued, w.since)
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
	b.limit = b.pool.Limit()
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

// Close releases all of the account's memory. Afterwards, Take fails unless the account stays within the uncharged
// allowance.
func (a *Account) Close() {
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	a.b.close(a)
	a.b.grant()
}

// due returns the bytes to charge to the budget: what the account holds beyond the uncharged allowance.
func (a *Account) due() int64 { return max(0, a.held.Load()-allowance) }

// The following methods require that the caller holds b.mu.

// fits reports whether the pool stays within limit if it is charged with all bytes that the account holds.
func (b *budget) fits(a *Account, limit int64) bool { return b.pooled+a.due()-a.charged <= limit }

// charge sets how many bytes of the budget an account uses.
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
	b.pool.Add(change)
	a.gain(change)
	if change < 0 && a.waiter == nil {
		a.queued = time.Time{}
	}
	if a == b.passing && change < 0 {
		b.passing = nil
	}
	switch {
	case a != b.overflow:
		b.pooled += change
	case to == 0 || (change < 0 && b.pooled+to <= b.limit):
		b.overflow = nil
		b.pooled += to
	}
}

// grant gives memory to the waiting accounts for which there is room.
func (b *budget) grant() {
	for len(b.waiters) > 0 {
		a := b.waiters[0].account
		switch {
		case b.fits(a, b.limit):
		case b.overflow == nil:
			a = b.nextOverflow()
			b.overflow = a
			b.pooled -= a.charged
		default:
			if a = b.nextPassing(); a == nil {
				return
			}
			b.passing = a
		}
		b.admit(a)
	}
}

// admit gives a waiting account the memory that it has requested.
func (b *budget) admit(a *Account) {
	b.dismiss(a)
	b.charge(a, a.due())
	if a == b.overflow && a.charged == 0 { // the account released its memory while it waited
		b.overflow = nil
	}
	if a == b.passing && a.charged == 0 {
		b.passing = nil
	}
	a.progressed.Store(b.clock())
}

// dismiss removes an account from b.waiters, if it is waiting.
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
