// Package fieldtable encodes tables of typed values. Queues use them for the arguments of declarations and for message
// headers, whichever protocol a client speaks. The encoding is that of AMQP 0-9-1 field tables, with RabbitMQ's type
// tags.
package fieldtable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
)

const (
	MaxDepth    = 32   // limits the nesting of tables and arrays
	MaxElements = 8192 // limits the values in one table or array
)

// Table is a field table. Its values have these Go types, with RabbitMQ's letter for each:
//
//	t bool | b int8 | B uint8 | s int16 | u uint16 | I int32 | i uint32 | l, L int64 | f float32 | d float64
//	D Decimal | S string | x []byte | T time.Time (whole seconds) | A []any | F Table | V nil
//
// Append also takes int and uint64, which become int64. It writes a value of any other type as its text.
type Table map[string]any

// Decimal is Value / 10^Scale.
type Decimal struct {
	Scale uint8
	Value int32
}

// Append appends the number as text, without rounding: 1234 with scale 2 is 12.34.
func (d Decimal) Append(dst []byte) []byte {
	digits := strconv.AppendInt(nil, int64(d.Value), 10)
	if d.Value < 0 {
		dst, digits = append(dst, '-'), digits[1:]
	}
	if missing := int(d.Scale) + 1 - len(digits); missing > 0 {
		digits = append(bytes.Repeat([]byte{'0'}, missing), digits...)
	}
	point := len(digits) - int(d.Scale)
	dst = append(dst, digits[:point]...)
	if d.Scale > 0 {
		dst = append(append(dst, '.'), digits[point:]...)
	}
	return dst
}

// fixedSize maps the type tag of a fixed-size value to its encoded size, including the tag. Other tags map to 0.
var fixedSize = [256]uint8{'t': 2, 'b': 2, 'B': 2, 's': 3, 'u': 3, 'I': 5, 'i': 5, 'l': 9, 'L': 9, 'f': 5, 'd': 9, 'D': 6, 'T': 9, 'V': 1}

// Read reads a table, which begins with its size.
func Read(b []byte) (t Table, rest []byte, err error) {
	if rest, err = skipTable(b, 1); err != nil {
		return nil, nil, err
	}
	return table(b[4 : len(b)-len(rest)]), rest, nil
}

// skipTable returns the bytes after a table. It validates all nested values, so the decoding functions need no checks.
func skipTable(b []byte, depth int) (rest []byte, err error) {
	b, rest, err = section(b, depth)
	for n := 0; err == nil && len(b) > 0; n++ {
		var ok bool
		if _, b, ok = ReadShort(b, n < MaxElements); !ok {
			return nil, fmt.Errorf("a name in a field table is cut off, or the table has more than %d fields", MaxElements)
		}
		b, err = skipValue(b, depth)
	}
	return rest, err
}

func skipArray(b []byte, depth int) (rest []byte, err error) {
	b, rest, err = section(b, depth)
	for n := 0; err == nil && len(b) > 0; n++ {
		if n == MaxElements {
			return nil, fmt.Errorf("an array has more than %d values", MaxElements)
		}
		b, err = skipValue(b, depth)
	}
	return rest, err
}

// section splits b into its first length-prefixed part and the rest.
func section(b []byte, depth int) (part, rest []byte, err error) {
	if depth > MaxDepth {
		return nil, nil, fmt.Errorf("tables stand in each other deeper than %d", MaxDepth)
	}
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, errors.New("a field table ends too early")
	}
	n := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:n], b[n:], nil
}

func skipValue(b []byte, depth int) (rest []byte, err error) {
	if len(b) == 0 {
		return nil, errors.New("a field has no value")
	}
	switch b[0] {
	case 'S', 'x':
		_, rest, err = section(b[1:], 0)
		return rest, err
	case 'A':
		return skipArray(b[1:], depth+1)
	case 'F':
		return skipTable(b[1:], depth+1)
	}
	n := int(fixedSize[b[0]])
	if n == 0 {
		return nil, fmt.Errorf("unknown field type %q", b[0])
	}
	if len(b) < n {
		return nil, fmt.Errorf("a field of type %q is cut off", b[0])
	}
	return b[n:], nil
}

// table decodes the fields of a table that skipTable has checked.
func table(b []byte) Table {
	t := Table{}
	for len(b) > 0 {
		var name []byte
		name, b, _ = ReadShort(b, true)
		t[string(name)], b = value(b)
	}
	return t
}

// value decodes a value that skipValue has checked.
func value(b []byte) (v any, rest []byte) {
	kind, b := b[0], b[1:]
	switch kind {
	case 'S', 'x', 'A', 'F':
		n := 4 + int(binary.BigEndian.Uint32(b))
		part, rest := b[4:n], b[n:]
		switch kind {
		case 'S':
			return string(part), rest
		case 'x':
			return append([]byte{}, part...), rest
		case 'F':
			return table(part), rest
		}
		list := []any{}
		for len(part) > 0 {
			v, part = value(part)
			list = append(list, v)
		}
		return list, rest
	case 't':
		v = b[0] != 0
	case 'b':
		v = int8(b[0])
	case 'B':
		v = b[0]
	case 's':
		v = int16(binary.BigEndian.Uint16(b))
	case 'u':
		v = binary.BigEndian.Uint16(b)
	case 'I':
		v = int32(binary.BigEndian.Uint32(b))
	case 'i':
		v = binary.BigEndian.Uint32(b)
	case 'l', 'L':
		v = int64(binary.BigEndian.Uint64(b))
	case 'f':
		v = math.Float32frombits(binary.BigEndian.Uint32(b))
	case 'd':
		v = math.Float64frombits(binary.BigEndian.Uint64(b))
	case 'D':
		v = Decimal{b[0], int32(binary.BigEndian.Uint32(b[1:]))}
	case 'T':
		v = time.Unix(int64(binary.BigEndian.Uint64(b)), 0).UTC()
	}
	return v, b[fixedSize[kind]-1:]
}

