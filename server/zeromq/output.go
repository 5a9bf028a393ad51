package zeromq

import (
	"time"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue"
)

const (
	// takeAtOnce is the most deliveries in one write.
	takeAtOnce = 4096
	// The bounds of the buffer with which a write starts.
	minWrite, maxWrite = 4 << 10, 1 << 20
)

// wake makes the writer look for output. It never blocks.
func (c *conn) wake() { signal(c.wakeups) }

func signal(c chan<- struct{}) {
	work.Signal(c)
}

// write is the writer goroutine.
func (c *conn) write() {
	defer c.recoverPanic()
	switch err := c.writeUntilDrained(); {
	case isDisconnect(err):
		c.endSoon() // The peer's last messages and receipts may still be unread.
	case err != nil:
		c.end(err)
	default:
		if socket, ok := c.link.Socket.(interface{ CloseWrite() error }); ok {
			_ = socket.CloseWrite()
		}
	}
}

func (c *conn) writeUntilDrained() (err error) {
	var giveUp <-chan time.Time // set while draining
	for c.wake(); err == nil; {
		if draining := c.draining.Load(); draining && !c.role.busy() {
			return nil
		} else if draining && giveUp == nil {
			giveUp = time.After(drainTime / 2)
		}
		select {
		case <-c.wakeups:
		case <-giveUp:
			return nil
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
		if pong := c.pong.Swap(nil); pong != nil {
			err = c.send(*pong)
		}
		if err == nil {
			err = c.writeOutput()
		}
	}
	return err
}

// writeOutput writes what the role has.
func (c *conn) writeOutput() error {
	buffer := buffers.Get(min(max(2*c.recentWrite, minWrite), maxWrite))
	b, deliveries, err := c.role.appendOutput((*buffer)[:0])
	if err != nil || len(b) == 0 || cap(b) != cap(*buffer) { // Otherwise deliver takes it over.
		buffers.Put(buffer)
	}
	if err != nil || len(b) == 0 {
		return err
	}

	c.recentWrite = max(len(b), c.recentWrite*3/4)
	if deliveries > 0 {
		c.s.metrics.delivered.Add(float64(deliveries))
	}
	if err := c.deliver(b, buffers.PutBytes); err != nil {
		return err
	}
	c.role.written()
	return nil
}

// take returns the next deliveries for the writer, and makes it come back for more.
func (c *conn) take(from queue.Consumer, limit int) []queue.Delivery {
	list := from.Take(limit)
	if len(list) > 0 {
		c.wake()
	}
	return list
}

func (c *conn) send(b []byte) error { return c.deliver(b, nil) }

// deliver takes over b, as listener.Conn.Deliver does. After the handshake, only the writer may call it.
func (c *conn) deliver(b []byte, recycle func([]byte)) error {
	if c.cipher != nil {
		sealed := c.cipher.Seal((*buffers.Get(zmtp.SealedSize(b)))[:0], b)
		if recycle != nil {
			recycle(b)
		}
		b, recycle = sealed, buffers.PutBytes
	}

	n, err := c.link.Deliver(nil, b, recycle)
	c.sent.Add(int64(n))
	return err
}
