package amqpconn

import (
	"context"
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/server/listener"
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
	c.notePublisher()
	routed, err = w.Publish(c.WaitCtx, c.VHost, m, to, tag)
	if routed {
		c.Metrics.Published.Inc()
	}
	return routed, c.Explain(err)
}

// AwaitTurn leaves the body of a large message in the socket until there is room for it.
func (c *Conn) AwaitTurn(w *gateway.Writer, size int) error {
	c.notePublisher()
	return c.Explain(w.AwaitRoom(c.WaitCtx, size))
}

// notePublisher makes the client one that learns when publishers are blocked.
func (c *Conn) notePublisher() {
	if c.published.Load() {
		return
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.published.Store(true)
	c.notifyBlocked(c.s.blocked.Load())
}

// awaitConfirmsRead waits while the client leaves too many confirms unread.
func (c *Conn) awaitConfirmsRead() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for c.Unread > MaxUnread && !c.Gone() && !c.stopping() {
		c.Changed.Wait()
	}
}

// readerAccount is the gateway.Input of a connection. It tells the heartbeat timer why the broker does not read.
type readerAccount struct {
	*listener.Account
	waits *atomic.Bool
}

func (a readerAccount) Acquire(ctx context.Context, pool *memory.Pool, bytes int64) error {
	a.waits.Store(true)
	defer a.waits.Store(false)
	return a.Account.Acquire(ctx, pool, bytes)
}
