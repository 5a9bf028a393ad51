package bystander

import (
	"errors"
	"syscall"
)

// shrinkBuffers gives a socket a small receive buffer and the segment size of Ethernet, from which the kernel derives
// the broker's send buffer. On loopback, the kernel would otherwise hold megabytes for a client that does not read, and
// the broker would hold nothing.
func shrinkBuffers(_, _ string, conn syscall.RawConn) error {
	var refused error
	err := conn.Control(func(fd uintptr) {
		refused = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10),
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460),
		)
	})
	return errors.Join(err, refused)
}
