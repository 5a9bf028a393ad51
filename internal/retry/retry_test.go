package retry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleUpToTheMaximum(t *testing.T) {
	b := Backoff{Min: 2, Max: 10}
	for range 2 {
		for _, want := range []time.Duration{2, 4, 8, 10, 10} {
			if got := b.Next(); got != want {
				t.Fatalf("got %v, want %v", got, want)
			}
		}
		b.Reset()
	}
}

func TestWaitEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		b, start := Backoff{Min: time.Second, Max: time.Minute}, time.Now()
		if err := b.Wait(ctx); err != nil || time.Since(start) != time.Second {
			t.Fatalf("the first pause took %v: %v", time.Since(start), err)
		}
		if err := b.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 2*time.Second {
			t.Fatalf("both pauses took %v: %v", time.Since(start), err)
		}
	})
}
