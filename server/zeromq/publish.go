package zeromq

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

const (
	// messageCost is the memory that an unconfirmed message needs in addition to its contents.
	messageCost = 128
	// sizeBytes is about what a frame adds to sizesHeader.
	sizeBytes = 4
	// The bounds of a connection's unconfirmed bytes, at which the broker stops reading from it.
	minWindow, maxWindow = 16 << 10, 4 << 20
)

// publishWindow gives the connections equal shares of half the pool, so that the senders of an unavailable queue leave
// room for the others.
func (s *Server) publishWindow() int64 {
	share := s.Queues.Memory.Publishes.Limit() / 2 / int64(max(1, s.Listener.Connections()))
	return min(max(share, minWindow), maxWindow)
}

// unconfirmed counts the bytes of a connection's messages that await their outcomes, and of its unwritten answers.
type unconfirmed struct {
	bytes  atomic.Int64
	shrunk chan struct{}
}

func (u *unconfirmed) release(bytes int64) {
	u.bytes.Add(-bytes)
	signal(u.shrunk)
}

// await waits while the count is above the limit. Only the reader goroutine may call it.
func (u *unconfirmed) await(ctx context.Context, limit int64) error {
	for u.bytes.Load() > limit {
		select {
		case <-u.shrunk:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// store publishes a message to the destination, and reports the outcome to the confirmer, which must pass it on to
// c.Confirmed. An error ends the connection, so that a sender keeps the messages that would be refused too.
func (c *conn) store(body zmtp.Message, properties []byte, to queue.Confirmer) error {
	m := &c.outgoing
	m.RoutingKey = c.e.queue.Name
	key := encode(m, body, properties, !c.destination.HasLedger())
	if err := c.mayPublish(&c.publisher, m); err != nil {
		return err
	}
	size := len(body.Data) + sizeBytes*len(body.Sizes) + len(m.Properties)
	return c.publish(size, to, func(tag uint64) error { return c.s.Queues.PublishTo(c.destination, key, m, to, tag) })
}

// publish calls enqueue when the broker has room for a message. The tag is the size that counts as unconfirmed.
func (c *conn) publish(size int, to queue.Confirmer, enqueue func(tag uint64) error) error {
	size += messageCost
	if pool := &c.s.Queues.Memory.Publishes; size > memory.Small || pool.Full() {
		if !c.link.TryAdmit(size, c.unconfirmed.bytes.Load() == 0) {
			if err := c.link.Admit(c.ctx, size); err != nil {
				return err
			}
		}
		defer pool.Release(int64(size))
	}
	c.unconfirmed.bytes.Add(int64(size))
	refused := enqueue(uint64(size))
	for isTransient(refused) && retry.Sleep(c.ctx, checkInterval) == nil {
		if t, err := c.e.topic(); err == nil { // An operator may have turned the validation off.
			c.destination = t
		}
		refused = enqueue(uint64(size))
	}
	if refused != nil {
		to.Confirmed([]uint64{uint64(size)}, refused)
	}
	return nil
}

// isTransient reports whether a message was refused only because the schema registry is unavailable.
func isTransient(err error) bool {
	e, ok := errors.AsType[*refusal.Error](err)
	return ok && e.Kind == refusal.Unavailable
}

// Confirmed implements queue.Confirmer.
func (c *conn) Confirmed(sizes []uint64, err error) {
	if err != nil {
		c.e.noteDropped(len(sizes), c.peer, err)
	} else {
		c.s.metrics.stored.Add(float64(len(sizes)))
	}
	var sum uint64
	for _, size := range sizes {
		sum += size
	}
	c.unconfirmed.release(int64(sum))
}

// drop records a refused message. The connection continues, because closing it would lose the messages in transit.
func (c *conn) drop(reason error) error {
	c.e.noteDropped(1, c.peer, reason)
	return nil
}

// sender is the role for PUSH and PUB sockets.
type sender struct {
	passive
	c *conn
}

func openSender(c *conn, t *meta.Topic) (role, error) { return sender{c: c}, refusal.IfReadOnly(t) }

func (s sender) message(m zmtp.Message, tooLarge error) error {
	if tooLarge != nil {
		return s.c.drop(tooLarge)
	}
	if err := refusal.IfReadOnly(s.c.destination); err != nil {
		return err
	}
	return s.c.store(m, nil, s.c)
}
