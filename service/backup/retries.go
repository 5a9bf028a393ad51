package backup

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// storePatience is how long a request is repeated while the store is down or throttles its clients.
const storePatience = time.Minute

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
