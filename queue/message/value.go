package message

import wire "github.com/balsa-broker/balsa/protocol/amqp"

// HeaderText returns the header of a name as text, as AppendRecord writes it for Kafka clients. It returns false if the message does not have
// it, or has several values there.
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
	wire.EachField(table, func(n, value []byte) bool {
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
