package queue

import (
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// Confirmer hears what became of the messages that it published. Calls must not block. They may come on any goroutine, also before Publish
// has returned.
type Confirmer interface {
	// Confirmed tells the outcome of messages, each once, by the tags that Publish was given. err is nil when every target has the message
	// on a majority of its replicas; otherwise the publisher gets a nack. tags may be used until Confirmed returns.
	Confirmed(tags []uint64, err error)
}

// Delivery is one message for a consumer.
type Delivery struct {
	Number  uint64 // names the delivery in Consumer.Settle
	Count   uint32 // 1 is the first delivery of this message; redelivered is set above that
	Failed  uint32 // deliveries that count for the queue's delivery limit: the header x-delivery-count
	Message message.Message
}

// Outcome is what a consumer says of a delivery. The zero value requeues the message, so an outcome that was never set loses nothing.
type Outcome uint8

const (
	Returned Outcome = iota // ready again, at its old place; not counted as failed (recover, a consumer that took too long)
	Done                    // acknowledged: never delivered again
	Failed                  // the same, and counts for the delivery limit (reject with requeue, connection lost)
	Rejected                // to the dead letters, or dropped (reject and nack without requeue)
	Nacked                  // nack with requeue: Failed in a queue with x-retries, otherwise Returned
)

// Error is a refused request. Its kind says why.
type Error = refusal.Error
