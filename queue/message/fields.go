package message

import (
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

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

// Get returns a header, or the property of this name if there is no such header: content_type and so on, priority, exchange and routing_key.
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
