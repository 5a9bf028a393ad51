package fetcher

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

const forever = time.Duration(math.MaxInt64)

// signal wakes one goroutine. A signal that is raised while the goroutine works ends its next wait.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() { work.Signal(s) }

// wait returns when the signal is raised, after the duration d, or when ctx ends.
func (s signal) wait(ctx context.Context, d time.Duration) {
	select {
	case <-s:
	case <-time.After(d):
	case <-ctx.Done():
	}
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
	rate   atomic.Int64 // bytes a second; 0 or less: no limit
	mu     sync.Mutex   // guards paidAt
	paidAt time.Time    // when the bytes fetched so far are within the rate
}

// minThrottledFetch is the smallest size of a request under a throttle.
const minThrottledFetch = 16 << 10

func (t *throttle) setRate(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate.Swap(rate) != rate {
		t.paidAt = time.Time{}
	}
}

// charge records a response of n bytes to a request that was sent at the given time.
func (t *throttle) charge(n int64, sent time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := t.rate.Load()
	if rate <= 0 || n == 0 {
		return
	}
	if t.paidAt.Before(sent) {
		t.paidAt = sent
	}
	t.paidAt = t.paidAt.Add(time.Duration(float64(n) / float64(rate) * float64(time.Second)))
}

// await waits until the next request may be sent, and returns the largest size for it, which is at most size.
func (t *throttle) await(ctx context.Context, size int64) int64 {
	t.mu.Lock()
	rate, paidAt := t.rate.Load(), t.paidAt
	t.mu.Unlock()
	// Wait only for the bytes that were fetched before the call, so that busy lanes cannot starve this one.
	for rate > 0 && ctx.Err() == nil && time.Now().Before(paidAt) && t.rate.Load() == rate {
		_ = retry.Sleep(ctx, min(time.Until(paidAt), time.Second))
	}
	if rate <= 0 {
		return size
	}
	return min(size, max(rate/8, minThrottledFetch))
}
