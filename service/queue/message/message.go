// Package message defines how a message is stored as a Kafka record, and how a record is delivered as a message.
// Properties are stored in their AMQP encoding. The rest of the queue engine reads them only through this package and
// package deadletter.
//
//	AMQP                                      Kafka record
//	body                                      value
//	chosen by the binding                     key
//	exchange, routing key, properties         header "amqp", always the first one
//	headers with one value                    a header of the same name, as text
//	priority, expiration                      headers "priority" and "expiration", as text
//
// The text headers are for Kafka clients. The message itself is restored from the header "amqp":
//
//	version        1 byte: 1
//	exchange       1 byte length, bytes
//	routing key    1 byte length, bytes
//	properties     property flags and property list of the content header, as the client sent them
//
// Version 2 has two more fields directly after the version. Consumers never see them:
//
//	letter         1 byte: 1 if the message was dead-lettered
//	hidden         field table with the header BCC and, as "1.0", Message.Sections; each only if there is one
package message

import (
	"encoding/binary"
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Message is one message. Its slices belong to the code that created it.
type Message struct {
	Exchange   string
	RoutingKey string
	Properties []byte // the encoded property list; nil if there are no properties
	Body       []byte
	// Sections is what only AMQP 1.0 receivers get; see amqp10.Stored. It is not validated.
	Sections []byte

	// Letter is set if the broker dead-lettered the message. Only then is the header x-death trusted, because any
	// client can set it.
	Letter bool
	// Delayed is set if the message must wait in its queue until the time in balsa-deliver-at. Parse does not set it.
	Delayed bool
	// Undecided is set for a half message: in targets that are half queues, it must wait for a commit or rollback.
	// Parse does not set it.
	Undecided bool
	// FromBroker is set for a message that may be stored in a queue to which only brokers write. Parse does not set it.
	FromBroker bool
	// BCC is the value of the header BCC: routing keys that are hidden from consumers. Parse sets it. AppendRecord
	// ignores it and reads the header from the properties.
	BCC any
	// Kafka is set if a Kafka client wrote the message, and the Parser was asked to keep its headers.
	Kafka *Kafka
}

// Size returns the number of bytes that count against limits.
func (m *Message) Size() int { return len(m.Body) + len(m.Properties) + len(m.Sections) }

// Expiration returns the expiration property in ms. ok is false if it is missing or not a number.
func (m *Message) Expiration() (ms int64, ok bool) {
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&flagExpiration == 0 {
		return 0, false
	}
	p, err := wire.ScanProperties(m.Properties)
	if err != nil {
		return 0, false
	}
	ms, err = strconv.ParseInt(string(p[wire.Expiration]), 10, 64)
	return ms, err == nil && ms >= 0
}

// maxExpiration is ten years in milliseconds, as in RabbitMQ.
const maxExpiration = 10 * 365 * 24 * 60 * 60 * 1000

// ValidExpiration reports whether b is a valid value of the property expiration. It does not allocate.
func ValidExpiration(b []byte) bool {
	var n int64
	for _, d := range b {
		n = 10*n + int64(d-'0')
		if d < '0' || d > '9' || n > maxExpiration {
			return false
		}
	}
	return len(b) > 0
}

// Priority returns the property priority; 0 if the message has none.
func (m *Message) Priority() uint8 {
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&flagPriority == 0 {
		return 0
	}
	p, err := wire.ScanProperties(m.Properties)
	if err != nil {
		return 0
	}
	return p[wire.Priority][0]
}

// UserID returns the property user_id, or nil if the message has none.
func (m *Message) UserID() []byte {
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&flagUserID == 0 {
		return nil
	}
	return Property(m.Properties, "user_id")
}

// Names of record headers.
const (
	headerAMQP       = "amqp"
	headerPriority   = "priority"
	headerExpiration = "expiration"
)

const (
	version       = 1
	versionHidden = 2
)

// maxName is the longest name of an exchange and the longest routing key: AMQP sends them as short strings.
const maxName = 255

// ReplyTo is the pseudo-queue from which a client consumes direct replies.
const ReplyTo = "amq.rabbitmq.reply-to"

// CheckPublished checks the syntax of the properties that a client has sent over AMQP or HTTP. The argument hasMailbox
// says whether the client consumes direct replies. CheckPublished does not allocate.
func CheckPublished(p *wire.Scanned, hasMailbox bool) error {
	if e := p[wire.Expiration]; e != nil && !ValidExpiration(e) {
		return wire.Errorf(wire.PreconditionFailed, "invalid expiration '%s': it must be a number of milliseconds, up to ten years", e)
	}
	if !hasMailbox && string(p[wire.ReplyTo]) == ReplyTo {
		return wire.Errorf(wire.PreconditionFailed, "fast reply consumer does not exist")
	}
	return nil
}

// Confirmer receives the outcomes of published messages. Its methods must not block. They may be called on any
// goroutine, even before Publish returns.
type Confirmer interface {
	// Confirmed reports each message once, by the tag that was passed to Publish. err is nil if every target has
	// committed the message. tags is valid only during the call, which may overwrite it.
	Confirmed(tags []uint64, err error)
}

// OffsetConfirmer is a Confirmer that also learns where its messages are stored.
type OffsetConfirmer interface {
	Confirmer

	// Stored is called before Confirmed, for messages that were stored at consecutive offsets. The argument `first` is
	// the first offset, or -1 if the leader's version is too old to report it. Stored is not called for a message with
	// several targets.
	Stored(tags []uint64, partition int32, first int64)
}

// SilentConfirmer is a Confirmer that does not tell its client of every refusal.
type SilentConfirmer interface {
	Confirmer

	// Silent is called before Confirmed. It reports whether a refusal of the message would go unreported.
	Silent(tag uint64) bool
}

// IsSilent reports whether c is a SilentConfirmer that would not report the refusal of a message.
func IsSilent(c Confirmer, tag uint64) bool {
	silent, ok := c.(SilentConfirmer)
	return ok && silent.Silent(tag)
}

// RetryConfirmer is a Confirmer whose message may be published several times, until all targets have stored it.
type RetryConfirmer interface {
	Confirmer

	// ForTarget wraps the confirmer of one of several targets. It returns nil if the target already has the message.
	ForTarget(target [16]byte, c Confirmer) Confirmer
}
