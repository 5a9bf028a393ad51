package zeromq

import (
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// store publishes a message to the destination, and reports the outcome to the confirmer, which must pass it on to
// c.Confirmed. An error ends the connection, so that a sender keeps the messages that would be refused too.
func (c *conn) store(body zmtp.Message, properties []byte, to queue.Confirmer) error {
	m := &c.outgoing
	m.RoutingKey = c.e.queue.Name
	key := encode(m, body, properties, !c.destination.HasLedger())

	refused := c.publish(func() error { return c.writer.PublishTo(c.ctx, c.destination, key, m, to, 0) })
	if refused == nil {
		return nil
	}

	reaction := reactions[refusal.KindOf(refused)]
	if c.ctx.Err() != nil || reaction == disconnect || (reaction == disconnectSender && c.socketType.unanswered) {
		return refused
	}
	to.Confirmed([]uint64{0}, refused)
	return nil
}

// reaction is how the broker expresses a refusal, for which ZeroMQ has no frame.
type reaction uint8

const (
	dropMessage      reaction = iota // count the message as dropped, and tell a peer that asks for confirms
	tryAgain                         // keep the message, and read no other meanwhile
	disconnect                       // end the connection
	disconnectSender                 // disconnect a PUSH or PUB socket, and drop the message of any other
)

var reactions = map[refusal.Kind]reaction{
	refusal.Isolated: tryAgain, refusal.Unavailable: tryAgain, refusal.Throttled: tryAgain,
	refusal.Denied: disconnect, refusal.Uncertain: disconnect,
	refusal.ReadOnly: disconnectSender, refusal.BrokersOnly: disconnectSender, refusal.Forbidden: disconnectSender,
	refusal.Invalid: dropMessage, refusal.TooLarge: dropMessage, refusal.Full: dropMessage, refusal.Locked: dropMessage,
	refusal.NotFound: dropMessage, refusal.NoVHost: dropMessage, refusal.Unsupported: dropMessage,
}

// publish repeats a write for as long as its refusal is transient, for example while the schema registry is down.
func (c *conn) publish(write func() error) error {
	refused := write()
	for refused != nil && c.isTransient(refused) && retry.Sleep(c.ctx, checkInterval) == nil {
		if t, err := c.e.topic(); err == nil { // An operator may have turned the validation off.
			c.destination = t
		}
		refused = write()
	}
	return refused
}

// isTransient reports whether a refused message is kept. At its team's storage limit, a sender that gets no answer
// would lose the message otherwise.
func (c *conn) isTransient(refused error) bool {
	return reactions[refusal.KindOf(refused)] == tryAgain || (c.socketType.unanswered && gateway.IsStorageFull(refused))
}

// Confirmed implements queue.Confirmer.
func (c *conn) Confirmed(tags []uint64, err error) {
	if err != nil {
		c.e.noteDropped(len(tags), c.peer, err)
	} else {
		c.s.metrics.stored.Add(float64(len(tags)))
	}
}

// drop records a refused message. The connection continues, because closing it would lose the messages in transit.
func (c *conn) drop(reason error) error {
	c.e.noteDropped(1, c.peer, reason)
	return nil
}
