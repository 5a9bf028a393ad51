package zeromq

import (
	"errors"
	"os"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// quietTime is how long the reader must have kept up with a peer before it answers a PING. Any write to a sender that
// has already closed its socket resets the connection, which destroys the messages in the sender's TCP buffer.
const quietTime = 50 * time.Millisecond

// otherFrames is the room that is reserved with a large frame, for the rest of its message.
const otherFrames = 1 << 10

// input is the state of the reader goroutine. Its cached values are renewed after each read from the socket.
type input struct {
	reader    *zmtp.Reader
	owedPong  []byte
	backlogAt time.Time // when a read last filled its buffer

	writer      *gateway.Writer
	outgoing    message.Message // reused, so that publishing does not allocate
	destination *meta.Topic
	sizeLimit   int
	hasRoom     bool // the gateway has room for the message that is arriving
}

// read is the reader goroutine.
func (c *conn) read() error {
	for {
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
		if err == nil || errors.Is(err, zmtp.ErrTooLarge) {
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
		c.owedPong = command.Pong().Append(nil)
		return nil
	}
	return c.role.command(command)
}

// Read supplies the zmtp.Reader. It returns when the gateway lets the peer continue.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.readSocket(b)
	if n == 0 {
		return 0, err
	}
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

// readSocket reads from the socket, and releases an owed PONG once the peer has no backlog.
func (c *conn) readSocket(b []byte) (int, error) {
	if c.owedPong != nil {
		_ = c.link.SetReadDeadline(time.Now().Add(quietTime))
	}
	n, err := c.link.Read(b)
	if n == len(b) {
		c.backlogAt = time.Now()
	}
	if c.owedPong != nil && time.Since(c.backlogAt) >= quietTime {
		_ = c.link.SetReadDeadline(time.Time{})
		c.pong.Store(new(c.owedPong))
		c.owedPong = nil
		c.wake()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return c.readSocket(b)
	}
	return n, err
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
