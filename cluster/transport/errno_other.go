//go:build !windows

package transport

import "syscall"

const errConnRefused = syscall.ECONNREFUSED

// isRefusedByOS: the portable names say it all.
func isRefusedByOS(error) bool { return false }
