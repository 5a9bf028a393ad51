package amqpconn

import (
	"errors"
	"math/bits"
	"os"
	"sync/atomic"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

const (
	idleBuffer = 4 << 10   // the size of the read buffer of a quiet connection
	readBuffer = 256 << 10 // the size of the read buffer of a busy connection
	tailBytes  = 32        // the input that a closing connection keeps; see Discard
)

// input is the state of a connection's reader goroutine. Other goroutines read only the atomic fields.
type input struct {
	in         []byte // in[start:end] is read and not yet handled
	start, end int
	filled     bool // the last read filled the buffer
	inCharged  int  // bytes of c.in that are charged to the listener's memory budget
	ahead      int  // bytes of c.in that count in Server.readingAhead
	InBody     bool // the last frame was a part of a message, and more parts follow

	reads, bytesRead atomic.Uint64
	// reading is set while the reader goroutine is blocked in Read. midFrame is set while it has an incomplete frame.
	reading, midFrame atomic.Bool
}

// Input returns the bytes that are read and not yet handled. They are valid until the next Fill or TrimInput.
func (c *Conn) Input() []byte { return c.in[c.start:c.end] }

// Skip marks n bytes of Input as handled.
func (c *Conn) Skip(n int) { c.start += n }

// ReadHeader reads a protocol header.
func (c *Conn) ReadHeader() (string, error) {
	const size = len(wire.Preamble)
	for len(c.Input()) < size {
		if err := c.Fill(); err != nil {
			return "", err
		}
	}
	defer c.Skip(size)
	return string(c.Input()[:size]), nil
}

// Fill reads more bytes from the socket.
func (c *Conn) Fill() error {
	c.awaitConfirmsRead()
	if err := c.resizeInput(c.inputSize()); err != nil {
		return err
	}
	c.midFrame.Store(c.end > 0)
	for {
		c.reading.Store(true)
		c.beginClientWait()
		n, err := c.Net.Read(c.in[c.end:c.readLimit()])
		c.endClientWait()
		c.reading.Store(false)
		if n > 0 {
			c.reads.Add(1)
			c.bytesRead.Add(uint64(n))
			c.end += n
			c.filled = c.end == len(c.in)
			return c.received()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && c.opened {
			_ = c.Net.SetReadDeadline(time.Time{})
		}
		if c.stopping() { // check this after clearing the deadline, which may have come from c.Stop
			return c.reason
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.opened {
			return err
		}
		resumed, err := c.front.Resume()
		if err != nil {
			return err
		}
		if !resumed { // the connection was idle
			if err := c.resizeInput(min(len(c.in), c.end+idleBuffer)); err != nil {
				return err
			}
		}
	}
}

// received lets the gateway hold back the frames that were just read. They are then handled with bindings, users and
// permissions that are at least as new as when the client sent them.
func (c *Conn) received() error {
	if c.Session == nil {
		return c.Explain(c.s.o.Gateway.AwaitLease(c.WaitCtx))
	}
	return c.Explain(c.Session.Received(c.WaitCtx))
}

// moveTo moves the unhandled bytes to the start of a buffer of this size.
func (c *Conn) moveTo(size int) {
	to := c.in
	if size != len(c.in) {
		to = make([]byte, size)
	}
	c.end = copy(to, c.in[c.start:c.end])
	c.in, c.start = to, 0
}

// readAhead returns the connection's share of the memory for reading ahead. It is an eighth of what the others leave
// free, so idle connections do not lower it, and many blocked ones leave some.
func (c *Conn) readAhead() int {
	free := c.Budget.ReadAhead() - c.s.readingAhead.Load() + int64(c.ahead)
	size := readBuffer
	for size > idleBuffer && int64(size) > free/8 {
		size /= 2
	}
	return size
}

// holdAhead sets how much of the memory for reading ahead the connection uses.
func (c *Conn) holdAhead(bytes int) {
	if bytes != c.ahead {
		c.s.readingAhead.Add(int64(bytes - c.ahead))
		c.ahead = bytes
	}
}

// inputSize returns the size of the buffer for the next read. The buffer grows while the client keeps filling it. It
// exceeds the connection's share only for a frame that would not fit otherwise.
func (c *Conn) inputSize() int {
	size, share, unhandled := len(c.in), c.readAhead(), c.end-c.start
	switch {
	case unhandled == size:
		return 2 * size
	case size < share && c.filled:
		return min(2*size, share)
	case size > share && !c.InBody:
		return min(size, max(share, 1<<bits.Len(uint(unhandled))))
	}
	return size
}

// TrimInput gives back what the buffer has taken for a large message that is now complete. The next message may wait
// long for its turn, and would hold up the input of other connections. Front ends call it between frames.
func (c *Conn) TrimInput() error {
	if c.inCharged == 0 {
		return nil
	}
	if size := c.inputSize(); size < len(c.in) {
		return c.resizeInput(size)
	}
	return nil
}

// readLimit returns the position in the buffer up to which the next read may fill it. Beyond the connection's share,
// only the current frame is read. The buffer can then shrink after each message, and other connections get their turn.
func (c *Conn) readLimit() int {
	if c.inCharged == 0 {
		return len(c.in)
	}
	return min(len(c.in), max(c.readAhead(), c.front.FrameSize(c.in[:c.end])))
}

// resizeInput moves the unhandled bytes to the start of a buffer of this size.
func (c *Conn) resizeInput(size int) error {
	shared := min(size, c.readAhead())
	if err := c.Recharge(&c.inCharged, size-shared); err != nil {
		return err
	}
	c.holdAhead(max(shared-idleBuffer, 0))
	c.moveTo(size)
	return nil
}

// DropInput frees the read buffer and the memory account of a connection that handles no more frames.
func (c *Conn) DropInput() {
	c.keepTail()
	c.Net.Memory.Close()
}

func (c *Conn) keepTail() {
	c.start = max(c.start, c.end-tailBytes)
	c.moveTo(idleBuffer)
	c.holdAhead(0)
}
