package retry

import (
	"context"
	"errors"
	"time"
)

var errCondition = errors.New("the wait was given up")

// CancelWhen returns a context that ends once a condition holds. Another goroutine checks the condition after each
// interval, so an operation that is shorter than one interval is never cancelled. The caller must call stop, which
// reports whether the condition has ended the context.
func CancelWhen(ctx context.Context, interval time.Duration, holds func() bool) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(interval, func() {
		for !holds() {
			if Sleep(ctx, interval) != nil {
				return
			}
		}
		cancel(errCondition)
	})
	return ctx, func() bool {
		timer.Stop()
		cancel(nil)
		return errors.Is(context.Cause(ctx), errCondition)
	}
}
