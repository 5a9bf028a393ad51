package amqp

import (
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
)

// channel is one channel of a connection. The fields above the field `closed` belong to the connection's reader
// goroutine. While an asynchronous method runs (see runAsync), they belong to that method.
type channel struct {
	c    *conn
	id   uint16
	busy chan struct{} // closed when the asynchronous method is done; nil if none is running
	// pending holds the frames that arrived while the channel was busy. Only the reader goroutine changes it, and it
	// holds the connection's lock when it adds a frame.
	pending   amqpconn.FIFO[wire.Frame]
	lastQueue string       // the last queue declared; used if a method names no queue
	prefetch  int          // the prefetch for consumers that start later
	tx        *transaction // nil unless the channel is transactional
	mailbox   string       // the name of the channel's mailbox for direct replies, if it has one
	content   content
	writer    *gateway.Writer // see publisher
	returned  []*consumer     // consumers that have requeued or rejected messages since the last flush
	// lastGet is the last basic.get that found a message. Its acknowledgement may be waiting for the next get.
	lastGet *consumer
	polling polling

	// The connection's lock guards the fields below.
	closed    bool // either side has closed the channel; frames are ignored until channel.close-ok
	confirms  *confirms
	answering bool   // the channel is in output.answers
	lastTag   uint64 // the last delivery tag
	unacked   unacked
	overdue   overdueTimer
	unwritten int                  // no-ack deliveries that are being written
	delivered int                  // unacknowledged deliveries of consumers, not counting basic.get
	limit     int                  // the global prefetch of basic.qos, which limits ch.delivered; 0 for none
	consumers map[string]*consumer // the consumers that are not cancelled, by consumer tag
	// open holds the running consumers, and also the cancelled consumers and gets that still have unacknowledged
	// deliveries.
	open map[*consumer]struct{}
}

// handle processes a frame, or queues it while its channel is busy. An error closes the connection.
func (c *conn) handle(f wire.Frame) error {
	if f.Kind == wire.FrameHeartbeat || f.Channel == 0 {
		return c.handleConnection(f)
	}
	for {
		ch := c.recent
		if ch == nil || ch.id != f.Channel {
			if ch = c.channels[f.Channel]; ch == nil {
				return c.openChannel(f)
			}
			c.recent = ch
		}
		if ch.busy == nil {
			return ch.handle(f)
		}
		if ch.enqueue(f) {
			return nil
		}
		if err := ch.catchUp(); err != nil {
			return err
		}
	}
}

// handle processes a frame of a channel that is not busy.
func (ch *channel) handle(f wire.Frame) error {
	// Reading ch.closed needs no lock here, because only the reader goroutine and the asynchronous method set it.
	if ch.closed {
		return ch.handleClosed(f)
	}
	if f.Kind != wire.FrameMethod {
		return ch.handleContent(f)
	}
	id, arguments, err := wire.ReadMethodID(f.Payload)
	if err != nil {
		return err
	}
	if ch.content.state != noContent {
		return &methodError{id, unexpectedFrame("expected the content of a message, got %v", id)}
	}
	return ch.fail(id, ch.handleMethod(id, arguments, f.Payload))
}

// handleConnection processes a heartbeat or a frame on channel 0.
func (c *conn) handleConnection(f wire.Frame) error {
	switch {
	case f.Kind == wire.FrameHeartbeat && f.Channel == 0:
		return nil
	case f.Kind != wire.FrameMethod:
		return unexpectedFrame("a frame of type %d may not come on channel %d", f.Kind, f.Channel)
	}
	m, err := wire.ReadMethod(f.Payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.ConnectionClose:
		return amqpconn.ErrClosedByClient
	case *wire.ConnectionUpdateSecret:
		return c.updateSecret(m)
	}
	id := methodOf(f)
	return &methodError{id, &wire.Error{Code: wire.CommandInvalid, Text: id.String() + " may not come on channel 0 of an open connection"}}
}

