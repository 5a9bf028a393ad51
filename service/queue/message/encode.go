package message

import (
	"encoding/binary"
	"math/bits"
	"sync"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// Property flags.
const (
	flagHeaders    = 0x8000 >> wire.Headers
	flagPriority   = 0x8000 >> wire.Priority
	flagExpiration = 0x8000 >> wire.Expiration
	flagUserID     = 0x8000 >> wire.UserID
	flagTimestamp  = 0x8000 >> wire.Timestamp
)

// AppendRecord appends m to dst as one length-prefixed record of a batch. A nil key is stored as null. The record's
// offset is the batch's base offset plus offsetDelta. The caller writes the batch header with record.Batch.Seal.
//
// A message without headers, priority and expiration takes the fast path, which allocates nothing beyond dst.
func AppendRecord(dst []byte, timestampDelta int64, offsetDelta int32, key []byte, m *Message) []byte {
	if m.Kafka != nil {
		return appendKafkaRecord(dst, timestampDelta, offsetDelta, key, m)
	}
	properties := m.Properties
	if len(properties) < 2 {
		properties = noProperties
	}
	var text *textHeaders
	if binary.BigEndian.Uint16(properties)&(flagHeaders|flagPriority|flagExpiration) != 0 || len(m.Sections) > 0 {
		text = pool.Get().(*textHeaders)
		properties = text.fill(properties)
		text.hide(m.Sections)
	}
	exchange, routingKey := m.Exchange[:min(len(m.Exchange), maxName)], m.RoutingKey[:min(len(m.RoutingKey), maxName)]
	amqp := 1 + 1 + len(exchange) + 1 + len(routingKey) + len(properties)
	headers, textBytes := 1, 0
	var hidden []byte
	if text != nil {
		headers, textBytes, hidden = 1+text.count, len(text.bytes), text.hidden
	}
	if m.Letter && len(hidden) == 0 {
		hidden = emptyTable
	}
	if len(hidden) > 0 {
		amqp += 1 + len(hidden)
	}
	size := 1 + varintSize(timestampDelta) + varintSize(int64(offsetDelta)) +
		bytesSize(key) +
		varintSize(int64(len(m.Body))) + len(m.Body) +
		varintSize(int64(headers)) +
		varintSize(int64(len(headerAMQP))) + len(headerAMQP) + varintSize(int64(amqp)) + amqp +
		textBytes

	dst = appendRecordHead(dst, size, timestampDelta, offsetDelta, key)
	dst = appendBytes(dst, m.Body)
	dst = binary.AppendVarint(dst, int64(headers))
	dst = appendBytes(dst, headerAMQP)
	dst = binary.AppendVarint(dst, int64(amqp))
	if len(hidden) == 0 {
		dst = append(dst, version)
	} else {
		letter := byte(0)
		if m.Letter {
			letter = 1
		}
		dst = append(append(dst, versionHidden, letter), hidden...)
	}
	dst = append(dst, byte(len(exchange)))
	dst = append(dst, exchange...)
	dst = append(dst, byte(len(routingKey)))
	dst = append(dst, routingKey...)
	dst = append(dst, properties...)
	if text != nil {
		dst = append(dst, text.bytes...)
		pool.Put(text)
	}
	return dst
}

// appendRecordHead appends the fields that precede the value of a record.
func appendRecordHead(dst []byte, size int, timestampDelta int64, offsetDelta int32, key []byte) []byte {
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0) // attributes: none are defined
	dst = binary.AppendVarint(dst, timestampDelta)
	dst = binary.AppendVarint(dst, int64(offsetDelta))
	return appendNullable(dst, key)
}

func appendNullable(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return appendBytes(dst, b)
}

var (
	emptyTable   = fieldtable.Append(nil, nil)
	noProperties = []byte{0, 0}
)

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func bytesSize(b []byte) int {
	if b == nil {
		return 1
	}
	return varintSize(int64(len(b))) + len(b)
}

// varintSize is the length of binary.AppendVarint's output.
func varintSize(v int64) int {
	zigzag := uint64(v<<1) ^ uint64(v>>63)
	return (bits.Len64(zigzag|1) + 6) / 7
}

// textHeaders holds the record headers that repeat message properties as text, for Kafka clients. Its buffers are
// reused.
type textHeaders struct {
	bytes   []byte
	count   int
	hidden  []byte // the hidden table, unless it is empty
	scratch []byte // a buffer for formatting numbers
}

var pool = sync.Pool{New: func() any { return new(textHeaders) }}
