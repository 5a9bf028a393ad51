package amqp

import (
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/message"
)

const (
	// maxMessage is the default and the minimum of balsa.amqp.message.max.bytes.
	maxMessage = 16 << 20
	// maxUnconfirmed is how many bytes of a connection's messages may be without an answer of the queues. Then the client is read no further.
	// All connections together have maxUnconfirmedAll, but each may have leastUnconfirmed.
	maxUnconfirmed    = 16 << 20
	maxUnconfirmedAll = 256 << 20
	leastUnconfirmed  = 64 << 10
	// maxUnread is how many confirms may wait for a client that does not read them. Then the client is read no further.
	maxUnread = 1 << 18
	// messageCost is what a message takes beside its bytes.
	messageCost = 128
	// maxTransaction is how many bytes a transaction may publish.
	maxTransaction = 4 * maxMessage
	// shutdownTime is for the queues to confirm what was published before the broker stops.
	shutdownTime = 2 * time.Second
)

type contentState uint8

const (
	noContent contentState = iota
	wantsHeader
	wantsBody
)

// content is a message that comes in: basic.publish, a header frame, and as many body frames as it takes.
type content struct {
	state             contentState
	exchange, key     string // kept after the message: the next one often has the same
	mandatory         bool
	properties        []byte
	propertiesCharged int    // bytes of the budget for partial input
	body              []byte // what is there of a body that comes in several frames
	missing           int    // bytes
}

// beginPublish carries out basic.publish.
func (ch *channel) beginPublish(arguments []byte) error {
	p, err := wire.ReadPublish(arguments)
	if err != nil {
		return err
	}
	if p.Immediate {
		return notImplemented("immediate=true")
	}
	m := &ch.content
	if m.exchange != string(p.Exchange) {
		m.exchange = ch.c.cleanName(string(p.Exchange))
	}
	if m.key != string(p.RoutingKey) {
		m.key = string(p.RoutingKey)
	}
	if m.exchange == "" { // the routing key is the name of a queue
		m.key = ch.c.cleanName(m.key)
	}
	m.mandatory, m.state = p.Mandatory, wantsHeader
	return nil
}

// handleContent takes a header or body frame. A body that comes in one frame is not copied.
func (ch *channel) handleContent(f wire.Frame) error {
	m := &ch.content
	switch {
	case f.Kind == wire.FrameHeader && m.state == wantsHeader:
		size, properties, err := wire.ReadHeader(f.Payload)
		if err != nil {
			return err
		}
		if size > maxMessage {
			if limit := ch.c.s.q.MaxMessageBytes(); size > uint64(limit) {
				return ch.fail(wire.IDPublish, preconditionFailed("message size %d is larger than max size %d (balsa.amqp.message.max.bytes)", size, limit))
			}
		}
		if err := ch.setProperties(properties); err != nil {
			return err
		}
		m.missing = int(size)
		if m.state = wantsBody; size > 0 {
			return nil
		}
		return ch.publishContent(nil)
	case f.Kind == wire.FrameBody && m.state == wantsBody:
		if len(f.Payload) > m.missing {
			return &methodError{wire.IDPublish, &wire.Error{Code: wire.FrameError, Text: "the body is longer than its header says"}}
		}
		if m.missing -= len(f.Payload); m.missing == 0 && len(m.body) == 0 {
			return ch.publishContent(f.Payload)
		}
		if err := ch.appendBody(f.Payload); err != nil || m.missing > 0 {
			return err
		}
		return ch.publishContent(m.body)
	case m.state == noContent:
		return unexpectedFrame("a content frame without a method before it")
	}
	return &methodError{wire.IDPublish, unexpectedFrame("a frame of type %d may not come now", f.Kind)}
}

// publish publishes the message that has come in.
func (ch *channel) publish(body []byte) error {
	m := &ch.content
	m.state = noContent
	if err := ch.allowedPublish(); err != nil {
		return err
	}
	p, err := wire.ScanProperties(m.properties)
	if err != nil {
		return &methodError{wire.IDPublish, err}
	}
	if err := message.CheckPublished(&p, ch.c.user, ch.mailbox != ""); err != nil {
		return err
	}
	if string(p[wire.ReplyTo]) == queue.ReplyTo {
		if err := ch.nameMailbox(m); err != nil {
			return err
		}
	}
	out := &ch.c.message
	*out = message.Message{Exchange: m.exchange, RoutingKey: m.key, Properties: m.properties, Body: body}
	if ch.tx != nil {
		return ch.tx.publish(ch.c, out, m.mandatory)
	}
	return ch.route(out, m.mandatory)
}

// nameMailbox puts the name into a request under which its answer reaches the channel.
func (ch *channel) nameMailbox(m *content) error {
	p, err := wire.ReadProperties(m.properties)
	if err != nil {
		return err
	}
	p.ReplyTo = ch.mailbox
	m.properties = p.Append(nil)
	return nil
}

