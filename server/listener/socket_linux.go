package listener

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// linuxSocket implements kernelSocket.
type linuxSocket struct{ raw syscall.RawConn }

// kernelSocketOf returns nil unless nc is a TCP socket.
func kernelSocketOf(nc net.Conn) kernelSocket {
	tcp, ok := TCPSocket(nc)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return &linuxSocket{raw}
}

// get returns 0 after an error.
func (s *linuxSocket) get(level, option int) (value int) {
	_ = s.raw.Control(func(fd uintptr) { value, _ = unix.GetsockoptInt(int(fd), level, option) })
	return value
}

func (s *linuxSocket) set(level, option, value int) (ok bool) {
	_ = s.raw.Control(func(fd uintptr) { ok = unix.SetsockoptInt(int(fd), level, option, value) == nil })
	return ok
}

func (s *linuxSocket) receiveBuffer() int64 { return int64(s.get(unix.SOL_SOCKET, unix.SO_RCVBUF)) }

func (s *linuxSocket) roundTrip() (shortest time.Duration) {
	_ = s.raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			shortest = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return shortest
}

func (s *linuxSocket) allowGrowth(allowed bool) {
	locks := s.get(unix.SOL_SOCKET, unix.SO_BUF_LOCK) &^ unix.SOCK_RCVBUF_LOCK
	if !allowed {
		locks |= unix.SOCK_RCVBUF_LOCK
	}
	if s.set(unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks) || allowed {
		return
	}

	s.fixReceiveBuffer(s.receiveBuffer()) // Before Linux 5.14, nothing else stops the tuning.
}

func (s *linuxSocket) fixReceiveBuffer(size int64) {
	s.set(unix.SOL_SOCKET, unix.SO_RCVBUF, int(size/2)) // The kernel doubles the value for its overhead.
}

func (s *linuxSocket) limitUnsent(bytes int64) {
	s.set(unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, int(bytes))
}
