// Package message says how an AMQP message is stored as a Kafka record, and how a record is delivered as an AMQP message.
//
//	AMQP                                      Kafka record
//	body                                      value
//	chosen by the binding                     key
//	exchange, routing key, properties         header "amqp", always the first one
//	headers with one value                    a header of the same name, as text
//	priority, expiration                      headers "priority" and "expiration", as text
//
// The text headers are for Kafka clients. A message becomes itself again from the header "amqp":
//
//	version        1 byte: 1
//	exchange       1 byte length, bytes
//	routing key    1 byte length, bytes
//	properties     property flags and property list of the content header, as the client sent them
//
// What consumers may not see stands behind the version, which is 2 then:
//
//	letter         1 byte: 1 if the message is a dead letter
//	hidden         field table with the header BCC, or an empty one
package message

import (
	"encoding/binary"
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Message is one AMQP message. Its slices belong to whoever made it.
type Message struct {
	Exchange   string
	RoutingKey string
	Properties []byte // property flags and property list of the content header, as the client sent them
	Body       []byte

	// Letter says that the message is a dead letter: its header x-death is the broker's, and not one that a client made up.
	Letter bool
	// Delayed says that the message has to wait in its queue, until the time in its header balsa-deliver-at. Parse does not set it.
	Delayed bool
	// Undecided says that the message has to wait for a decision, in those of its targets that are half queues. Parse does not set it.
	Undecided bool
	// BCC is the value of the header BCC, routing keys that no consumer sees. Parse sets it. AppendRecord takes it from the properties.
	BCC any
	// Kafka is set if a Kafka client wrote the message, and the Parser was asked to keep its headers.
	Kafka *Kafka
}

// Size is what a message counts where bytes are limited.
func (m *Message) Size() int { return len(m.Body) + len(m.Properties) }

// Expiration returns the property expiration, in ms. ok is false if the message has none, or one that is no number.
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
