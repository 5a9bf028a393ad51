// Package amqp10 serves AMQP 1.0 clients as RabbitMQ 4 does. It translates between their links and the gateway, and
// stores nothing. Package amqpconn has what it shares with AMQP 0-9-1.
//
// The reader goroutine handles frames and publishes messages, and the writer goroutine fetches deliveries. Whatever
// waits for other brokers runs as a task, so that it holds up only its own link. Methods whose names end in Locked need
// the connection's lock.
package amqp10

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Limits of one connection.
const (
	frameMax   = 128 << 10
	channelMax = 2047
	handleMax  = 1023 // for each session
	maxLinks   = 8192
	// maxAttachBytes bounds the attach frames of all links together, because links keep their names and filters.
	maxAttachBytes = 8 << 20
	// keepScratch is the size up to which a connection keeps a buffer for converting messages.
	keepScratch = 16 << 10
)

// conn is an AMQP 1.0 connection.
type conn struct {
	*amqpconn.Conn
	engine     Engine
	node       Node
	tasks      sync.WaitGroup
	replyBytes atomic.Int64 // the management replies that wait for credit
	abandoned  atomic.Bool  // the connection is closing, and does not wait for its outcomes to be stored

	// These fields are written only during the handshake.
	sasl        bool
	containerID string

	// Scratch space of the reader goroutine.
	stored   wire.Stored
	message  message.Message
	settling []delivery
	numbers  []uint64

	// These fields belong to the writer goroutine.
	round       []*outgoing
	encoded     []byte
	presettling []*outgoing // links with deliveries to acknowledge after the write

	// delivering keeps flow frames from lowering the credit or the window between taking a message and sending it. It is
	// locked before Conn.Mu.
	delivering sync.Mutex

	// Conn.Mu guards the fields below, and the state of sessions and links.
	sessions           map[uint16]*session
	links, attachBytes int
	forced             bool        // the broker closes the connection, although the client did nothing wrong
	awake              []*outgoing // links that may have something to send
}

// Engine is what AMQP 1.0 asks the queue engine, in addition to amqpconn.Queues.
type Engine interface {
	BindingArguments(queue.Binding) []fieldtable.Table
}

// Node is what it needs of the cluster.
type Node interface {
	Self() int32
	Image() *meta.Image
	Leader(meta.TopicID, int32) (locate.Leader, bool)
}

// Version returns the amqpconn.Version for AMQP 1.0.
func Version(engine Engine, node Node) amqpconn.Version {
	return func(c *amqpconn.Conn, header string) amqpconn.FrontEnd {
		if header != wire.SASLHeader && header != wire.Header {
			return nil
		}
		return &conn{
			Conn: c, engine: engine, node: node, sasl: header == wire.SASLHeader, sessions: map[uint16]*session{},
		}
	}
}

// Serve implements amqpconn.FrontEnd.
func (c *conn) Serve() {
	if !c.authenticate() {
		_ = c.Net.SetWriteDeadline(time.Now().Add(amqpconn.CloseTimeout))
		c.Flush()
		return
	}
	err := c.read()
	reason := c.errorOf(err)
	forced := reason != nil && reason.Condition == wire.ConnectionForced

	// A broker that is stopping must store the client's outcomes now, unless it cannot reach the others.
	orderly := errors.Is(err, amqpconn.ErrClosedByClient) || (forced && !errors.Is(err, refusal.ErrIsolated))
	c.abandoned.Store(!orderly)
	c.BeginClose(err)
	c.locked(func() {
		c.forced = forced
		for _, s := range c.sessions {
			s.endLocked(nil)
		}
	})
	c.tasks.Wait()
	c.DropInput()
	c.Queues.ConnectionClosed(c.Owner)

	if reason != nil {
		c.NoteClose(codeOf(reason), err)
	}
	c.locked(func() {
		c.sendLocked(0, wire.Composite(wire.DescribesClose, reason))
		c.Final = true
	})
	c.Flush()
	// Closing the socket while the client still writes would make the kernel discard the close frame.
	_ = c.Net.SetReadDeadline(time.Now().Add(amqpconn.FlushTime))
	c.Discard(func([]byte) bool { return false })
}

