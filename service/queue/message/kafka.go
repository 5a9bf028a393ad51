package message

import (
	"encoding/binary"
	"strconv"
	"unicode/utf8"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Limits on the headers of a message that a Kafka client wrote. AMQP sends all properties in one frame, and the maximum
// frame size is rarely above 128 KiB. Headers beyond a limit are omitted, and their number is reported in
// headerLeftOut.
const (
	maxKafkaHeaders     = 1000
	maxKafkaHeaderBytes = 64 << 10
)

// Headers that are added to a message that a Kafka client wrote.
const (
	HeaderKey       = "x-kafka-key"
	headerNull      = "x-kafka-null" // true if the record's value was null, which AMQP cannot express
	headerPartition = "x-kafka-partition"
	headerOffset    = "x-kafka-offset"
	headerLeftOut   = "x-kafka-headers-left-out"
)

// kafkaProperties builds message properties from the headers, timestamp, partition and offset of a record that a Kafka
// client wrote. Duplicate headers are kept in order; AMQP clients use the last one, as Kafka clients do.
func kafkaProperties(r *record.Record, partition int32) []byte {
	flags := uint16(flagHeaders)
	var priority uint8
	var expiration []byte
	count, leftOut := 0, 0

	const headersAt = 2 + 4
	out := make([]byte, headersAt, 256)
	add := func(name, value []byte) {
		if len(name) > maxName || count == maxKafkaHeaders || len(out)+len(name)+len(value) > maxKafkaHeaderBytes {
			leftOut++
			return
		}
		count++
		out = appendText(out, name, value)
	}
	r.Headers(func(h record.Header) bool {
		if string(h.Key) == headerPriority {
			if n, err := strconv.ParseUint(string(h.Value), 10, 8); err == nil {
				flags |= flagPriority
				priority = uint8(n)
				return true
			}
		}
		if string(h.Key) == headerExpiration {
			if ValidExpiration(h.Value) && len(h.Value) <= maxName {
				flags |= flagExpiration
				expiration = h.Value
				return true
			}
		}
		add(h.Key, h.Value)
		return true
	})
	if r.Key != nil {
		add([]byte(HeaderKey), r.Key)
	}
	// These headers come last, so that a header of the record cannot override them.
	if r.Value == nil {
		out = append(appendName(out, headerNull), 't', 1)
	}
	if leftOut > 0 {
		out = binary.BigEndian.AppendUint32(append(appendName(out, headerLeftOut), 'I'), uint32(leftOut))
	}
	out = binary.BigEndian.AppendUint32(append(appendName(out, headerPartition), 'I'), uint32(partition))
	out = binary.BigEndian.AppendUint64(append(appendName(out, headerOffset), 'l'), uint64(r.Offset))
	binary.BigEndian.PutUint32(out[2:], uint32(len(out)-headersAt))

	if flags&flagPriority != 0 {
		out = append(out, priority)
	}
	if flags&flagExpiration != 0 {
		out = append(append(out, byte(len(expiration))), expiration...)
	}
	if r.Timestamp >= 0 {
		flags |= flagTimestamp
		out = binary.BigEndian.AppendUint64(out, uint64(r.Timestamp/1000)) // AMQP timestamps are in seconds
	}
	binary.BigEndian.PutUint16(out, flags)
	return out
}

// maxAddedKey bounds the key that AddStreamHeaders adds, because the properties must still fit into one frame.
const maxAddedKey = 1024

// AddStreamHeaders adds the offset, key and partition of a record to the message that Parse has returned for it. The
// partition is added only if the stream has several.
func (p *Parser) AddStreamHeaders(m *Message, r *record.Record, partitioned bool) {
	m.Properties = AddInt64(m.Properties, "x-stream-offset", r.Offset)

	// The message of a Kafka client already has the other headers.
	if amqpHeader(r) == nil {
		return
	}

	if partitioned {
		value := binary.BigEndian.AppendUint32([]byte{'I'}, uint32(p.Partition))
		m.Properties = AddHeader(m.Properties, headerPartition, value)
	}

	// An empty key comes from a publisher without a routing key. A publisher's own header takes precedence.
	if len(r.Key) > 0 && len(r.Key) <= maxAddedKey {
		if _, own := HeaderText(m.Properties, HeaderKey); !own {
			m.Properties = AddText(m.Properties, HeaderKey, r.Key)
		}
	}
}

func appendName(dst []byte, name string) []byte {
	return append(append(dst, byte(len(name))), name...)
}

// appendText appends a field to a field table. The field's type is a long string, a byte array if the value is not
// UTF-8, or void (null) if the value is nil.
func appendText(dst, name, value []byte) []byte {
	dst = append(append(dst, byte(len(name))), name...)
	if value == nil {
		return append(dst, 'V')
	}
	kind := byte('S')
	if !utf8.Valid(value) {
		kind = 'x'
	}
	dst = binary.BigEndian.AppendUint32(append(dst, kind), uint32(len(value)))
	return append(dst, value...)
}

// KafkaOffset returns the offset of a delivered message that was stored as a Kafka record.
func (m *Message) KafkaOffset() (offset int64, ok bool) {
	text, _ := lastHeader(m.Properties, headerOffset)
	offset, err := strconv.ParseInt(text, 10, 64)
	return offset, err == nil
}

// RecordHeaders returns the headers of the Kafka record from which a message's properties were built, except for its
// expiration and the headers that did not fit. The results share memory with the properties.
func RecordHeaders(properties []byte) (headers []record.Header) {
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return nil
	}
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		if (value[0] == 'S' || value[0] == 'x') && string(name) != HeaderKey {
			headers = append(headers, record.Header{Key: name, Value: value[1+4:]})
		}
		return true
	})
	if priority := scanned[wire.Priority]; len(priority) == 1 {
		value := strconv.AppendInt(nil, int64(priority[0]), 10)
		headers = append(headers, record.Header{Key: []byte(headerPriority), Value: value})
	}
	return headers
}