// route gives a message to the queues. It waits while too much of the connection has no answer yet, or has one that the client does not read.
func (ch *channel) route(m *message.Message, mandatory bool) error {
	c := ch.c
	size := m.Size() + messageCost
	c.mu.Lock()
	if !c.published {
		c.published = true
		c.tellBlocked(c.s.blocked.Load())
	}
	for c.unconfirmed > c.s.unconfirmedLimit() || c.unread > maxUnread {
		if c.gone() || c.stopping() {
			c.mu.Unlock()
			return c.reason
		}
		// A reader that waits for the queues cannot read the partial input of other channels, which is not the client's fault. Unread confirms
		// are, and a commit runs beside the reader.
		if ch.tx == nil && c.unread <= maxUnread {
			c.nc.Memory.Pause(true)
			c.changed.Wait()
			c.nc.Memory.Pause(false)
		} else {
			c.changed.Wait()
		}
	}
	c.unconfirmed += size
	confirms := ch.confirms
	tag := confirms.add(size)
	c.mu.Unlock()

	routed, err := c.s.q.Publish(c.vhost, m, confirms, tag)
	if err == nil && routed {
		c.s.m.published.Inc()
		return nil
	}
	if err == nil && mandatory {
		c.returnMessage(ch.id, m)
	}
	if err != nil {
		c.mu.Lock()
		confirms.on = false // the error closes the channel
		c.mu.Unlock()
	}
	confirms.Confirmed([]uint64{tag}, nil)
	return err
}

// returnMessage sends a message back that no queue takes.
func (c *conn) returnMessage(channel uint16, m *message.Message) {
	c.s.m.returned.Inc()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaitRoom()
	if !c.final && !c.ended {
		c.out = wire.AppendMethod(c.buffer(), channel, &wire.BasicReturn{
			ReplyCode: wire.NoRoute, ReplyText: wire.ReplyName(wire.NoRoute), Exchange: m.Exchange, RoutingKey: m.RoutingKey,
		})
		c.out = wire.AppendContent(c.out, channel, m.Properties, m.Body, c.frameMax)
		c.startWriter()
	}
}

// unconfirmedLimit is the limit of one connection.
func (s *Server) unconfirmedLimit() int {
	return max(leastUnconfirmed, min(maxUnconfirmed, maxUnconfirmedAll/int(max(1, s.open.Load()))))
}

// awaitConfirms waits until all that was published is answered and written, but not for long.
func (c *conn) awaitConfirms() {
	c.await(shutdownTime, func() bool { return c.unconfirmed == 0 && !c.writing })
}

// await waits until something is done that c.changed tells of, or the time is over. done is called with the lock.
func (c *conn) await(limit time.Duration, done func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if done() {
		return
	}
	late := false
	timer := time.AfterFunc(limit, func() {
		c.mu.Lock()
		late = true
		c.changed.Broadcast()
		c.mu.Unlock()
	})
	defer timer.Stop()
	for !done() && !late && !c.gone() {
		c.changed.Wait()
	}
}

// selectConfirms carries out confirm.select. Messages before it are not confirmed, and do not count.
func (ch *channel) selectConfirms(m *wire.ConfirmSelect) error {
	if ch.tx != nil {
		return preconditionFailed("cannot switch from tx to confirm mode")
	}
	ch.c.mu.Lock()
	if !ch.confirms.on {
		ch.confirms = newConfirms(ch, true)
	}
	ch.c.mu.Unlock()
	ch.reply(m.NoWait, &wire.ConfirmSelectOk{})
	return nil
}

// watchBlocked tells publishers when the broker takes no more messages, and when it does again.
func (s *Server) watchBlocked() {
	for {
		changed := s.q.BlockedChanged()
		var now *string
		if reason, blocked := s.q.Blocked(); blocked {
			now = &reason
		}
		s.blocked.Store(now) // before the loop: a client that publishes for the first time looks here
		s.mu.Lock()
		for c := range s.conns {
			c.mu.Lock()
			c.tellBlocked(now)
			c.mu.Unlock()
		}
		s.mu.Unlock()
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// tellBlocked tells a client that publishes why the broker takes no messages, or with nil that it does, if the client wants to know. The caller
// holds mu.
func (c *conn) tellBlocked(reason *string) {
	if !c.published || c.blocked == (reason != nil) {
		return
	}
	c.blocked = reason != nil
	if wants, _ := c.capabilities["connection.blocked"].(bool); !wants {
		return
	}
	if c.blocked {
		c.sendNow(0, &wire.ConnectionBlocked{Reason: *reason})
	} else {
		c.sendNow(0, &wire.ConnectionUnblocked{})
	}
}