// methodOf returns the method in a frame, or 0.
func methodOf(f wire.Frame) wire.MethodID {
	if f.Kind != wire.FrameMethod {
		return 0
	}
	id, _, _ := wire.ReadMethodID(f.Payload)
	return id
}

func (c *conn) openChannel(f wire.Frame) error {
	id := methodOf(f)
	switch {
	case id == idChannelCloseOk:
		return nil // both sides have closed the channel at the same time
	case id != idChannelOpen:
		return &methodError{id, &wire.Error{Code: wire.ChannelError, Text: "expected 'channel.open'"}}
	case f.Channel > c.ChannelMax:
		return &methodError{id, notAllowed("channel %d is above the negotiated channel_max (%d)", f.Channel, c.ChannelMax)}
	}
	ch := &channel{c: c, id: f.Channel, consumers: map[string]*consumer{}, open: map[*consumer]struct{}{}}
	ch.confirms = newConfirms(ch, false)
	if err := c.AddChannel(func() { c.channels[ch.id] = ch }); err != nil {
		return &methodError{id, err}
	}
	if err := c.Session.AdmitState(); err != nil {
		return ch.fail(id, err)
	}
	c.send(f.Channel, &wire.ChannelOpenOk{})
	return nil
}

// handleClosed ignores all frames of a channel that the broker has closed, until the client confirms the close.
func (ch *channel) handleClosed(f wire.Frame) error {
	id := methodOf(f)
	if id != idChannelCloseOk && id != idChannelClose {
		return nil
	}
	ch.forget()
	if id == idChannelClose { // both sides closed the channel at the same time
		ch.c.send(ch.id, &wire.ChannelCloseOk{})
	}
	return nil
}

// forget frees the channel number.
func (ch *channel) forget() {
	ch.c.Mu.Lock()
	delete(ch.c.channels, ch.id)
	ch.c.Mu.Unlock()
	ch.c.recent = nil
}

// fail reports the error of a method to the client. It closes the channel, or returns an error that closes the
// connection.
func (ch *channel) fail(id wire.MethodID, err error) error {
	if err == nil || ch.c.Ctx.Err() != nil {
		return nil //nolint:nilerr // the client is gone
	}
	code, text := replyOf(err)
	if !wire.ClosesChannel(code) {
		return &methodError{id, err}
	}
	ch.c.Metrics.Errors.WithLabelValues(wire.ReplyName(code)).Inc()
	ch.c.Log.Info("closing an AMQP channel", "channel", ch.id, "code", code, "method", id, "reason", err)
	ch.c.flushConsumers(ch.close())
	ch.c.send(ch.id, &wire.ChannelClose{ReplyCode: code, ReplyText: text, ClassID: id.Class(), MethodID: id.Method()})
	return nil
}

// close stops deliveries and requeues the channel's unacknowledged messages. It returns the consumers that need a
// flush.
func (ch *channel) close() []*consumer {
	ch.dropPartialInput()
	ch.c.Mu.Lock()
	ch.closed = true
	for ch.unwritten > 0 && !ch.c.Ended { // no-ack deliveries that are being written must not be requeued
		ch.c.AwaitClient()
	}
	ch.confirms.on = false
	ch.overdue.stop()
	open := ch.open
	ch.open, ch.consumers, ch.unacked = nil, nil, unacked{}
	ch.c.Mu.Unlock()
	returned := ch.returned
	if ch.lastGet != nil {
		returned = append(returned, ch.lastGet)
	}
	ch.returned, ch.lastGet = nil, nil
	for k := range open {
		k.close()
		returned = append(returned, k)
	}
	return returned
}

// flushConsumers waits for up to FlushTime until the consumers' acknowledgements and requeues are committed. Once a
// client gets the reply to its next method, other consumers can therefore receive the messages that it has requeued.
func (c *conn) flushConsumers(returned []*consumer) {
	if len(returned) == 0 {
		return
	}
	ctx, cancel := c.FlushContext()
	defer cancel()
	for _, k := range returned {
		if k.queue.Flush(ctx) != nil {
			return
		}
	}
}

