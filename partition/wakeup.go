package partition

import (
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/work"
)

// wakeupSignal lets any goroutine wake the loop. See signal and signalSoon.
type wakeupSignal struct {
	now       chan struct{}
	timer     *time.Timer
	scheduled atomic.Bool // timer is running
	resume    atomic.Bool // ResumeReplication was called
}

func (w *wakeupSignal) signal() {
	work.Signal(w.now)
}

// signalSoon makes the loop check the in-flight proposals and the high watermark file within a second. Calls in that
// time share one wakeup: most partitions get only an occasional batch, and a wakeup costs more than the batch.
func (w *wakeupSignal) signalSoon() {
	if !w.scheduled.Swap(true) {
		w.timer.Reset(stuckAfter)
	}
}
