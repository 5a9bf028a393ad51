package backup

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/remote"
)

const (
	microsPerSecond = 1_000_000
	// A transfer waits in short steps, so that a new limit also applies to transfers that are waiting.
	stepsPerSecond = 10
	// storePatience is how long a request is repeated while the store is down or throttles its clients.
	storePatience = time.Minute
)

// throttle limits the average rate of one broker's transfers in one direction. It may be used concurrently.
type throttle struct {
	bytesPerSecond func() int64 // negative: no limit
	// micros hands out transfer time instead of bytes, which makes it independent of the limit.
	micros *rate.Limiter
}

func newThrottle(bytesPerSecond func() int64) throttle {
	return throttle{bytesPerSecond, rate.NewLimiter(microsPerSecond, microsPerSecond/stepsPerSecond)}
}

// wait returns when n bytes may be transferred. Waiting before a request keeps the time out of the request's deadline.
func (t throttle) wait(ctx context.Context, n int) error {
	for left := int64(n); left > 0; {
		limit := t.bytesPerSecond()
		if limit < 0 {
			break
		}
		step := min(left, limit/stepsPerSecond)
		if err := t.micros.WaitN(ctx, int(step*microsPerSecond/limit)); err != nil {
			return err
		}
		left -= step
	}
	return nil
}

// throttledStore is a store whose downloads are throttled.
type throttledStore struct {
	remote.Store
	downloads throttle
}

func (s throttledStore) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if err := s.downloads.wait(ctx, len(p)); err != nil {
		return err
	}
	return s.Store.Get(ctx, name, offset, p)
}

// withRetries repeats a request while the store fails, so that a short outage does not end hours of work. Failures that
// need an operator, such as a wrong key, get only a few attempts.
func withRetries(ctx context.Context, request func() error) error {
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}
	began := time.Now()
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil || isLoss(err) {
			return err
		}
		cause := remote.CauseOf(err)
		transient := (cause == remote.Down || cause == remote.Slow) && time.Since(began) < storePatience
		if (attempt >= storeAttempts && !transient) || backoff.Wait(ctx) != nil {
			return err
		}
	}
}
