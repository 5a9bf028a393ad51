package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Until calls f until it returns nil, with a pause between two calls. If ctx ends first, Until returns an error that begins
// with what and wraps the last error that f returned before the end: a later one may only say that f was interrupted.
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
