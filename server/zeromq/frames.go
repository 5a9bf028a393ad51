package zeromq

import (
	"bytes"
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// This file converts between frames and the messages of the queue engine. The first of several frames is the key. The
// other frames are joined in the value, because headers are too small for them.

const (
	// sizesHeader lists the sizes of the frames in a value, if there are several.
	sizesHeader = "zeromq-frames"
	// maxKey is the size above which a first frame stays in the value.
	maxKey = 1024
)

// encode fills in the contents of m, and returns the record key, which is nil if there is none. If plain is set, m is
// stored as a Kafka client would write it, without properties.
func encode(m *message.Message, value zmtp.Message, properties []byte, plain bool) (key []byte) {
	if value.Data == nil { // An empty frame is neither a null key nor a tombstone.
		value.Data = []byte{}
	}
	if len(value.Sizes) > 1 && value.Sizes[0] <= maxKey {
		head, rest := value.Split(1)
		key, value = head.Data, rest
	}
	m.Body = value.Data
	var headers []record.Header
	if len(value.Sizes) > 1 {
		var list []byte
		for _, size := range value.Sizes {
			list = strconv.AppendInt(append(list, ','), int64(size), 10)
		}
		headers = append(headers, record.Header{Key: []byte(sizesHeader), Value: list[1:]})
	}
	if plain {
		m.Kafka = &message.Kafka{Headers: headers}
		return key
	}
	m.Properties = properties
	if key != nil { // Deliveries and dead-lettered messages do not carry the record key.
		m.Properties = message.AddText(m.Properties, message.HeaderKey, key)
	}
	for _, h := range headers {
		m.Properties = message.AddText(m.Properties, string(h.Key), h.Value)
	}
	return key
}

// frames is a message of the queue engine as a ZeroMQ peer receives it.
type frames struct {
	key   []byte       // nil if there is none
	value zmtp.Message // without sizes if it is one frame
}

func decode(m *message.Message) frames {
	f := frames{value: zmtp.Message{Data: m.Body}}
	if len(m.Properties) <= 2 { // There are only the property flags.
		return f
	}
	scanned, _ := wire.ScanProperties(m.Properties) // Stored properties are well-formed.
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		switch text := value[0] == 'S' || value[0] == 'x'; {
		case text && string(name) == message.HeaderKey:
			f.key = value[1+4:]
		case text && string(name) == sizesHeader:
			f.value.Sizes = parseSizes(value[1+4:], len(m.Body))
		}
		return true
	})
	return f
}

// parseSizes returns nil unless the list fits the value, because any client can set the header.
func parseSizes(list []byte, total int) (sizes []int) {
	for text := range bytes.SplitSeq(list, []byte{','}) {
		size, err := strconv.Atoi(string(bytes.TrimSpace(text)))
		if err != nil || size < 0 || size > total || len(sizes) == zmtp.MaxFrames {
			return nil
		}
		sizes = append(sizes, size)
		total -= size
	}
	if total != 0 {
		return nil
	}
	return sizes
}

func (f frames) first() []byte {
	switch {
	case f.key != nil:
		return f.key
	case f.value.Sizes != nil:
		return f.value.Data[:f.value.Sizes[0]]
	}
	return f.value.Data
}

func (f frames) append(b []byte) []byte {
	if f.key != nil {
		b = zmtp.AppendFrame(b, f.key, true)
	}
	if f.value.Sizes == nil {
		return zmtp.AppendFrame(b, f.value.Data, false)
	}
	return f.value.Append(b, false)
}
