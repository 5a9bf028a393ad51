package rpc

import (
	"encoding/binary"
	"time"

	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

const (
	// PollTime is how long a leader holds a poll that has nothing to return.
	PollTime = time.Second
	// FreshFor is how long after sending a poll a gateway may deliver messages on the strength of its answer (rule Q3).
	FreshFor = 3 * time.Second
	// WindowBytes is the most that a leader sends for one consumer before it waits for credit from the gateway.
	WindowBytes = 1 << 20
	// SessionBits is the number of low bits that count the sessions of a process. The high bits are its incarnation.
	SessionBits = 20
)

// A gateway always has one question under way to each broker: what is new for my consumers? The broker answers when something is, or after
// a second. A new watch begins with question 1. It ends when an answer is lost, and the next one tells everything again.
//
//	question: run (8), watch (8), number of the question (varint), window (varint): the bytes that may wait for a consumer. Older versions
//	          do not send it: it is windowBytes
//	answer:   items
//	lead:     1, topic (16), partition (4), epoch (varint), session (varint), open (1). The sender leads this queue, in which the
//	          gateway has a session. What follows is about it
//	gone:     2, topic (16), partition (4), epoch (varint). The sender leads it no more
//	message:  3, consumer, number, count, failures (varints), exchange, routing key, properties, body (each with a varint length)
//	again:    4, run (8). The watch is not known: begin a new one. The run is the latest of this gateway that the broker has heard of
//	nothing:  5, consumer, number (varints). There is no message for this delivery: it has expired, for example
//	full:     6, consumer (varint). The consumer holds more, for which the window has no room: the gateway has to say when to go on. If the
//	          window is windowBytes, the gateway knows it by itself
const (
	ItemLeader     = 1
	ItemNotLeader  = 2
	ItemMessage    = 3
	ItemRestart    = 4
	ItemSkipped    = 5
	ItemWindowFull = 6
)

func IncarnationOf(session uint64) uint64 { return session >> SessionBits }

// Delivery is one message for a consumer.
type Delivery struct {
	Number  uint64 // names the delivery in Consumer.Settle
	Count   uint32 // 1 is the first delivery of this message; redelivered is set above that
	Failed  uint32 // deliveries that count for the queue's delivery limit: the header x-delivery-count
	Message message.Message
}

func AppendDelivery(b []byte, consumer uint64, a *ledger.Delivery, m *message.Message) []byte {
	b = binary.AppendUvarint(append(b, ItemMessage), consumer)
	b = binary.AppendUvarint(b, a.Number)
	b = binary.AppendUvarint(b, uint64(a.Count))
	b = binary.AppendUvarint(b, uint64(a.Failures))
	b = binary.AppendUvarint(b, uint64(len(m.Exchange)))
	b = append(b, m.Exchange...)
	b = binary.AppendUvarint(b, uint64(len(m.RoutingKey)))
	b = append(b, m.RoutingKey...)
	b = binary.AppendUvarint(b, uint64(len(m.Properties)))
	b = append(b, m.Properties...)
	b = binary.AppendUvarint(b, uint64(len(m.Body)))
	return append(b, m.Body...)
}

// ReadDelivery reads what appendDelivery wrote. The message aliases it.
func ReadDelivery(r *fields.Reader, name func([]byte) string) (consumer uint64, d Delivery) {
	consumer = r.Uvarint()
	d = Delivery{Number: r.Uvarint(), Count: uint32(r.Uvarint()), Failed: uint32(r.Uvarint())}
	bytes := func() []byte { return r.Bytes(r.Count(r.Uvarint(), 1)) }
	d.Message = message.Message{Exchange: name(bytes()), RoutingKey: name(bytes()), Properties: bytes(), Body: bytes()}
	return consumer, d
}

// A gateway reads a stream from the leader of each partition. Reading changes nothing, so the leader keeps nothing about it that it
// could not read again.
//
//	question: topic (16), partition (4), where (1), offset or time (varint ±), then nothing or a table with the arguments that filter
//	answer:   the next offset (varint), messages as in the answer to a deliver call, their number being the offset
const (
	FromOffset = 0 // from this offset, or the first one that is left
	FromFirst  = 1
	FromLast   = 2 // from the last batch
	FromNext   = 3 // what comes from now on. The answer comes at once, and has no messages
	FromTime   = 4 // from the first record with this timestamp in ms, or a later one
	OnlyLength = 5 // the answer is the number of offsets that the log retains, and has no messages. It needs meta.TrustLevel
)
