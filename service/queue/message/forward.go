package message

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/protocol/record"
)

// Kafka holds the original headers of a record that a Kafka client wrote. AppendRecord uses them to store the record
// again unchanged.
type Kafka struct{ Headers []record.Header }

// Clone returns a deep copy of m.
func (m *Message) Clone() Message {
	c := *m
	c.Properties, c.Body, c.Sections = bytes.Clone(m.Properties), bytes.Clone(m.Body), bytes.Clone(m.Sections)
	if m.Kafka != nil {
		c.Kafka = &Kafka{make([]record.Header, len(m.Kafka.Headers))}
		for i, h := range m.Kafka.Headers {
			c.Kafka.Headers[i] = record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)}
		}
	}
	return c
}

// With returns a copy of m with one more header, which overrides earlier headers of the same name.
func (m *Message) With(name string, value int64) *Message {
	c := *m
	c.Properties = AddInt64(m.Properties, name, value)
	if m.Kafka != nil {
		c.Kafka = &Kafka{append(slices.Clip(m.Kafka.Headers), record.Header{Key: []byte(name), Value: strconv.AppendInt(nil, value, 10)})}
	}
	return &c
}

// appendKafkaRecord is AppendRecord for a message that a Kafka client wrote.
func appendKafkaRecord(dst []byte, timestampDelta int64, offsetDelta int32, key []byte, m *Message) []byte {
	headers := m.Kafka.Headers
	size := 1 + varintSize(timestampDelta) + varintSize(int64(offsetDelta)) + bytesSize(key) + bytesSize(m.Body) + varintSize(int64(len(headers)))
	for _, h := range headers {
		size += bytesSize(h.Key) + bytesSize(h.Value)
	}
	dst = appendRecordHead(dst, size, timestampDelta, offsetDelta, key)
	dst = binary.AppendVarint(appendNullable(dst, m.Body), int64(len(headers)))
	for _, h := range headers {
		dst = appendNullable(appendBytes(dst, h.Key), h.Value)
	}
	return dst
}