// Append appends a table, prefixed with its size. Fields are sorted by name, so equal tables have equal encodings.
func Append(dst []byte, t Table) []byte {
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for _, name := range slices.Sorted(maps.Keys(t)) {
		dst = AppendValue(AppendShort(dst, name), t[name])
	}
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// AppendValue appends one value of a table or an array, prefixed with its type tag.
func AppendValue(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, 'V')
	case bool:
		if v {
			return append(dst, 't', 1)
		}
		return append(dst, 't', 0)
	case int8:
		return append(dst, 'b', byte(v))
	case uint8:
		return append(dst, 'B', v)
	case int16:
		return binary.BigEndian.AppendUint16(append(dst, 's'), uint16(v))
	case uint16:
		return binary.BigEndian.AppendUint16(append(dst, 'u'), v)
	case int32:
		return binary.BigEndian.AppendUint32(append(dst, 'I'), uint32(v))
	case uint32:
		return binary.BigEndian.AppendUint32(append(dst, 'i'), v)
	case int64:
		return binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(v))
	case int:
		return AppendValue(dst, int64(v))
	case uint64:
		if v <= math.MaxInt64 {
			return AppendValue(dst, int64(v))
		}
		return AppendValue(dst, fmt.Sprint(v))
	case float32:
		return binary.BigEndian.AppendUint32(append(dst, 'f'), math.Float32bits(v))
	case float64:
		return binary.BigEndian.AppendUint64(append(dst, 'd'), math.Float64bits(v))
	case Decimal:
		return binary.BigEndian.AppendUint32(append(dst, 'D', v.Scale), uint32(v.Value))
	case time.Time:
		return binary.BigEndian.AppendUint64(append(dst, 'T'), uint64(v.Unix()))
	case string:
		return append(binary.BigEndian.AppendUint32(append(dst, 'S'), uint32(len(v))), v...)
	case []byte:
		return append(binary.BigEndian.AppendUint32(append(dst, 'x'), uint32(len(v))), v...)
	case Table:
		return Append(append(dst, 'F'), v)
	case []any:
		dst = append(dst, 'A')
		at := len(dst)
		dst = append(dst, 0, 0, 0, 0)
		for _, x := range v {
			dst = AppendValue(dst, x)
		}
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
		return dst
	}
	return AppendValue(dst, fmt.Sprint(v))
}

// Each calls f for each field of a validated table, in order, until f returns false. Each value begins with its type
// tag. Nothing is copied.
func Each(table []byte, f func(name, value []byte) bool) {
	if len(table) < 4 {
		return
	}
	for b := table[4:]; len(b) > 0; {
		name, rest, _ := ReadShort(b, true)
		after, err := skipValue(rest, 1)
		if err != nil || !f(name, rest[:len(rest)-len(after)]) {
			return
		}
		b = after
	}
}

// Integer converts a value of any integer type to int64.
func Integer(value any) (n int64, ok bool) {
	switch v := value.(type) {
	case int8:
		return int64(v), true
	case uint8:
		return int64(v), true
	case int16:
		return int64(v), true
	case uint16:
		return int64(v), true
	case int32:
		return int64(v), true
	case uint32:
		return int64(v), true
	case int64:
		return v, true
	case uint64:
		return int64(v), v <= math.MaxInt64
	}
	return 0, false
}

// Skip validates the table at the start of b and returns what follows it. It does not allocate.
func Skip(b []byte) (rest []byte, err error) { return skipTable(b, 1) }

// Decode decodes a table that Skip has validated.
func Decode(b []byte) Table { return table(b[4:]) }

// DecodeValue decodes a value that Each has returned.
func DecodeValue(b []byte) any {
	v, _ := value(b)
	return v
}

// ReadShort reads a string with a one-byte length. The argument ok is the result of the previous read, so that calls
// can be chained: if it is false, this read fails too.
func ReadShort(b []byte, ok bool) (s, rest []byte, still bool) {
	if !ok || len(b) < 1 || len(b) < 1+int(b[0]) {
		return nil, nil, false
	}
	n := 1 + int(b[0])
	return b[1:n:n], b[n:], true
}

// AppendShort appends a string with a one-byte length. It truncates s to 255 bytes, at a character boundary.
func AppendShort[S string | []byte](dst []byte, s S) []byte {
	n := len(s)
	if n > 255 {
		n = 255
		for n > 252 && !utf8.RuneStart(s[n]) {
			n--
		}
	}
	return append(append(dst, byte(n)), s[:n]...)
}
