package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Until calls f at the given interval until f returns nil. If ctx ends first, Until returns an error that is prefixed
// with the argument what. That error wraps the last error that f returned before ctx ended, because a later error may
// only report the cancellation.
func Until(ctx context.Context, every time.Duration, what string, f func() error) error {
	var last error
	for {
		err := f()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if retry.Sleep(ctx, every) != nil {
			return fmt.Errorf("%s: %w", what, errors.Join(last, ctx.Err()))
		}
	}
}
