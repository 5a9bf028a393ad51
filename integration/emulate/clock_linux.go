package emulate

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// usePreciseThread gives the calling goroutine a thread with exact timers, which ends with the goroutine. With
// privileges, that thread and its children run ahead of the brokers, as a network or a disk would.
func usePreciseThread() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), -15)
}

// sleepUntil avoids Go's timers, which round up to a millisecond in an idle process.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		pause := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&pause, nil) // the loop continues after an interruption
	}
}
