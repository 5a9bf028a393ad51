// Package records defines how a RocketMQ message is stored as a Kafka record, and how any record is delivered as a
// RocketMQ message. It does no I/O.
//
//	RocketMQ                                     Kafka record
//	body                                         value
//	property KEYS                                key
//	flag, retries, born time and both hosts      header "rocketmq", always the first one
//	property UNIQ_KEY                            header "message_id", the second one
//	other properties, including TAGS             headers of the same names
//	store time                                   timestamp
//
// A queue would act on the headers "expiration" and "x-delay". In a record for a queue, the properties of those names
// therefore get the prefix "balsa-property-", which they keep if the queue forwards the record.
//
// The header "rocketmq" is binary. Later versions may append fields.
//
//	version (1) = 1, bits (1), flag (varint), retries (varint), born time (varint), born host, store host
//
// A host is an IP address (4 or 16) and a port (4).
package records

import (
	"bytes"
	"encoding/binary"

	"github.com/balsa-broker/balsa/internal/binfields"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Names of record headers.
const (
	HeaderOrigin = message.HeaderRocketMQ
	HeaderID     = "message_id"
	headerAMQP   = "amqp"
)

const version = 1

// The bits of the header "rocketmq".
const (
	bornV6  = 1
	storeV6 = 2
	hasID   = 4 // the first header "message_id" holds UNIQ_KEY; any other is a property of that name
)

// brokerPrefix starts the names of the headers with which brokers delay and forward messages. Clients can neither set
// nor see them (rule R10).
const brokerPrefix = "balsa-"

// hidden reports whether a property is neither stored nor taken from a record.
func hidden(name []byte) bool {
	switch string(name) {
	case wire.PropertyWait, wire.PropertyCluster, wire.PropertyRegion, wire.PropertyTrace:
		return true
	}
	return bytes.HasPrefix(name, []byte(brokerPrefix))
}

// escapePrefix starts the name of a header that holds a property on which a queue must not act.
const escapePrefix = brokerPrefix + "property-"

// directsQueues reports whether a queue takes a header for an instruction to discard or to delay its message.
func directsQueues(name []byte) bool {
	return string(name) == "expiration" || string(name) == message.HeaderXDelay
}

// escaped reports whether a header has the name of such a property after escapePrefix.
func escaped(header []byte) bool {
	name, ok := bytes.CutPrefix(header, []byte(escapePrefix))
	return ok && directsQueues(name)
}

func appendOrigin(dst []byte, m *wire.Message, withID bool) []byte {
	bits := byte(0)
	if wire.IsV6(m.BornHost) {
		bits |= bornV6
	}
	if wire.IsV6(m.StoreHost) {
		bits |= storeV6
	}
	if withID {
		bits |= hasID
	}
	dst = binary.AppendVarint(append(dst, version, bits), int64(m.Flag))
	dst = binary.AppendVarint(binary.AppendVarint(dst, int64(m.Retries)), m.BornTime)
	return wire.AppendHost(wire.AppendHost(dst, m.BornHost), m.StoreHost)
}

// readOrigin copies the header "rocketmq" into m. Clients of other protocols can write a header of that name too, so it
// changes nothing and returns false unless the header is valid.
func readOrigin(header []byte, m *wire.Message) (withID, ok bool) {
	r := binfields.Reader{Rest: header}
	v, bits := r.Byte(), r.Byte()
	flag, retries, bornTime := r.Varint(), r.Varint(), r.Varint()
	born := wire.ReadHost(&r, bits&bornV6 != 0)
	store := wire.ReadHost(&r, bits&storeV6 != 0)
	if r.Bad || v != version {
		return false, false
	}
	m.Flag, m.Retries, m.BornTime = int32(flag), int32(retries), bornTime
	m.BornHost, m.StoreHost = born, store
	return bits&hasID != 0, true
}
