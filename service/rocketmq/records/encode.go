package records

import (
	"slices"

	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// MaxProperties limits the properties of a message that a client sends. It leaves room for those that Decoder adds.
const MaxProperties = wire.MaxProperties - 128

var originName, idName = []byte(HeaderOrigin), []byte(HeaderID)

// Encoder converts messages to records. It reuses its buffers, and is not safe for concurrent use. The zero value is
// empty.
type Encoder struct {
	producer.Records
	// ForQueue must be set before Add if a queue will store the records.
	ForQueue bool

	origin []byte
	kafka  message.Kafka
}

// Reset removes all records, and clears ForQueue.
func (e *Encoder) Reset() {
	e.Records, e.ForQueue = producer.Records{Data: e.Data[:0]}, false
	clear(e.kafka.Headers[:cap(e.kafka.Headers)])
}

// Add appends the record of a message. The extra headers come from the broker, and may have any name.
func (e *Encoder) Add(m *wire.Message, extra ...record.Header) {
	key := e.setHeaders(m, extra)
	e.Data = message.AppendRecord(e.Data, 0, int32(e.Count), key, &message.Message{Body: value(m), Kafka: &e.kafka})
	e.Count++
}

// value is never nil, because a null value would delete its key from a compacted topic.
func value(m *wire.Message) []byte {
	if m.Body == nil {
		return []byte{}
	}
	return m.Body
}

// SchemaParts returns the parts of a message that can name schemas, as its record will have them.
func SchemaParts(m *wire.Message) validate.Record {
	r := validate.Record{Value: value(m)}
	for name, value := range m.Properties.All() {
		if string(name) == wire.PropertyKeys {
			r.Key = value
		}
		r.NoteHeader(name, value)
	}
	if len(r.Key) == 0 {
		r.Key = nil
	}
	return r
}

// setHeaders fills e.kafka, and returns the record's key.
func (e *Encoder) setHeaders(m *wire.Message, extra []record.Header) (key []byte) {
	headers := append(e.kafka.Headers[:0], record.Header{Key: originName}, record.Header{Key: idName})
	for name, value := range m.Properties.All() {
		switch {
		case string(name) == wire.PropertyKeys:
			key = value
		case string(name) == wire.PropertyID:
			headers[1].Value = value
		case e.ForQueue && directsQueues(name):
			headers = append(headers, record.Header{Key: append([]byte(escapePrefix), name...), Value: value})
		case !hidden(name):
			headers = append(headers, record.Header{Key: name, Value: value})
		}
	}
	withID := len(headers[1].Value) > 0
	if !withID {
		headers = append(headers[:1], headers[2:]...)
	}
	e.origin = appendOrigin(e.origin[:0], m, withID)
	headers[0].Value = e.origin
	e.kafka.Headers = append(headers, extra...)
	if len(key) == 0 {
		return nil
	}
	return key
}

// Queued returns a message as the queue engine sees its record, with m.Topic as the routing key. It is much slower than
// Encoder. The results share no memory with m.
func Queued(m *wire.Message, extra ...record.Header) (key []byte, queued *message.Message) {
	e := Encoder{ForQueue: true}
	var b record.Builder
	key = e.setHeaders(m, extra)
	b.Add(m.BornTime, key, value(m), e.kafka.Headers...)
	parser := message.Parser{Queue: m.Topic, Partition: m.Queue, KeepKafka: true}
	_ = record.ForEach(b.Build(), record.Limits{}, func(r *record.Record) bool { // the batch was just built
		key, queued = r.Key, new(parser.Parse(r))
		return false
	})
	return key, queued
}

// WithoutRetries returns the headers of a stored RocketMQ message with its count of retries set to 0. The argument is
// the properties that the queue engine has built from the record. The result is nil for a message of another protocol.
// retried reports whether a consumer has sent the message back.
func WithoutRetries(properties []byte) (fresh *message.Kafka, retried bool) {
	headers := message.RecordHeaders(properties)
	origin := slices.IndexFunc(headers, func(h record.Header) bool { return string(h.Key) == HeaderOrigin })
	if origin < 0 {
		return nil, false
	}
	var m wire.Message
	withID, ok := readOrigin(headers[origin].Value, &m)
	if !ok {
		return nil, false
	}
	m.Retries = 0
	headers[origin].Value = appendOrigin(nil, &m, withID)
	headers[0], headers[origin] = headers[origin], headers[0] // dead-lettering reorders the headers
	retried = slices.ContainsFunc(headers,
		func(h record.Header) bool { return string(h.Key) == wire.PropertyRetryTopic })
	return &message.Kafka{Headers: headers}, retried
}
