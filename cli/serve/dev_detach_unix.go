//go:build unix

package serve

import "syscall"

// detached keeps the terminal's signals away from a new process.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