// read opens the connection, and then handles frames until an error ends it.
func (c *conn) read() (err error) {
	defer c.Recover(func(failed error) { err = failed })
	for err = c.open(); err == nil; {
		var f wire.Frame
		if f, err = c.next(); err == nil {
			c.InBody = false
			err = c.handle(&f)
		}
	}
	return err
}

// next returns the next frame that is not empty. It is valid until the next call.
func (c *conn) next() (wire.Frame, error) {
	if err := c.TrimInput(); err != nil {
		return wire.Frame{}, err
	}
	for {
		f, size, err := wire.ReadFrame(c.Input(), frameMax)
		if err == nil && size == 0 {
			c.locked(c.AwaitRoom)
			err = c.Fill()
		}
		c.Skip(size)
		if err != nil || f.Performative != 0 {
			return f, err
		}
	}
}

// handle processes a frame. An error closes the connection.
func (c *conn) handle(f *wire.Frame) error {
	switch f.Performative {
	case wire.DescribesClose:
		return amqpconn.ErrClosedByClient
	case wire.DescribesBegin:
		return c.begin(f)
	}
	c.Mu.Lock()
	s := c.sessions[f.Channel]
	c.Mu.Unlock()
	if s == nil {
		return wire.Errorf(wire.IllegalState, "channel %d has no session", f.Channel)
	}
	return s.handle(f)
}

func (c *conn) locked(f func()) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	f()
}

// spawn runs a task. A panic closes the connection.
func (c *conn) spawn(task func()) {
	c.tasks.Add(1)
	c.Go(func() {
		defer c.tasks.Done()
		defer c.Recover(c.Stop)
		task()
	})
}

func (c *conn) sendLocked(channel uint16, performative wire.Described) {
	if !c.Final && !c.Ended {
		c.Out = wire.AppendFrame(c.Buffer(), channel, performative)
		c.StartWriter()
	}
}

// eachOutgoingLocked calls f for each link that delivers the messages of a queue or stream.
func (s *session) eachOutgoingLocked(f func(*outgoing)) {
	for _, l := range s.links {
		if o, ok := l.role.(*outgoing); ok && l.activeLocked() && o.queue != "" {
			f(o)
		}
	}
}

// The remaining methods implement amqpconn.FrontEnd. Publishers are blocked as flow.go describes, and the other
// empty methods are for mechanisms that only AMQP 0-9-1 needs.

func (c *conn) Name() gateway.FrontEnd          { return gateway.AMQP10 }
func (c *conn) FrameSize(b []byte) int          { return wire.FrameSize(b) }
func (c *conn) AppendHeartbeat(b []byte) []byte { return wire.AppendEmptyFrame(b) }
func (c *conn) ChannelCount() int               { return len(c.sessions) }
func (c *conn) Resume() (bool, error)           { return false, nil }
func (c *conn) Blocked(*string)                 {}
func (c *conn) Tick()                           {}

func (c *conn) Describe(i *amqpconn.ConnectionInfo) {
	i.Protocol, i.ContainerID = "AMQP 1-0", c.containerID
	for _, s := range c.sessions {
		if s.ending {
			continue
		}
		info := amqpconn.ChannelInfo{Number: s.channel, Unacked: s.unsettled.Count(), Confirms: true}
		s.eachOutgoingLocked(func(o *outgoing) {
			info.Consumers++
			info.Consuming = append(info.Consuming, amqpconn.ConsumerInfo{
				Tag: label(o.name), Queue: o.queue, Held: o.held, NoAck: o.settled,
			})
		})
		i.Channels = append(i.Channels, info)
	}
}

// label shortens a client's name for lists and traces.
func label(name string) string { return fmt.Sprintf("%.255s", name) }
