package emulate

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// usePreciseThread gives the calling goroutine a thread with exact timers, which ends with the goroutine. With
// privileges, that thread and its children run ahead of the brokers, as a network or a disk would.
func usePreciseThread() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), -15)
}

// await waits until the descriptor has an event, until a signal arrives, or until the due time if that is not zero. It
// returns the events. Go's timers would round the time up to a millisecond.
func await(fd int, due time.Time) (events int16) {
	// The runtime keeps interrupting a long raw call in order to preempt it, so an idle relay uses an ordinary call.
	const idleAfter = 10 * time.Millisecond
	limit := idleAfter
	if !due.IsZero() {
		limit = max(time.Until(due), 0)
	}

	ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	timeout := unix.NsecToTimespec(limit.Nanoseconds())
	count, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&ready[0])), 1,
		uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if count == 0 && due.IsZero() {
		_, _ = unix.Poll(ready, -1)
	}
	return ready[0].Revents
}
