package message

import (
	"encoding/binary"
	"math"
	"strconv"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// hiddenHeader holds routing keys that consumers must not see. They apply again if the message is dead-lettered.
const hiddenHeader = "BCC"

// hiddenSections is the name of Message.Sections in the hidden table.
const hiddenSections = "1.0"

// hide adds Message.Sections to the hidden table.
func (t *textHeaders) hide(sections []byte) {
	if len(sections) == 0 {
		return
	}
	if len(t.hidden) == 0 {
		t.hidden = append(t.hidden, emptyTable...)
	}
	t.hidden = binary.BigEndian.AppendUint32(append(appendName(t.hidden, hiddenSections), 'x'), uint32(len(sections)))
	t.hidden = append(t.hidden, sections...)
	binary.BigEndian.PutUint32(t.hidden, uint32(len(t.hidden)-4))
}

// fill builds the text headers for a message. It returns the properties to store, which lack the header BCC.
func (t *textHeaders) fill(properties []byte) []byte {
	t.bytes, t.count, t.hidden = t.bytes[:0], 0, t.hidden[:0]
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return properties // not reached: front ends refuse malformed properties
	}
	hidden := false
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		if string(name) == hiddenHeader {
			hidden = true
		} else if text, ok := t.text(value); ok {
			t.bytes = appendBytes(appendBytes(t.bytes, name), text)
			t.count++
		}
		return true
	})
	// If a header is repeated, Kafka clients use the last value. The properties are written last, so that they override
	// headers of the same name.
	if p := scanned[wire.Priority]; p != nil {
		t.scratch = strconv.AppendUint(t.scratch[:0], uint64(p[0]), 10)
		t.bytes = appendBytes(appendBytes(t.bytes, headerPriority), t.scratch)
		t.count++
	}
	if e := scanned[wire.Expiration]; e != nil {
		t.bytes = appendBytes(appendBytes(t.bytes, headerExpiration), e)
		t.count++
	}
	if hidden {
		if p, err := wire.ReadProperties(properties); err == nil {
			t.hidden = fieldtable.Append(t.hidden, fieldtable.Table{hiddenHeader: p.Headers[hiddenHeader]})
			delete(p.Headers, hiddenHeader)
			return p.Append(nil)
		}
	}
	return properties
}

// text formats a field value: strings and byte arrays unchanged, numbers in decimal, and times in Unix seconds. It
// returns false for tables, arrays and null. The result is valid until the next call.
func (t *textHeaders) text(value []byte) ([]byte, bool) {
	b, out := value[1:], t.scratch[:0]
	switch value[0] {
	case 'S', 'x':
		return b[4:], true
	case 't':
		out = strconv.AppendBool(out, b[0] != 0)
	case 'b':
		out = strconv.AppendInt(out, int64(int8(b[0])), 10)
	case 'B':
		out = strconv.AppendUint(out, uint64(b[0]), 10)
	case 's':
		out = strconv.AppendInt(out, int64(int16(binary.BigEndian.Uint16(b))), 10)
	case 'u':
		out = strconv.AppendUint(out, uint64(binary.BigEndian.Uint16(b)), 10)
	case 'I':
		out = strconv.AppendInt(out, int64(int32(binary.BigEndian.Uint32(b))), 10)
	case 'i':
		out = strconv.AppendUint(out, uint64(binary.BigEndian.Uint32(b)), 10)
	case 'l', 'L', 'T':
		out = strconv.AppendInt(out, int64(binary.BigEndian.Uint64(b)), 10)
	case 'f':
		out = strconv.AppendFloat(out, float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 'g', -1, 32)
	case 'd':
		out = strconv.AppendFloat(out, math.Float64frombits(binary.BigEndian.Uint64(b)), 'g', -1, 64)
	case 'D':
		out = fieldtable.Decimal{Scale: b[0], Value: int32(binary.BigEndian.Uint32(b[1:]))}.Append(out)
	default:
		return nil, false
	}
	t.scratch = out
	return out, true
}
