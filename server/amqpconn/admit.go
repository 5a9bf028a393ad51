package amqpconn

import (
	"net"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// This file slows publishers down. While it waits, the broker reads nothing from the client.

const (
	// MessageCost is the memory that a message needs in addition to its contents.
	MessageCost = 128

	// maxUnconfirmed bounds the bytes of a connection's messages that the queues have not confirmed yet. With many
	// connections the limit is lower, but at least leastUnconfirmed.
	maxUnconfirmed   = 16 << 20
	leastUnconfirmed = 16 << 10
	// MaxUnread bounds the confirms that wait for a client to read them.
	MaxUnread = 1 << 18
)

// UnconfirmedLimit returns the limit of unconfirmed bytes for one connection. The connections get equal shares of half
// the pool, so that the publishers of an unavailable queue leave room for the others.
func (c *Conn) UnconfirmedLimit() int {
	s := c.s
	return int(max(leastUnconfirmed, min(maxUnconfirmed, s.memory.Publishes.Limit()/2/max(1, s.open.Load()))))
}

func (c *Conn) windowFullLocked() bool {
	return c.Unconfirmed > c.UnconfirmedLimit() || c.Unread > MaxUnread
}

// AwaitTurn leaves the body of a large message in the socket until there is room for it. It keeps no reservation,
// because the client decides how long the body takes.
func (c *Conn) AwaitTurn(size int) error {
	err := c.admit(size, true)
	if err == nil {
		c.Budget.Publishes.Release(int64(size))
	}
	return err
}

// Publish passes a message to the queue engine. It waits while the connection or the broker has too many. The argument
// `reader` says whether the caller is the reader goroutine.
//
// Unless the wait fails, Publish adds the message's size to Unconfirmed, and calls track with the lock to get a tag. The
// front end subtracts the size when the message is confirmed, unroutable or refused.
func (c *Conn) Publish(
	m *message.Message, reader bool, to queue.Confirmer, track func(size int) (tag uint64),
) (routed bool, err error) {
	size, pool := m.Size()+MessageCost, &c.Budget.Publishes
	c.Mu.Lock()
	// A small message that need not wait needs no reservation.
	if size > memory.Small || !c.published || c.windowFullLocked() || pool.Full() {
		c.Mu.Unlock()
		if err := c.admit(size, reader); err != nil {
			return false, err
		}
		defer pool.Release(int64(size))
		c.Mu.Lock()
	}
	c.Unconfirmed += size
	tag := track(size)
	c.Mu.Unlock()
	if routed, err = c.Queues.Publish(c.VHost, m, to, tag); routed && err == nil {
		c.Metrics.Published.Inc()
	}
	return routed, err
}

// admit waits until the connection and the broker have room for a message. Unless it fails, the caller must release
// size bytes from the pool Publishes.
func (c *Conn) admit(size int, reader bool) error {
	idle, err := c.awaitWindow(reader)
	switch {
	case err != nil || c.Net.TryAdmit(size, idle):
		return err
	case !reader: // tx.commit does not block the reader, so the account is not paused
		return c.interrupted(c.Budget.Publishes.Acquire(c.WaitCtx, int64(size)))
	}
	c.awaitsMemory.Store(true)
	defer c.awaitsMemory.Store(false)
	return c.interrupted(c.Net.Admit(c.WaitCtx, size))
}

// awaitWindow waits while the connection has too many unconfirmed bytes or unread confirms. It reports whether all
// earlier messages are confirmed.
func (c *Conn) awaitWindow(reader bool) (idle bool, err error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if !c.published {
		c.published = true
		c.notifyBlocked(c.s.blocked.Load())
	}
	for c.windowFullLocked() {
		if c.Gone() || c.stopping() {
			return false, c.interrupted(net.ErrClosed)
		}
		// While the reader goroutine waits for the queues, it cannot finish reading other channels' messages. That is
		// not the client's fault, so its memory account is paused. The account is not paused for unread confirms, which
		// are the client's fault, or during tx.commit, which does not block the reader.
		if reader && c.Unread <= MaxUnread {
			c.Net.Memory.Pause(true)
			c.Changed.Wait()
			c.Net.Memory.Pause(false)
		} else {
			c.Changed.Wait()
		}
	}
	return c.Unconfirmed == 0, nil
}

// watchBlocked tells publishers when the broker stops and resumes storing messages.
func (s *Server) watchBlocked() {
	for {
		changed := s.q.BlockedChanged()
		var now *string
		if reason, blocked := s.q.Blocked(); blocked {
			now = &reason
		}
		s.blocked.Store(now) // clients that start to publish after the call below read this value
		s.eachOpen(func(c *Conn) { c.notifyBlocked(now) })
		select {
		case <-changed:
		case <-s.ctx.Done():
			return
		}
	}
}

// notifyBlocked passes a change to the front end, if the client has published. The caller holds Mu.
func (c *Conn) notifyBlocked(reason *string) {
	if c.published && c.blocked != (reason != nil) {
		c.blocked = reason != nil
		c.front.Blocked(reason)
	}
}
