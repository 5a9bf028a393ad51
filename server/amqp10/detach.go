package amqp10

import (
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
)

// This file ends a sender's link without leaving a message unanswered. rhea keeps such a message forever, which later
// stops its whole session. The outcome cannot follow the detach frame, because go-amqp then ends its session. The frame
// therefore waits for all outcomes, and for a moment at which no message is likely to be on its way.

const (
	// quietTime is how long a sender with credit must have been silent before the broker detaches its link. A sender
	// with just this interval would cross the detach, so it is not a round number.
	quietTime = 700 * time.Millisecond

	// detachWait bounds how long a client's own detach waits for outcomes. It outlasts the election of a leader.
	detachWait = 5 * time.Second
)

// close implements role.
func (in *incoming) close(queue.Outcome) {
	c := in.c
	in.dropParts()

	// If the broker closes the link, no client waits for the detach frame.
	c.locked(func() {
		for !in.answeredLocked() && !in.abandonedLocked() {
			c.Changed.Wait()
		}
	})
	in.awaitSilence()

	// Otherwise, the queue may be unavailable for longer than the client would wait.
	c.AwaitChange(amqpconn.FlushTime, in.answeredLocked)
	c.AwaitChange(detachWait-amqpconn.FlushTime, func() bool { return in.answeredLocked() || in.s.ending })
}

// answeredLocked reports whether every complete message has its outcome.
func (in *incoming) answeredLocked() bool {
	return in.pending == 0 || (in.pending == 1 && in.receiving)
}

// abandonedLocked reports whether the client has detached the link, or its session is ending.
func (in *incoming) abandonedLocked() bool { return in.detachReceived || in.s.ending || in.c.Gone() }

// awaitSilence returns when no message has arrived for quietTime, or when none is expected.
func (in *incoming) awaitSilence() {
	for arrived := true; arrived; {
		var seen int
		in.c.locked(func() { seen = in.refused })

		in.c.AwaitChange(quietTime, func() bool {
			over := in.credit == 0 || in.current.Settled || in.silent || in.abandonedLocked()
			arrived = !over && in.refused != seen
			return over || arrived
		})
	}
}

// refuseLateLocked handles a transfer frame on a closing link. It rejects the message at its first frame.
func (in *incoming) refuseLateLocked(t *wire.Transfer) {
	// The message that was arriving when the link began to close will not be stored either.
	if in.receiving {
		in.receiving = false
		in.finishLocked([]uint64{in.currentTag()}, in.rejection(in.reason))
	}
	if !t.HasID || (in.current.HasID && t.ID == in.current.ID) {
		return
	}

	in.current = wire.Transfer{ID: t.ID, HasID: true, Settled: t.Settled}
	in.sizeTag = 0
	in.credit -= min(in.credit, 1)
	in.pending++
	in.refused++
	in.finishLocked([]uint64{in.currentTag()}, in.rejection(in.reason))
}

// detachSenders closes the connection's links that have sent to a queue which the client itself has just deleted.
// RabbitMQ's clients expect their next message to fail. Links that still await outcomes are left to that message.
func (c *conn) detachSenders(name string) {
	var closing []*link
	c.locked(func() {
		for _, s := range c.sessions {
			for _, l := range s.links {
				if in, ok := l.role.(*incoming); ok && l.activeLocked() && in.idleSenderLocked(name) {
					in.silent = true
					l.closeLocked(in.errDeleted())
					closing = append(closing, l)
				}
			}
		}
	})

	for _, l := range closing {
		<-l.done
	}
}

// idleSenderLocked reports whether the link has sent messages to the named queue, and all have their outcomes.
func (in *incoming) idleSenderLocked(name string) bool {
	return !in.anonymous && !in.management && in.to == destination{key: name} && in.sizes > 0 && in.pending == 0
}
