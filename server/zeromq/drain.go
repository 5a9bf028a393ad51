package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// This file ends connections. A PUSH or PUB socket never sends a message again, so the broker first stores what such a
// peer has sent, and counts what it cannot store.

const (
	// drainTime is how long a connection may take to end in an orderly way.
	drainTime = 2 * time.Second
	// longestDrain applies instead while a sender's messages are still arriving or being stored.
	longestDrain = 10 * time.Second
)

var errDrainOver = errors.New("its time for closing is over")

// drain makes the writer finish the open exchanges, and then close only the broker's side of the connection. The peer
// disconnects in turn, and the reader still gets the messages that were in transit, whatever the quota says.
func (c *conn) drain() {
	if c.draining.Swap(true) {
		return
	}

	if c.isSender() {
		c.e.drainingSenders.Add(1)
		context.AfterFunc(c.ctx, func() { c.e.drainingSenders.Add(-1) })
	}
	close(c.drainBegun)
	c.endSoon()
	c.wake()
}

// drainIfOutdated drains the connection if an option of its endpoint has changed that concerns this peer.
func (c *conn) drainIfOutdated() {
	if !c.ready.Load() {
		return
	}

	current := c.e.options.Load()
	otherAnswers := c.socketType.requests && current.confirm != c.options.confirm
	otherUser := !c.loggedIn && current.user != c.options.user
	pullRefused := c.socketName == "PULL" && current.noPull
	if otherAnswers || otherUser || pullRefused {
		c.drain()
	}
}

// isSender reports whether the peer is a PUSH or PUB socket that has completed its handshake.
func (c *conn) isSender() bool { return c.ready.Load() && c.socketType.unanswered }

// endSoon closes the connection after drainTime, or later if it is still storing messages.
func (c *conn) endSoon() {
	go func() {
		for began := time.Now(); time.Since(began) < longestDrain; {
			before := c.received.Load()
			if retry.Sleep(c.ctx, checkInterval) != nil {
				return
			}
			storing := c.isSender() && (c.received.Load() > before || !c.idle.Load() || c.session.Unstored() > 0)
			if !storing && time.Since(began) >= drainTime {
				break
			}
		}
		c.end(net.ErrClosed)
	}()
}

// awaitDrainedSenders keeps a sender that has reconnected from overtaking the messages on its old connection.
func (c *conn) awaitDrainedSenders() error {
	for c.socketType.unanswered && c.e.drainingSenders.Load() > 0 {
		if err := retry.Sleep(c.ctx, checkInterval/10); err != nil {
			return err
		}
	}
	return nil
}

// finishInput follows the end of the reader, whose error is the argument.
func (c *conn) finishInput(ended error) {
	// The number of messages that are still in the socket or at the peer is unknown.
	if c.isSender() && (!c.idle.Load() || c.reader.Pending()) {
		reason := cmp.Or(context.Cause(c.ctx), ended)
		if errors.Is(reason, net.ErrClosed) {
			reason = errDrainOver
		}
		_ = c.drop(fmt.Errorf("a connection ended with unread messages, which count as one: %w", reason))
	}
	c.idle.Store(true)

	// A stopping broker waits only for its connections, so they last until their messages are stored.
	switch {
	case c.draining.Load():
		_ = c.session.AwaitStored(c.ctx)
	case c.isSender() && isDisconnect(ended):
		c.endSoon()
		_ = c.session.AwaitStored(c.ctx)
	}
}
