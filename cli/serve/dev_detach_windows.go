package serve

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// detached keeps the console's signals away from a new process.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
}
