package rpc

import (
	"encoding/binary"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
)

const (
	// PollTime is how long a leader waits before it answers a poll for which it has nothing to return.
	PollTime = time.Second
	// After a leader has answered a poll, the gateway may deliver messages until FreshFor after the poll was sent (rule
	// Q3).
	FreshFor = 3 * time.Second
	// WindowBytes is the maximum number of bytes that a leader sends for one consumer of a nearby gateway before it
	// waits for more credit. Older leaders also apply it to distant gateways, which may ask for MaxWindowBytes.
	WindowBytes    = 1 << 20
	MaxWindowBytes = 8 << 20
	// SessionBits is the number of low bits in a session number that count the sessions of a process. The high bits are
	// the process's incarnation (see host.Host.Incarnation).
	SessionBits = 20
)

// A gateway always has a Poll in flight to each broker, and up to MaxPolls while the answers are full. The broker
// answers them in order: as soon as it has deliveries for the gateway's consumers, or PollTime after their arrival.
// Consecutive polls form a feed, and are numbered from 1. If an answer is lost, the gateway opens a new feed, which
// repeats all unacknowledged deliveries.
//
//	answer:      a sequence of the items below
//	Leader:      1, topic (16), partition (4), epoch (varint), session (varint), open (1). The sender leads this
//	             partition, in which the gateway has a session. The following items belong to it.
//	NotLeader:   2, topic (16), partition (4), epoch (varint). The sender no longer leads the partition, or
//	             the partition sleeps.
//	Message:     3, consumer, number, count, failures (varints), exchange, routing key, properties, body (each
//	             with a varint length)
//	Restart:     4, incarnation (8). The feed is unknown, and the gateway must open a new one. The incarnation is
//	             the gateway's latest that the sender knows.
//	Skipped:     5, consumer, number (varints). The delivery has no message, for example because it expired.
//	WindowFull:  6, consumer (varint). The leader has more for the consumer and waits for credit. A gateway
//	             that has used up a window of at least WindowBytes grants credit without this item.
//	Sections:    7, Message.Sections (with a varint length). It belongs to the Message before it.
//	Offset:      8, the offset (varint) of the Message before it. It follows Sections, and needs meta.GrowthLevel.
const (
	ItemLeader     = 1
	ItemNotLeader  = 2
	ItemMessage    = 3
	ItemRestart    = 4
	ItemSkipped    = 5
	ItemWindowFull = 6
	itemSections   = 7
	itemOffset     = 8
)

func IncarnationOf(session uint64) uint64 { return session >> SessionBits }

// Delivery is one message for a consumer.
type Delivery struct {
	Number uint64 // identifies the delivery in Consumer.Settle
	Count  uint32 // the delivery count; greater than 1 for a redelivery
	Failed uint32 // earlier deliveries that count against the delivery limit (x-delivery-count)
	// Position is 1 + the offset of a queue's message, or 0 if the leader has not reported it.
	Position uint64
	Message  message.Message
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
	b = append(b, m.Body...)
	if len(m.Sections) > 0 {
		b = binary.AppendUvarint(append(b, itemSections), uint64(len(m.Sections)))
		b = append(b, m.Sections...)
	}
	return b
}

// AppendOffset adds the offset to the item that AppendDelivery has just written.
func AppendOffset(b []byte, offset int64) []byte {
	return binary.AppendUvarint(append(b, itemOffset), uint64(offset))
}

// ReadDelivery reads an item that AppendDelivery wrote. The caller has already read its first byte. The message shares
// memory with the input.
func ReadDelivery(r *binfields.Reader, name func([]byte) string) (consumer uint64, d Delivery) {
	consumer = r.Uvarint()
	d = Delivery{Number: r.Uvarint(), Count: uint32(r.Uvarint()), Failed: uint32(r.Uvarint())}
	bytes := func() []byte { return r.Bytes(r.Count(r.Uvarint(), 1)) }
	d.Message = message.Message{Exchange: name(bytes()), RoutingKey: name(bytes()), Properties: bytes(), Body: bytes()}
	if len(r.Rest) > 0 && r.Rest[0] == itemSections {
		r.Byte()
		d.Message.Sections = bytes()
	}
	if len(r.Rest) > 0 && r.Rest[0] == itemOffset {
		r.Byte()
		d.Position = r.Uvarint() + 1
	}
	return consumer, d
}

// A gateway reads a stream from its own follower, or from the leader of each partition. The request has all that is
// needed, so the leader keeps no state for readers other than a cache.
//
//	request: topic (16), partition (4), one of these constants (1), offset or time (signed varint),
//	         with Sized the size of the answer (varint), and optionally a table with the filter arguments
//	answer:  the next offset (varint), then Message items whose delivery number is the offset
const (
	FromOffset = 0 // from this offset, or from the log start if that is higher
	FromFirst  = 1
	FromLast   = 2 // from the last batch
	FromNext   = 3 // from the end; the answer is immediate and contains only the offset
	FromTime   = 4 // from the first record at or after this time in Unix ms
	OnlyLength = 5 // the answer is only the number of retained offsets
	// SealIfEmpty is sent to any replica. If that has never had a record, it accepts none for SealTime, and answers
	// with the byte Sealed. It needs meta.KeptLevel.
	SealIfEmpty = 6

	// NoWait may be added to a constant that reads messages. If there are none, the leader does not wait for PollTime.
	// It answers at once, and wakes the gateway if the partition changes within WatchTime.
	NoWait = 0x80
	// Sized may be added too, for an answer of more than MinAnswerBytes.
	Sized = 0x40
)

// Sealed and SealTime belong to SealIfEmpty.
const (
	Sealed   = 1
	SealTime = 30 * time.Second
)

// WatchTime is how long a gateway waits for a wake-up before it reads a stream again.
const WatchTime = 15 * time.Second

// ReadDeliveries reads Message items until the input ends. The messages share memory with the input.
func ReadDeliveries(r *binfields.Reader) (list []Delivery, err error) {
	for len(r.Rest) > 0 {
		item := r.Byte()
		_, d := ReadDelivery(r, func(b []byte) string { return string(b) })
		if item != ItemMessage || r.Bad {
			return nil, clusterwire.ErrMalformed
		}
		list = append(list, d)
	}
	return list, nil
}
