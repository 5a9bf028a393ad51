package listener

import (
	"sync"
	"time"
)

// This file bounds the kernel's buffers of client connections, for which a container is charged under cgroup v2.
//
// A near client gets a fixed receive buffer, because the kernel would enlarge it to megabytes in one step. A fixed size
// would slow a distant client, so the kernel tunes its buffer until the broker stops that. The kernel enlarges a buffer
// only while the broker reads from it, so a check after some reads misses no growth. A buffer never shrinks, because
// the kernel would then drop data that it has already allowed the client to send.

const (
	// checkEvery is how many bytes are read between two checks of a receive buffer.
	checkEvery = 64 << 10
	// initialReceiveBuffer is Linux's initial size. The budget's cost of a connection covers the usual use of it.
	initialReceiveBuffer = 128 << 10
	// ampleBuffer is about Linux's default limit for both buffers. The broker sets no limit that is as large.
	ampleBuffer = 4 << 20
	// nearRoundTrip is the distance up to which a small buffer carries over 100 MB/s.
	nearRoundTrip = time.Millisecond
)

// kernelSocket changes the buffers of a TCP socket. It ignores errors, because the socket may be closed at any time.
type kernelSocket interface {
	// receiveBuffer returns the size including the kernel's overhead, or 0.
	receiveBuffer() int64
	// roundTrip returns the shortest round trip that the kernel has seen.
	roundTrip() time.Duration
	// fixReceiveBuffer sets the size, or as much as net.core.rmem_max allows, and ends the tuning.
	fixReceiveBuffer(size int64)
	// allowGrowth stops or resumes the tuning of the receive buffer.
	allowGrowth(allowed bool)
	// limitUnsent bounds the bytes that wait for the client's window. Bytes in flight do not count.
	limitUnsent(bytes int64)
}

// receiveBuffers has the receive buffers that have grown. Its methods are safe for concurrent use.
type receiveBuffers struct {
	mu    sync.Mutex // guards the fields below
	count int64
	total int64
}

// receiveBuffer is the state of one connection's buffer. Only the connection's reader uses it.
type receiveBuffer struct {
	socket    kernelSocket // nil unless the kernel tunes the buffer
	unchecked int          // the bytes that were read since the last check
	size      int64        // 0 until it has grown
	stopped   bool
}

// check records the size of a buffer, and decides whether it may grow further.
func (r *receiveBuffers) check(b *receiveBuffer, allowance int64) {
	size := b.socket.receiveBuffer()
	if size <= initialReceiveBuffer {
		return
	}

	// The next step about doubles the buffer. It may be taken if it fits the allowance, or an equal share of that.
	count, total := r.resize(b, size)
	stop := total+size > allowance && 2*size > allowance/count
	if stop != b.stopped {
		b.socket.allowGrowth(!stop)
		b.stopped = stop
	}
}

// resize records the size of a buffer, which is 0 at its end. It returns the number and size of all grown buffers.
func (r *receiveBuffers) resize(b *receiveBuffer, size int64) (count, total int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count += min(size, 1) - min(b.size, 1)
	r.total += size - b.size
	b.size = size
	return r.count, r.total
}

// limitBuffers limits the buffers of a new socket. It reports whether the kernel still tunes the receive buffer.
func limitBuffers(socket kernelSocket, size int64) (tuned bool) {
	if size >= ampleBuffer {
		return true
	}
	socket.limitUnsent(size / 2)
	if socket.roundTrip() > nearRoundTrip {
		return true
	}
	socket.fixReceiveBuffer(max(size, initialReceiveBuffer))
	return false
}

// watchBuffers begins to bound the kernel's buffers. The caller must call end after the connection's last read.
func (c *Conn) watchBuffers() (end func()) {
	socket := kernelSocketOf(c.Socket)
	if socket == nil || !limitBuffers(socket, c.s.o.Memory.SocketBuffer()) {
		return func() {}
	}
	c.received.socket = socket
	return func() { c.s.receiveBuffers.resize(&c.received, 0) }
}

// noteRead counts bytes that were read from the socket.
func (c *Conn) noteRead(n int) {
	b := &c.received
	b.unchecked += n
	if b.unchecked >= checkEvery && b.socket != nil {
		b.unchecked = 0
		c.s.receiveBuffers.check(b, c.s.o.Memory.ReceiveBuffers())
	}
}
