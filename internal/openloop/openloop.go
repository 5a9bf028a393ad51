// Package openloop generates load at a fixed rate. Late work is not dropped, and each call receives its scheduled time.
package openloop

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// Each calls f for i = 0, 1, 2 and so on, perSecond times a second, until f returns false or ctx ends. The first call
// is due at the given start time. If a call is late, the following calls are made without waiting. The argument pause
// is the minimum length of a sleep, so that at high rates several calls share one wake-up.
func Each(ctx context.Context, start time.Time, perSecond float64, pause time.Duration, f func(i int64, due time.Time) bool) {
	now := time.Now()
	for i := int64(0); ctx.Err() == nil; i++ {
		due := start.Add(time.Duration(float64(i) * float64(time.Second) / perSecond))
		if now.Before(due) {
			now = time.Now()
		}
		for now.Before(due) {
			if retry.Sleep(ctx, max(due.Sub(now), pause)) != nil {
				return
			}
			now = time.Now()
		}
		if !f(i, due) {
			return
		}
	}
}
