package transport

import (
	"errors"
	"syscall"
)

const errConnRefused = syscall.Errno(10061)

// isRefusedByOS reports whether err is Winsock's error for a reset (10054), aborted (10053) or refused (10061)
// connection.
func isRefusedByOS(err error) bool {
	for _, n := range []syscall.Errno{10053, 10054, errConnRefused} {
		if errors.Is(err, n) {
			return true
		}
	}
	return false
}