// flushReturned flushes the consumers in ch.returned.
func (ch *channel) flushReturned() {
	ch.c.flushConsumers(ch.returned)
	ch.returned = ch.returned[:0]
}

// runAsync runs a method that may wait for other brokers on its own goroutine. The reader continues with other channels
// meanwhile.
func (ch *channel) runAsync(id wire.MethodID, run func() error) {
	done := make(chan struct{})
	ch.busy = done
	ch.c.Go(func() {
		defer func() {
			ch.c.Mu.Lock()
			defer ch.c.Mu.Unlock()
			// After close(done), the reader goroutine may change ch.pending, so read it first.
			resume := ch.pending.Len() > 0
			close(done)
			if resume {
				_ = ch.c.Net.SetReadDeadline(time.Unix(1, 0)) // wakes the reader
			}
		}()
		defer ch.c.Recover(func(err error) { ch.c.Stop(&methodError{id, err}) })
		if err := ch.fail(id, run()); err != nil {
			ch.c.Stop(err)
		}
	})
}

// reply answers a method, unless the client has set no-wait.
func (ch *channel) reply(noWait bool, m any) {
	if !noWait {
		ch.c.send(ch.id, m)
	}
}

// handleMethod processes a method on an open channel.
func (ch *channel) handleMethod(id wire.MethodID, arguments, payload []byte) error {
	switch id { // the fast path, for the methods that come with every message
	case wire.IDPublish:
		return ch.beginPublish(arguments)
	case wire.IDAck:
		tag, multiple, _, err := wire.ReadAck(arguments)
		if err != nil {
			return err
		}
		return ch.settle(tag, multiple, queue.Acked)
	case wire.IDNack, idReject:
		tag, multiple, requeue, err := wire.ReadAck(arguments)
		if err != nil {
			return err
		}
		returned := queue.Nacked
		if id == idReject {
			multiple, requeue, returned = false, multiple, queue.Modified
		}
		if !requeue {
			returned = queue.Rejected
		}
		return ch.settle(tag, multiple, returned)
	}
	m, err := wire.ReadMethod(payload)
	if err != nil {
		return err
	}
	ch.flushReturned()
	switch m := m.(type) {
	case *wire.ChannelClose:
		ch.c.flushConsumers(ch.close())
		ch.forget()
		ch.c.send(ch.id, &wire.ChannelCloseOk{})
	case *wire.ChannelOpen:
		return &wire.Error{Code: wire.ChannelError, Text: "second 'channel.open' seen"}
	case *wire.ChannelFlow:
		if !m.Active {
			return notImplemented("active=false")
		}
		ch.c.send(ch.id, &wire.ChannelFlowOk{Active: true})
	case *wire.ExchangeDeclare, *wire.ExchangeDelete, *wire.ExchangeBind, *wire.ExchangeUnbind,
		*wire.QueueDeclare, *wire.QueueDelete, *wire.QueueBind, *wire.QueueUnbind, *wire.QueuePurge:
		return ch.topology(id, m)
	case *wire.BasicQos:
		return ch.qos(m)
	case *wire.BasicConsume:
		return ch.consume(id, m)
	case *wire.BasicCancel:
		ch.cancel(id, m)
	case *wire.BasicGet:
		return ch.get(id, m, payload)
	case *wire.BasicRecover:
		return ch.recover(m.Requeue, &wire.BasicRecoverOk{})
	case *wire.BasicRecoverAsync:
		return ch.recover(m.Requeue, nil)
	case *wire.ConfirmSelect:
		return ch.selectConfirms(m)
	case *wire.TxSelect:
		return ch.selectTx()
	case *wire.TxCommit:
		return ch.commit(id)
	case *wire.TxRollback:
		return ch.rollback()
	default:
		return &wire.Error{Code: wire.CommandInvalid, Text: id.String() + " may not come on an open channel"}
	}
	return nil
}
