package message

import (
	"encoding/binary"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// SchemaParts returns the parts of a message that can name schemas, as its record will have them. The key is left out,
// because it depends on the target.
func (m *Message) SchemaParts() validate.Record {
	r := validate.Record{Value: m.Body}
	if m.Kafka != nil {
		for _, h := range m.Kafka.Headers {
			r.NoteHeader(h.Key, h.Value)
		}
		return r
	}
	if r.Value == nil { // AMQP has no null body
		r.Value = []byte{}
	}
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&flagHeaders == 0 {
		return r
	}
	scanned, _ := wire.ScanProperties(m.Properties) // front ends refuse malformed properties
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		switch value[0] {
		case 'S', 'x':
			r.NoteHeader(name, value[1+4:])
		case 'F', 'A', 'V': // the record gets no such header
		default: // the text of a number or boolean never names a schema
			r.NoteHeader(name, []byte{})
		}
		return true
	})
	return r
}
