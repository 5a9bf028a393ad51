package amqp

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// MethodID is a class and the number of one of its methods: class<<16 | number.
type MethodID uint32

// Class is the number of the method's class.
func (id MethodID) Class() uint16 { return uint16(id >> 16) }

// Method is the number of the method in its class.
func (id MethodID) Method() uint16 { return uint16(id) }

// HasContent reports whether content frames follow the method.
func (id MethodID) HasContent() bool { return byID[id] != nil && byID[id].content }

// String is the method's name in the protocol: "queue.declare-ok".
func (id MethodID) String() string {
	if m := byID[id]; m != nil {
		return m.name
	}
	return fmt.Sprintf("method %d.%d", id.Class(), id.Method())
}

// method is a row of the method table. The field zero holds a zero value of the method's struct, from which init
// derives the remaining fields.
type method struct {
	class, id uint16
	zero      any
	content   bool

	name   string
	typ    reflect.Type
	fields []field
}

type field struct {
	typ      reflect.Type
	reserved bool
}

var (
	byID   = map[MethodID]*method{}
	byType = map[reflect.Type]*method{}
)

func init() {
	for i := range methods {
		m := &methods[i]
		m.typ = reflect.TypeOf(m.zero)
		for f := range m.typ.Fields() {
			m.fields = append(m.fields, field{f.Type, f.Name == "_"})
		}
		m.name = methodName(m.typ.Name())
		byID[MethodID(m.class)<<16|MethodID(m.id)] = m
		byType[reflect.PointerTo(m.typ)] = m
	}
}

// methodName converts "QueueDeclareOk" to "queue.declare-ok".
func methodName(typ string) string {
	var b strings.Builder
	words := 0
	for i, r := range typ {
		if r >= 'A' && r <= 'Z' {
			if words++; i > 0 {
				b.WriteByte(".-"[min(words-2, 1)])
			}
			r += 'a' - 'A'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// ReadMethodID reads the beginning of a method frame's payload. The arguments follow.
func ReadMethodID(payload []byte) (id MethodID, arguments []byte, err error) {
	if len(payload) < 4 {
		return 0, nil, Errorf(SyntaxError, "a method frame of %d bytes is too short", len(payload))
	}
	return MethodID(binary.BigEndian.Uint32(payload)), payload[4:], nil
}

// ReadMethod reads the payload of a method frame. It returns a pointer to the method's struct, which shares no memory with the payload.
func ReadMethod(payload []byte) (any, error) {
	id, b, err := ReadMethodID(payload)
	if err != nil {
		return nil, err
	}
	m := byID[id]
	if m == nil {
		return nil, Errorf(CommandInvalid, "unknown %v", id)
	}
	out := reflect.New(m.typ)
	bits := 0 // how many bits of b[0] were read
	for i, f := range m.fields {
		if f.typ.Kind() == reflect.Bool {
			if bits == 8 {
				b, bits = b[1:], 0
			}
			if len(b) == 0 {
				return nil, truncated(id)
			}
			if !f.reserved {
				out.Elem().Field(i).SetBool(b[0]>>bits&1 != 0)
			}
			bits++
			continue
		}
		if bits > 0 {
			b, bits = b[1:], 0
		}
		var v any
		if v, b, err = readField(b, f.typ); err != nil {
			return nil, Errorf(SyntaxError, "%v: %v", id, err)
		}
		if !f.reserved {
			out.Elem().Field(i).Set(reflect.ValueOf(v))
		}
	}
	return out.Interface(), nil
}

func truncated(id MethodID) error { return Errorf(SyntaxError, "%v ends too early", id) }

// Table is a field table.
type Table = fieldtable.Table

// ReadTable reads a field table, which begins with its size.
func ReadTable(b []byte) (t Table, rest []byte, err error) {
	t, rest, err = fieldtable.Read(b)
	return t, rest, syntaxError(err)
}

// syntaxError wraps an error of package fieldtable in an *Error with the code SyntaxError. It returns nil for nil.
func syntaxError(err error) error {
	if err == nil {
		return nil
	}
	return &Error{Code: SyntaxError, Text: err.Error()}
}

var tableType = reflect.TypeFor[Table]()

// readField reads a field that is not a bit.
func readField(b []byte, typ reflect.Type) (v any, rest []byte, err error) {
	if typ == tableType {
		return ReadTable(b)
	}
	size := 0
	switch typ.Kind() {
	case reflect.String:
		if len(b) > 0 {
			size = 1 + int(b[0])
		}
	case reflect.Slice:
		if len(b) >= 4 {
			size = int(min(uint64(binary.BigEndian.Uint32(b)), uint64(len(b)))) + 4
		}
	default:
		size = int(typ.Size())
	}
	if size == 0 || len(b) < size {
		return nil, nil, Errorf(SyntaxError, "the arguments end too early")
	}
	switch typ.Kind() {
	case reflect.Uint8:
		v = b[0]
	case reflect.Uint16:
		v = binary.BigEndian.Uint16(b)
	case reflect.Uint32:
		v = binary.BigEndian.Uint32(b)
	case reflect.Uint64:
		v = binary.BigEndian.Uint64(b)
	case reflect.String:
		v = string(b[1:size])
	case reflect.Slice:
		v = append([]byte(nil), b[4:size]...)
	}
	return v, b[size:], nil
}

// AppendMethod appends a complete method frame. m is a pointer to one of the structs in methods.go. Short strings are
// truncated to 255 bytes.
func AppendMethod(dst []byte, channel uint16, m any) []byte {
	v := reflect.ValueOf(m)
	row := byType[v.Type()]
	if row == nil {
		panic(fmt.Sprintf("wire: %T is no pointer to a method", m))
	}
	at := len(dst)
	dst = beginFrame(dst, FrameMethod, channel)
	dst = binary.BigEndian.AppendUint16(dst, row.class)
	dst = binary.BigEndian.AppendUint16(dst, row.id)
	bits := 0 // bits used in the last byte
	for i, f := range row.fields {
		x := v.Elem().Field(i)
		if f.typ.Kind() == reflect.Bool {
			if bits%8 == 0 {
				dst = append(dst, 0)
			}
			if x.Bool() {
				dst[len(dst)-1] |= 1 << (bits % 8)
			}
			bits++
			continue
		}
		bits = 0
		switch f.typ.Kind() {
		case reflect.Uint8:
			dst = append(dst, byte(x.Uint()))
		case reflect.Uint16:
			dst = binary.BigEndian.AppendUint16(dst, uint16(x.Uint()))
		case reflect.Uint32:
			dst = binary.BigEndian.AppendUint32(dst, uint32(x.Uint()))
		case reflect.Uint64:
			dst = binary.BigEndian.AppendUint64(dst, x.Uint())
		case reflect.String:
			dst = fieldtable.AppendShort(dst, x.String())
		case reflect.Slice:
			dst = binary.BigEndian.AppendUint32(dst, uint32(x.Len()))
			dst = append(dst, x.Bytes()...)
		case reflect.Map:
			dst = fieldtable.Append(dst, x.Interface().(Table))
		}
	}
	return endFrame(dst, at)
}
