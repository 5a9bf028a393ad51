package remote

import (
	"context"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	microsPerSecond = 1_000_000
	// A transfer waits in short steps, so that it takes turns with others, and so that a new limit applies to it.
	stepMicros = 100_000
)

// Throttle limits the average rate of transfers. It may be used concurrently. A nil Throttle has no limit.
type Throttle struct {
	bytesPerSecond func() int64
	// micros hands out transfer time instead of bytes, which makes it independent of the limit.
	micros *rate.Limiter
}

// NewThrottle returns a Throttle whose limit may change at any time. Both -1 and math.MaxInt64 mean no limit.
func NewThrottle(bytesPerSecond func() int64) *Throttle {
	return &Throttle{bytesPerSecond, rate.NewLimiter(microsPerSecond, stepMicros)}
}

// Wait returns when n bytes may be transferred.
func (t *Throttle) Wait(ctx context.Context, n int64) error {
	for left := float64(n); t != nil && left > 0; {
		limit := t.bytesPerSecond()
		if limit < 0 || limit == math.MaxInt64 {
			break
		}
		bytesPerMicro := float64(limit) / microsPerSecond
		step := min(math.Ceil(left/bytesPerMicro), stepMicros)
		if delay := t.micros.ReserveN(time.Now(), int(step)).Delay(); delay > 0 {
			if err := retry.Sleep(ctx, delay); err != nil {
				return err
			}
		}
		left -= step * bytesPerMicro
	}
	return nil
}

// Throttled is a Store with rate limits. It waits before each call, which keeps that time out of a Client's deadline.
type Throttled struct {
	Store
	Uploads, Downloads *Throttle
}

// Put implements Store.
func (s Throttled) Put(ctx context.Context, name string, body Body) error {
	if err := s.Uploads.Wait(ctx, body.Size); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, body)
}

// Get implements Store.
func (s Throttled) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if err := s.Downloads.Wait(ctx, int64(len(p))); err != nil {
		return err
	}
	return s.Store.Get(ctx, name, offset, p)
}
