//go:build !windows

package transport

import "syscall"

const errConnRefused = syscall.ECONNREFUSED

// isRefusedByOS is always false here, because the portable error values cover all cases.
func isRefusedByOS(error) bool { return false }
