package amqp

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

const (
	// maxMessage is the default and the minimum of balsa.amqp.message.max.bytes.
	maxMessage = 16 << 20
	// maxTransaction is how many bytes a transaction may publish.
	maxTransaction = 4 * maxMessage
	// returnTime limits how long a returned message waits for memory. The acknowledgements that would free it may be
	// behind that message.
	returnTime = 3 * time.Second
)

var publishName = wire.IDPublish.String()

type contentState uint8

const (
	noContent contentState = iota
	wantsHeader
	wantsBody
)

// content is an incoming message: basic.publish, a header frame, and any number of body frames.
type content struct {
	state             contentState
	exchange, key     string // kept between messages, because the next message often has the same values
	mandatory         bool
	properties        []byte
	propertiesCharged int    // bytes charged to the budget for partial input
	body              []byte // the received part of a body that spans several frames
	missing           int    // the bytes of the body that are still to come
}

// beginPublish handles basic.publish.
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

// handleContent handles a header or body frame. A body that arrives in one frame is not copied.
func (ch *channel) handleContent(f wire.Frame) error {
	m := &ch.content
	switch {
	case f.Kind == wire.FrameHeader && m.state == wantsHeader:
		size, properties, err := wire.ReadHeader(f.Payload)
		if err != nil {
			return err
		}
		if size > maxMessage {
			if limit := ch.c.Queues.MaxMessageBytes(); size > uint64(limit) {
				return ch.fail(wire.IDPublish, preconditionFailed("message size %d is larger than max size %d (balsa.amqp.message.max.bytes, or the memory limit)", size, limit))
			}
		}
		if err := ch.setProperties(properties); err != nil {
			return err
		}
		if size > memory.Small && ch.tx == nil {
			head := message.Message{Exchange: m.exchange, RoutingKey: m.key, Properties: m.properties}
			if err := ch.c.AwaitTurn(ch.publisher(), &head, int(size)); err != nil {
				return err
			}
		}
		if size > memory.Small { // the read buffer may have to wait for memory before the first part has arrived
			ch.c.Net.Memory.Expect(int(size))
		}
		m.missing = int(size)
		m.state = wantsBody
		if size > 0 {
			return nil
		}
		return ch.publishContent(nil)
	case f.Kind == wire.FrameBody && m.state == wantsBody:
		if len(f.Payload) > m.missing {
			return &methodError{wire.IDPublish, &wire.Error{Code: wire.FrameError, Text: "the body is longer than its header says"}}
		}
		m.missing -= len(f.Payload)
		ch.c.InBody = m.missing > 0
		if m.missing == 0 && len(m.body) == 0 {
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

// publish publishes the incoming message, which is now complete.
func (ch *channel) publish(body []byte) error {
	m := &ch.content
	m.state = noContent
	ch.polling.expect()

	p, err := wire.ScanProperties(m.properties)
	if err != nil {
		return &methodError{wire.IDPublish, err}
	}
	if err := message.CheckPublished(&p, ch.mailbox != ""); err != nil {
		return err
	}
	if string(p[wire.ReplyTo]) == queue.ReplyTo {
		if err := ch.setReplyTo(m); err != nil {
			return err
		}
	}

	out := &ch.c.message
	*out = message.Message{Exchange: m.exchange, RoutingKey: m.key, Properties: m.properties, Body: body}
	if ch.tx == nil {
		return ch.route(ch.publisher(), out, m.mandatory)
	}

	// As in RabbitMQ, a client learns of a missing permission before it commits.
	if err := ch.publisher().CheckSender(ch.c.VHost, out); err != nil {
		return err
	}
	return ch.tx.publish(ch.c, out, m.mandatory)
}

// publisher returns the channel's writer, which a channel that only consumes does not need.
func (ch *channel) publisher() *gateway.Writer {
	if ch.writer == nil {
		ch.writer = ch.c.Session.Writer(publishName)
	}
	return ch.writer
}

// setReplyTo replaces the reply-to property of a request by the name of the channel's mailbox.
func (ch *channel) setReplyTo(m *content) error {
	p, err := wire.ReadProperties(m.properties)
	if err != nil {
		return err
	}
	p.ReplyTo = ch.mailbox
	m.properties = p.Append(nil)
	return nil
}

// route passes a message to the gateway, and answers it at once unless a queue will.
func (ch *channel) route(w *gateway.Writer, m *message.Message, mandatory bool) error {
	confirms := ch.confirms
	tag := confirms.expect()

	routed, err := ch.c.Publish(w, m, confirms, tag)
	if err != nil {
		confirms.withdraw() // The error closes the channel or the connection.
		return err
	}

	if !routed {
		if mandatory {
			ch.c.returnMessage(ch.id, m)
		} else {
			w.DropUnroutable(ch.c.VHost, m.Exchange)
		}
		confirms.Confirmed([]uint64{tag}, nil)
	}
	return nil
}

// returnMessage returns an unroutable mandatory message to its publisher.
func (c *conn) returnMessage(channel uint16, m *message.Message) {
	c.Metrics.Returned.Inc()
	if pool := &c.Budget.Deliveries; len(m.Body) > memory.Small && pool.Full() {
		ctx, cancel := context.WithTimeout(c.WaitCtx, returnTime)
		defer cancel()
		_ = pool.Await(ctx)
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.AwaitRoom()
	if !c.Final && !c.Ended {
		c.Out = wire.AppendMethod(c.Buffer(), channel, &wire.BasicReturn{
			ReplyCode: wire.NoRoute, ReplyText: wire.ReplyName(wire.NoRoute), Exchange: m.Exchange, RoutingKey: m.RoutingKey,
		})
		c.Out = wire.AppendContent(c.Out, channel, m.Properties, m.Body, c.FrameMax)
		c.StartWriter()
	}
}

// selectConfirms handles confirm.select. Earlier messages are not confirmed, and tags start at 1.
func (ch *channel) selectConfirms(m *wire.ConfirmSelect) error {
	if ch.tx != nil {
		return preconditionFailed("cannot switch from tx to confirm mode")
	}
	ch.c.Mu.Lock()
	if !ch.confirms.on {
		ch.confirms = newConfirms(ch, true)
	}
	ch.c.Mu.Unlock()
	ch.reply(m.NoWait, &wire.ConfirmSelectOk{})
	return nil
}

// Blocked implements amqpconn.FrontEnd, for clients with the capability connection.blocked.
func (c *conn) Blocked(reason *string) {
	if wants, _ := c.capabilities["connection.blocked"].(bool); !wants {
		return
	}
	if reason != nil {
		c.sendNow(0, &wire.ConnectionBlocked{Reason: *reason})
	} else {
		c.sendNow(0, &wire.ConnectionUnblocked{})
	}
}
