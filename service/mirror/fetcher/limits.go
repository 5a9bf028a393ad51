package fetcher

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
)

const forever = time.Duration(math.MaxInt64)

// signal wakes one goroutine. A signal that is raised while the goroutine works ends its next wait.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait returns when the signal is raised, after the duration d, or when ctx ends.
func (s signal) wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s:
	case <-t.C:
	case <-ctx.Done():
	}
}

// backoff returns the pause after the given number of consecutive failures. The first failure is usually a change of
// leader, and is retried at once.
func backoff(failures int) time.Duration {
	if failures <= 1 {
		return 0
	}
	return min(25*time.Millisecond<<min(failures, 10), 5*time.Second)
}

// buffer is the memory of one response. The batches of all its partitions alias it, so it counts until the last of them
// is stored.
type buffer struct {
	budget *memory.Pool
	size   int64
	refs   atomic.Int32
}

// hold counts a response of the given size, and returns it with one reference.
func hold(b *memory.Pool, size int64) *buffer {
	b.Add(size)
	buf := &buffer{budget: b, size: size}
	buf.refs.Store(1)
	return buf
}

func (b *buffer) release() {
	if b.refs.Add(-1) == 0 {
		b.budget.Release(b.size)
	}
}

// throttle limits the rate at which a broker fetches from one source. The size of a response is not known in advance,
// so the pause follows the response. It is safe for concurrent use.
type throttle struct {
	mu     sync.Mutex
	rate   int64     // bytes a second; 0: no limit
	paidAt time.Time // when the bytes fetched so far are within the rate
}

// minThrottledFetch is the smallest size of a request under a throttle.
const minThrottledFetch = 16 << 10

func (t *throttle) setRate(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate = max(rate, 0)
	if rate != t.rate {
		t.rate, t.paidAt = rate, time.Time{}
	}
}

// charge records a response of n bytes to a request that was sent at the given time.
func (t *throttle) charge(n int64, sent time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 || n == 0 {
		return
	}
	if t.paidAt.Before(sent) {
		t.paidAt = sent
	}
	t.paidAt = t.paidAt.Add(time.Duration(float64(n) / float64(t.rate) * float64(time.Second)))
}

// await waits until the next request may be sent, and returns the largest size for it, which is at most size.
func (t *throttle) await(ctx context.Context, size int64) int64 {
	t.mu.Lock()
	rate, paidAt := t.rate, t.paidAt
	t.mu.Unlock()
	// Wait only for the bytes that were fetched before the call, so that busy lanes cannot starve this one.
	for rate > 0 && ctx.Err() == nil && time.Now().Before(paidAt) && t.hasRate(rate) {
		_ = retry.Sleep(ctx, min(time.Until(paidAt), time.Second))
	}
	if rate == 0 {
		return size
	}
	return min(size, max(rate/8, minThrottledFetch))
}

func (t *throttle) hasRate(rate int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rate == rate
}
