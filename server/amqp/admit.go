package amqp

import "net"

// This file slows publishers down. While it waits, the broker reads nothing from the client.

const (
	// maxUnconfirmed bounds the bytes of a connection's messages that the queues have not confirmed yet. With many
	// connections the limit is lower, but at least leastUnconfirmed.
	maxUnconfirmed   = 16 << 20
	leastUnconfirmed = 16 << 10
	// maxUnread bounds the confirms that wait for a client to read them.
	maxUnread = 1 << 18
)

// unconfirmedLimit returns the limit of unconfirmed bytes for one connection. The connections get equal shares of half
// the pool, so that the publishers of an unavailable queue leave room for the others.
func (s *Server) unconfirmedLimit() int {
	return int(max(leastUnconfirmed, min(maxUnconfirmed, s.memory.Publishes.Limit()/2/max(1, s.open.Load()))))
}

func (c *conn) windowFullLocked() bool {
	return c.unconfirmed > c.s.unconfirmedLimit() || c.unread > maxUnread
}

// awaitTurn leaves the body of a large message in the socket until there is room for it. It keeps no reservation,
// because the client decides how long the body takes.
func (ch *channel) awaitTurn(size int) error {
	err := ch.admit(size)
	if err == nil {
		ch.c.s.memory.Publishes.Release(int64(size))
	}
	return err
}

// admit waits until the connection and the broker have room for a message. Unless it fails, the caller must release
// size bytes from the pool Publishes.
func (ch *channel) admit(size int) error {
	c := ch.c
	idle, err := ch.awaitWindow()
	switch {
	case err != nil || c.nc.TryAdmit(size, idle):
		return err
	case ch.tx != nil: // tx.commit does not block the reader, so the account is not paused
		return c.interrupted(c.s.memory.Publishes.Acquire(c.waitCtx, int64(size)))
	}
	c.awaitsMemory.Store(true)
	defer c.awaitsMemory.Store(false)
	return c.interrupted(c.nc.Admit(c.waitCtx, size))
}

// awaitWindow waits while the connection has too many unconfirmed bytes or unread confirms. It reports whether all
// earlier messages are confirmed.
func (ch *channel) awaitWindow() (idle bool, err error) {
	c := ch.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.published {
		c.published = true
		c.notifyBlocked(c.s.blocked.Load())
	}
	for c.windowFullLocked() {
		if c.gone() || c.stopping() {
			return false, c.interrupted(net.ErrClosed)
		}
		// While the reader goroutine waits for the queues, it cannot finish reading other channels' messages. That is
		// not the client's fault, so its memory account is paused. The account is not paused for unread confirms, which
		// are the client's fault, or during tx.commit, which does not block the reader.
		if ch.tx == nil && c.unread <= maxUnread {
			c.nc.Memory.Pause(true)
			c.changed.Wait()
			c.nc.Memory.Pause(false)
		} else {
			c.changed.Wait()
		}
	}
	return c.unconfirmed == 0, nil
}
