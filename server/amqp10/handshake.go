package amqp10

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	amqp091 "github.com/balsa-broker/balsa/protocol/amqp"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

const (
	// rabbitMQVersion is what clients are told. With 4.3, they would use features that this front end lacks.
	rabbitMQVersion = "4.2.0"
	// idleTimeout is announced to clients. They may be silent for twice as long.
	idleTimeout = 60 * time.Second
	// minIdleTimeout is the shortest idle time-out that a client may ask for.
	minIdleTimeout = 100 * time.Millisecond

	saslOK, saslRefused uint8 = 0, 1
)

// nodeName returns the name of a broker, in the form that RabbitMQ's clients expect.
func nodeName(id int32) string { return "rabbit@balsa-" + strconv.Itoa(int(id)) }

// authenticate runs SASL and exchanges the protocol headers. A client may skip SASL where no login is required.
func (c *conn) authenticate() (ok bool) {
	defer c.Recover(func(error) { ok = false })
	if !c.sasl && c.Login(amqpconn.Anonymous, nil) == nil {
		c.sendHeader(wire.Header)
		return true
	}
	c.sendHeader(wire.SASLHeader)
	if !c.sasl {
		return false
	}
	if err := c.login(); err != nil {
		if e := c.errorOf(err); e != nil && e.Condition != wire.ConnectionForced { // clients do not retry a refusal
			c.NoteClose(amqp091.AccessRefused, err)
			c.send(wire.Composite(wire.DescribesSASLOutcome, saslRefused))
		}
		return false
	}
	c.send(wire.Composite(wire.DescribesSASLOutcome, saslOK))
	header, err := c.ReadHeader()
	c.sendHeader(wire.Header)
	return err == nil && header == wire.Header
}

func (c *conn) login() error {
	c.send(wire.Composite(wire.DescribesSASLMechanisms, wire.Symbols(c.Mechanisms())))
	fields, err := c.expect(wire.DescribesSASLInit)
	if err != nil {
		return err
	}
	mechanism, response := fields.Field(0).Text(), fields.Field(1).Bytes()
	if response == nil && mechanism == amqpconn.Plain {
		c.send(wire.Composite(wire.DescribesSASLChallenge, []byte{}))
		if fields, err = c.expect(wire.DescribesSASLResponse); err != nil {
			return err
		}
		response = fields.Field(0).Bytes()
	}
	return c.Login(mechanism, response)
}

// open answers the client's open frame. AMQP requires an answer even if the connection is then closed with an error.
func (c *conn) open() error {
	idle, err := c.negotiate()
	node := nodeName(c.node.Self())
	properties := c.ServerProperties(rabbitMQVersion)
	properties["node"] = node
	if err != nil {
		properties["amqp:connection-establishment-failed"] = true
	}
	reply := wire.Open{
		ContainerID: node, MaxFrameSize: frameMax, ChannelMax: channelMax, IdleMillis: uint32(idleTimeout.Milliseconds()),
		Offered:    wire.Append(nil, wire.Symbols{"LINK_PAIR_V1_0", "ANONYMOUS-RELAY", "DELAYED_DELIVERY"}),
		Properties: wire.Append(nil, wire.FromField(properties)),
	}
	if err == nil {
		// Almost two intervals can pass between the last frame and a heartbeat.
		interval := min(cmp.Or(idle/4, idleTimeout), idleTimeout/2)
		err = c.Open(amqpconn.Heartbeats{Interval: interval, Send: idle > 0, Patience: 2 * idleTimeout})
	}
	c.send(reply.Encode())
	return err
}

// negotiate applies the client's open frame, and returns its idle time-out.
func (c *conn) negotiate() (idle time.Duration, err error) {
	fields, err := c.expect(wire.DescribesOpen)
	if err != nil {
		return 0, err
	}
	o, err := wire.ReadOpen(fields)
	idle = time.Duration(o.IdleMillis) * time.Millisecond
	switch {
	case err != nil:
		return 0, err
	case o.MaxFrameSize < wire.MinFrameSize:
		return 0, wire.Errorf(wire.InvalidField, "max-frame-size must be at least %d", wire.MinFrameSize)
	case idle > 0 && idle < minIdleTimeout:
		return 0, wire.Errorf(wire.InvalidField, "idle-time-out must be at least %v", minIdleTimeout)
	}
	if c.Properties, err = o.Properties.Table(); err != nil {
		return 0, err
	}
	c.containerID, c.Heartbeat = label(o.ContainerID), idle
	c.FrameMax, c.ChannelMax = int(min(o.MaxFrameSize, frameMax)), min(o.ChannelMax, channelMax)
	vhost, named := strings.CutPrefix(o.Hostname, "vhost:")
	if !named {
		vhost = meta.DefaultVHost
	}
	return idle, c.Enter(vhost)
}

func (c *conn) expect(performative wire.Descriptor) (fields wire.Value, err error) {
	f, err := c.next()
	if err == nil && f.Performative != performative {
		err = wire.Errorf(wire.IllegalState, "expected the performative %#x, not %#x", performative, f.Performative)
	}
	return f.Fields, err
}

func (c *conn) send(performative wire.Described) { c.locked(func() { c.sendLocked(0, performative) }) }

func (c *conn) sendHeader(header string) {
	c.locked(func() {
		c.Out = append(c.Buffer(), header...)
		c.StartWriter()
	})
}
