package message

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// HeaderText returns a header as text, in the form that AppendRecord writes for Kafka clients. It returns false if the
// header is missing, void, an array or a table.
func HeaderText(properties []byte, name string) (text string, ok bool) {
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return "", false
	}
	var t textHeaders
	return t.header(scanned[wire.Headers], name)
}

// header returns the first header of a name in a field table as text.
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
	if name == "timestamp" { // filters cannot name it
		p, known = wire.Timestamp, true
	}
	if !known {
		return nil
	}
	scanned, _ := wire.ScanProperties(properties) // malformed properties were refused when the message was published
	return scanned[p]
}
