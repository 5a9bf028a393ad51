package amqp

import (
	"math"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// FrameMax is the frame-max that the broker offers. No client can send or receive a larger frame.
const FrameMax = 128 << 10

// maxProperties is the size of the largest property list, which must fit into one content header frame together with
// the class, the weight and the size of the body.
const maxProperties = FrameMax - FrameOverhead - 12

// The functions in this file validate values that did not arrive over an AMQP connection, so that the AMQP encoding has
// not limited their size. The Append functions would silently truncate a value that is too long.

// CheckShort returns an error if s does not fit into a short string. The argument what names the value in the error.
func CheckShort(what, s string) error {
	if len(s) > math.MaxUint8 {
		return Errorf(SyntaxError, "%s has %d bytes, and AMQP allows at most %d", what, len(s), math.MaxUint8)
	}
	return nil
}

// CheckTable refuses a table that an AMQP client could not send.
func CheckTable(t Table) error {
	if err := checkNames(t); err != nil {
		return err
	}
	_, err := fieldtable.Skip(fieldtable.Append(nil, t))
	return syntaxError(err)
}

func checkNames(v any) error {
	switch v := v.(type) {
	case Table:
		for name, field := range v {
			if err := CheckShort("a name in a field table", name); err != nil {
				return err
			}
			if err := checkNames(field); err != nil {
				return err
			}
		}
	case []any:
		for _, element := range v {
			if err := checkNames(element); err != nil {
				return err
			}
		}
	}
	return nil
}

var propertyNames = [properties]string{
	ContentType: "content_type", ContentEncoding: "content_encoding", CorrelationID: "correlation_id", ReplyTo: "reply_to",
	Expiration: "expiration", MessageID: "message_id", Type: "type", UserID: "user_id", AppID: "app_id",
}

// Encode returns the property list, or an error if an AMQP client could not send these properties.
func (p *Properties) Encode() ([]byte, error) {
	for i, text := range p.strings() {
		if text == nil {
			continue
		}
		if err := CheckShort("the property "+propertyNames[i], *text); err != nil {
			return nil, err
		}
	}
	if err := CheckTable(p.Headers); err != nil {
		return nil, err
	}
	b := p.Append(nil)
	if len(b) > maxProperties {
		return nil, Errorf(FrameError, "the properties and headers have %d bytes, and an AMQP frame holds at most %d", len(b), maxProperties)
	}
	return b, nil
}
