// Package stopwatch measures how long an operation has been in progress.
package stopwatch

import (
	"sync/atomic"
	"time"
)

// Watch times one operation at a time. The zero value is idle. Longer may be called from any goroutine.
type Watch struct{ began atomic.Int64 }

var origin = time.Now()

// Begin and End enclose the operation.
func (w *Watch) Begin() { w.began.Store(int64(time.Since(origin)) + 1) }
func (w *Watch) End()   { w.began.Store(0) }

// Longer reports whether an operation has been in progress for longer than d.
func (w *Watch) Longer(d time.Duration) bool {
	began := w.began.Load()
	return began != 0 && time.Since(origin) > time.Duration(began)+d
}
