package remote

import (
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottleFollowsItsLimit(t *testing.T) {
	for _, c := range []struct{ limit, afterASecond, bytes, wantSeconds int64 }{
		{1, 1, 5, 5},
		{1 << 30, 1 << 30, 3 << 30, 3},
		{1000, 2000, 5000, 3},
		{1, -1, 1000, 1},
		{math.MaxInt64, 1, 1 << 40, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var limit atomic.Int64
			limit.Store(c.limit)
			defer time.AfterFunc(time.Second, func() { limit.Store(c.afterASecond) }).Stop()
			began := time.Now()
			err := NewThrottle(limit.Load).Wait(t.Context(), c.bytes)
			if took := time.Since(began); err != nil || int64(math.Round(took.Seconds())) != c.wantSeconds {
				t.Errorf("%+v took %v: %v", c, took, err)
			}
		})
	}
}
