package message

import (
	"encoding/binary"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// AddHeader returns properties with one more header, which overrides earlier headers of the same name because clients
// keep the last one. value includes its type tag, as in a field table. Malformed properties are returned unchanged.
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
