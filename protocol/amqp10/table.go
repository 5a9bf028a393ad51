package amqp10

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// This file converts between AMQP 1.0 values and the values of field tables.

// Table converts a map. It leaves out the entries whose keys are not short strings.
func (v Value) Table() (fieldtable.Table, error) {
	b := appendTable(nil, v)
	if len(b) > MaxMetadata {
		return nil, Errorf(InvalidField, "a map has more than %d bytes", MaxMetadata)
	}
	t, _, err := fieldtable.Read(b)
	if err != nil {
		return nil, Errorf(InvalidField, "a map exceeds a limit: %v", err)
	}
	return t, nil
}

func appendTable(dst []byte, v Value) []byte {
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for key, value := range v.Entries() {
		dst = appendField(dst, key.Bytes(), value)
	}
	return endSized(dst, at)
}

// endSized fills in the size of a table or array.
func endSized(dst []byte, at int) []byte {
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

func appendField(dst, name []byte, v Value) []byte {
	if name == nil || len(name) > math.MaxUint8 {
		return dst
	}
	return appendFieldValue(fieldtable.AppendShort(dst, name), v)
}

// sameBytes has the tags of the types whose content is the same in both encodings.
var sameBytes = [...]byte{
	TypeUbyte: 'B', TypeByte: 'b', TypeUshort: 'u', TypeShort: 's', TypeFloat: 'f', TypeDouble: 'd', TypeDescribed: 0,
}

// appendFieldValue converts a value. It stops early once dst exceeds MaxMetadata, which the caller must check.
func appendFieldValue(dst []byte, v Value) []byte {
	n, fits := v.Int()
	switch t := v.Type(); {
	case sameBytes[t] != 0:
		return append(append(dst, sameBytes[t]), v[1:]...)
	case t == TypeNull:
		return append(dst, 'V')
	case t == TypeBool:
		return fieldtable.AppendValue(dst, v.IsTrue())
	case t == TypeUint:
		return binary.BigEndian.AppendUint32(append(dst, 'i'), uint32(n))
	case t == TypeInt:
		return binary.BigEndian.AppendUint32(append(dst, 'I'), uint32(n))
	case t == TypeTimestamp && n >= 0:
		return binary.BigEndian.AppendUint64(append(dst, 'T'), uint64(n/1000))
	case fits:
		return binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(n))
	case t == TypeDecimal:
		return fieldtable.AppendValue(dst, []byte(v[1:]))
	case t == TypeArray && v.count() > uint64(2*len(v)): // empty elements would expand a small message
		return fieldtable.AppendValue(dst, []byte(v))
	case t == TypeDescribed:
		return appendFieldValue(dst, skipDescriptors(v))
	case t == TypeMap:
		return appendTable(append(dst, 'F'), v)
	case t == TypeList || t == TypeArray:
		return appendFieldArray(append(dst, 'A'), v)
	}
	text := v.Printed()
	return append(binary.BigEndian.AppendUint32(append(dst, 'S'), uint32(len(text))), text...)
}

func appendFieldArray(dst []byte, v Value) []byte {
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for element := range v.Elements() {
		if len(dst) > MaxMetadata {
			break
		}
		dst = appendFieldValue(dst, element)
	}
	return endSized(dst, at)
}

// Printed is like Bytes, but also returns the text of a UUID, a character or an unsigned long.
func (v Value) Printed() []byte {
	switch v.Type() {
	case TypeUUID:
		return []byte(uuid.UUID(v[1:]).URN())
	case TypeChar:
		return utf8.AppendRune(nil, rune(unsigned(v[1:])))
	case TypeUlong:
		return strconv.AppendUint(nil, unsigned(v[1:]), 10)
	}
	return v.Bytes()
}

// FromField converts a value of a field table into an argument for Append.
func FromField(v any) any {
	switch v := v.(type) {
	case string:
		if !utf8.ValidString(v) {
			return []byte(v)
		}
	case fieldtable.Decimal:
		return string(v.Append(nil))
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = FromField(v[i])
		}
		return list
	case fieldtable.Table:
		m := Map{}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			m = append(m, Symbol(name), FromField(v[name]))
		}
		return m
	}
	return v
}
