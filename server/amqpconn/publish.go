package amqpconn

import (
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// MessageCost is the memory that a buffered message needs in addition to its contents.
const MessageCost = 128

// MaxUnread bounds the confirms that wait for a client to read them.
const MaxUnread = 1 << 18

// Publish passes a message to the gateway, which may make it wait. The broker reads nothing from the client meanwhile.
func (c *Conn) Publish(w *gateway.Writer, m *message.Message, to queue.Confirmer, tag uint64) (routed bool, err error) {
	routed, err = w.Publish(c.WaitCtx, c.VHost, m, to, tag)
	if routed {
		c.Metrics.Published.Inc()
	}
	return routed, c.Explain(err)
}

// AwaitTurn leaves the body of a large message in the socket until there is room for it.
func (c *Conn) AwaitTurn(w *gateway.Writer, m *message.Message, size int) error {
	return c.Explain(w.AwaitRoom(c.WaitCtx, c.VHost, m, size))
}

// awaitConfirmsRead waits while the client leaves too many confirms unread.
func (c *Conn) awaitConfirmsRead() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for c.Unread > MaxUnread && !c.Gone() && !c.stopping() {
		c.AwaitClient()
	}
}
