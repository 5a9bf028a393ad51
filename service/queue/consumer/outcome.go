package consumer

import (
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// Outcome is what happened to a delivery, as a front end has observed it. The queue decides whether that is a failure,
// which counts toward x-retries and the delivery limit; see queueConsumer.settle. The zero value requeues the message,
// so an outcome that was never set loses nothing.
type Outcome uint8

const (
	// Released means that the delivery has ended for a reason that is unrelated to the message: the client has not seen
	// it or has stopped consuming in an orderly way, or the broker has taken it back.
	Released Outcome = iota
	// Acked means that the client has processed the message.
	Acked
	// Modified means that the client has reported a failure.
	Modified
	// Rejected means that the client has declared the message unusable.
	Rejected
	// Nacked means that the client has returned the message without saying that it has failed.
	Nacked
	// Interrupted means that a client that takes deliveries in order has not got past the first one: the client cannot
	// receive that message, or has disconnected. The front end reports these deliveries in one call, oldest first.
	Interrupted
	// Abandoned means that the client's session or its locks have ended while it had the messages. The front end
	// reports these deliveries in one call, oldest first.
	Abandoned
)

// settle applies the rule for failed deliveries, which is the same for all protocols. Of the ledger's outcomes, only
// Modified counts as a failure.
func (c *queueConsumer) settle(o Outcome, a ledger.Annotations, numbers []uint64) {
	switch {
	case o == Acked:
		c.store(ledger.Acked, a, numbers)

	case o == Rejected:
		c.store(ledger.Rejected, a, numbers)

	case o == Modified, o == Abandoned && len(numbers) > 0 && !c.keepsFailed():
		c.store(ledger.Modified, a, numbers)

	case o == Nacked && c.retries:
		// Libraries return a message in this way when its handler fails, but also when they shut down. A queue with
		// x-retries can count both, because it always has a dead-letter destination. Other queues might drop messages.
		c.store(ledger.Modified, a, numbers)

	case (o == Interrupted || o == Abandoned) && len(numbers) > 0:
		// The first message may have the same effect on every consumer. The others have only waited behind it.
		c.store(ledger.Modified, a, numbers[:1])
		c.store(ledger.Released, a, numbers[1:])

	default:
		c.store(ledger.Released, a, numbers)
	}

	c.released(len(numbers))
}

// keepsFailed reports whether the queue has the setting ledger.KeepFailed.
func (c *queueConsumer) keepsFailed() bool {
	x := c.parts()[0].session
	limits := options.ForQueue(x.s.Node.Image(), x.key.Topic)
	return limits != nil && limits.Ledger[ledger.KeepFailed] != 0
}
