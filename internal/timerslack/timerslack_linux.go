package timerslack

import (
	"time"

	"golang.org/x/sys/unix"
)

// setSlack sets the calling thread's timer slack. If that fails, timers just stay precise.
func setSlack(d time.Duration) { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) }
