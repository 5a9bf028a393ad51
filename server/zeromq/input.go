package zeromq

import (
	"errors"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// otherFrames is the room that is reserved with a large frame, for the rest of its message.
const otherFrames = 1 << 10

// input is the state of the reader goroutine. Its cached values are renewed after each read from the socket.
type input struct {
	reader *zmtp.Reader
	idle   atomic.Bool // the reader is waiting for the socket, or has ended there
	heartbeat

	writer      *gateway.Writer
	outgoing    message.Message // reused, so that publishing does not allocate
	destination *meta.Topic
	sizeLimit   int
	hasRoom     bool // the gateway has room for the message that is arriving
}

// read is the reader goroutine.
func (c *conn) read() error {
	for first := true; ; first = false {
		limit := zmtp.MaxCommand
		if c.socketType.sends {
			// Wait before the next message is in memory, where it would use the budget of all clients' input.
			if err := c.writer.AwaitWindow(c.ctx); err != nil {
				return err
			}
			limit = c.sizeLimit
		}

		before := c.received.Load()
		m, err := c.reader.ReadMessage(limit, c.command)
		if errors.Is(err, zmtp.ErrTooLarge) {
			c.session.Discarded(int(c.received.Load() - before))
		}

		// With PROBE_ROUTER, a socket begins with an empty frame, which is no request.
		probe := first && c.socketType.requests && err == nil && len(m.Sizes) == 1 && len(m.Data) == 0
		if !probe && (err == nil || errors.Is(err, zmtp.ErrTooLarge)) {
			err = c.role.message(m, err)
		}
		if err != nil {
			return err
		}
		c.outgoing = message.Message{}
		c.hasRoom = false
		c.reader.Reset()
	}
}

func (c *conn) command(command zmtp.Command) error {
	if command.Name == zmtp.Ping {
		c.pinged(command)
		return nil
	}
	return c.role.command(command)
}

// Read supplies the zmtp.Reader. It returns when the gateway lets the peer continue.
func (c *conn) Read(b []byte) (int, error) {
	if c.ready.Load() {
		if err := c.role.beforeRead(); err != nil {
			return 0, err
		}
	}

	c.idle.Store(true)
	n, err := c.readSocket(b)
	if n == 0 {
		return 0, err
	}
	c.idle.Store(false)
	c.received.Add(int64(n))
	c.link.Memory.Received(n)

	err = c.awaitTurn()
	if err == nil {
		c.destination, err = c.e.topic()
	}
	if err != nil {
		return 0, err
	}
	c.sizeLimit = c.s.Queues.MaxMessageBytes() - queue.MessageReserve
	return n, nil
}

// awaitTurn outlasts an isolation of the broker once the handshake is complete. conn.check disconnects the peers that
// should look for another broker.
func (c *conn) awaitTurn() error {
	if !c.ready.Load() {
		return c.s.Gateway.AwaitLease(c.ctx)
	}
	for c.session.Received(c.ctx) != nil {
		c.link.Memory.Pause(true)
		err := retry.Sleep(c.ctx, checkInterval)
		c.link.Memory.Pause(false)
		if err != nil {
			return err
		}
	}
	return nil
}

// Reserve implements zmtp.Memory.
func (c *conn) Reserve(n, announced int) error {
	// Leave a large message in the socket until its destination has room for it.
	if announced > memory.Small && c.ready.Load() && c.socketType.sends && !c.hasRoom {
		if err := c.writer.AwaitRoomIn(c.ctx, c.destination, announced+otherFrames); err != nil {
			return err
		}
		c.hasRoom = true
	}

	c.link.Memory.Expect(announced)
	if err := c.link.Memory.Take(c.ctx, n); err != nil {
		return err
	}
	memory.MakeRoom(min(2*n, announced))
	return nil
}

// Release implements zmtp.Memory.
func (c *conn) Release(n int) {
	c.link.Memory.Release(n)
	c.link.Memory.Consumed(n)
}
