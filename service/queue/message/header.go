package message

import (
	"encoding/binary"
	"fmt"
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// AddHeader returns the properties with one more header. It overrides earlier headers of the same name, because clients
// keep the last one. The value includes its type tag, as in a field table. Malformed properties are returned unchanged.
func AddHeader(properties []byte, name string, value []byte) []byte {
	if len(properties) == 0 {
		properties = []byte{0, 0}
	}
	s, err := wire.ScanProperties(properties)
	if err != nil || len(name) > maxName {
		return properties
	}
	at := 2 // the position of the header table
	for _, p := range [...]wire.Property{wire.ContentType, wire.ContentEncoding} {
		if s[p] != nil {
			at += 1 + len(s[p])
		}
	}
	table := s[wire.Headers]
	field := 1 + len(name) + len(value)
	out := make([]byte, 0, len(properties)+4+field)
	out = append(out, properties[:at]...)
	binary.BigEndian.PutUint16(out, binary.BigEndian.Uint16(out)|flagHeaders)
	size := 0
	if table != nil {
		size = len(table) - 4
		out = binary.BigEndian.AppendUint32(out, uint32(size+field))
		out = append(out, table[4:]...)
	} else {
		out = binary.BigEndian.AppendUint32(out, uint32(field))
	}
	out = append(append(out, byte(len(name))), name...)
	out = append(out, value...)
	return append(out, properties[at+len(table):]...)
}

// AddInt64 is AddHeader for a number.
func AddInt64(properties []byte, name string, value int64) []byte {
	return AddHeader(properties, name, binary.BigEndian.AppendUint64([]byte{'l'}, uint64(value)))
}

// AddText is AddHeader for a string, or for a byte array if the value is not UTF-8.
func AddText(properties []byte, name string, value []byte) []byte {
	return AddHeader(properties, name, appendText(nil, nil, value)[1:]) // without the length of the empty name
}

// HeaderText returns a header as text, in the form that AppendRecord writes for Kafka clients. It returns false if the
// header is missing, null, an array or a table.
func HeaderText(properties []byte, name string) (text string, ok bool) {
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return "", false
	}
	var t textHeaders
	return t.header(scanned[wire.Headers], name)
}

// header looks up the first header with the given name in a field table, and returns its value as text.
func (t *textHeaders) header(table []byte, name string) (text string, ok bool) {
	fieldtable.Each(table, func(n, value []byte) bool {
		if string(n) != name {
			return true
		}
		var b []byte
		b, ok = t.text(value)
		text = string(b)
		return false
	})
	return text, ok
}

// Headers decodes all headers in a property list.
func Headers(properties []byte) (fieldtable.Table, error) {
	p, err := wire.ReadProperties(properties)
	return p.Headers, err
}

// Property returns the encoded value of a property such as "message_id" or "timestamp". It returns nil if the property is
// missing.
func Property(properties []byte, name string) []byte {
	p, known := names[name]
	if name == "timestamp" { // not in the map, because filters cannot use this property
		p, known = wire.Timestamp, true
	}
	if !known {
		return nil
	}
	scanned, _ := wire.ScanProperties(properties) // malformed properties were refused when the message was published
	return scanned[p]
}

// Fields gives filters access to the headers and properties of a message, as text. It is not safe for concurrent use.
type Fields struct {
	m       *Message
	scanned wire.Scanned
	text    textHeaders
}

// Read selects the message that Get reads from.
func (f *Fields) Read(m *Message) {
	f.m = m
	f.scanned, _ = wire.ScanProperties(m.Properties) // a malformed list has no properties
}

// names maps the property names of RabbitMQ's HTTP API to properties.
var names = map[string]wire.Property{
	"content_type": wire.ContentType, "content_encoding": wire.ContentEncoding, "correlation_id": wire.CorrelationID, "reply_to": wire.ReplyTo,
	"expiration": wire.Expiration, "message_id": wire.MessageID, "type": wire.Type, "user_id": wire.UserID, "app_id": wire.AppID, "priority": wire.Priority,
}

// Get returns the header with the given name. If there is no such header, it returns the property of that name (such as
// content_type or priority), or the message's exchange or routing_key.
func (f *Fields) Get(name string) (text string, ok bool) {
	if text, ok := f.text.header(f.scanned[wire.Headers], name); ok {
		return text, true
	}
	switch name {
	case "exchange":
		return f.m.Exchange, true
	case "routing_key":
		return f.m.RoutingKey, true
	}
	p, known := names[name]
	b := f.scanned[p]
	switch {
	case !known || b == nil:
		return "", false
	case p == wire.Priority:
		return strconv.Itoa(int(b[0])), true
	}
	return string(b), true
}

// Headers of half messages, which are not delivered until a second message (the decision) commits their transaction.
const (
	HeaderHalfID       = "balsa-half-id"         // the transaction ID, on half messages and on decisions
	HeaderHalfDecision = validate.DecisionHeader // marks a message as the decision of a transaction
	HeaderHalfQuestion = "balsa-half-question"   // the number of a check request, starting at 1
)

// Values of the header balsa-half-decision.
const (
	Commit   = "commit"
	Rollback = "rollback"
)

// Half returns the transaction that a message of a half queue belongs to. decision is empty for a half message.
func (m *Message) Half() (id, decision string, err error) {
	id, _ = lastHeader(m.Properties, HeaderHalfID)
	decision, decides := lastHeader(m.Properties, HeaderHalfDecision)
	switch {
	case id == "" || len(id) > maxName:
		return "", "", fmt.Errorf("the header %s names the transaction, in 1 to %d bytes", HeaderHalfID, maxName)
	case decides && decision != Commit && decision != Rollback:
		return "", "", fmt.Errorf("the header %s is %s or %s, not %.40q", HeaderHalfDecision, Commit, Rollback, decision)
	}
	return id, decision, nil
}
