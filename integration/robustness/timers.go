//go:build robustness

package main

import (
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is much shorter than any timeout of a broker.
const timerSlack = 2 * time.Millisecond

// relaxTimers re-executes this program once with a kernel timer slack of timerSlack, which its children inherit. In a Go
// process that wakes up often, the runtime's monitor thread polls every 20 µs. With thirty brokers on two cores, that
// polling takes a tenth of the CPU time.
func relaxTimers() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || now == int(timerSlack) {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return unix.Exec(self, os.Args, os.Environ())
}
