package amqp10

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// These types, and those of Go that Append lists, stand for values that are to be encoded.
type (
	Symbol  string
	Symbols []string // an array of symbols
	Strings []string // an array of strings
	Maps    []Map    // an array of maps
	Map     []any    // keys and values, alternating
	UUID    [16]byte

	// Described is a value with a numeric descriptor.
	Described struct {
		Descriptor Descriptor
		Value      any
	}
)

// Composite returns a described list, such as a performative.
func Composite(d Descriptor, fields ...any) Described { return Described{d, fields} }

// Append encodes a value. A []any becomes a list, and a Value is copied. Invalid UTF-8 in a string is replaced.
func Append(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, codeNull)
	case Value:
		if len(v) == 0 {
			return append(dst, codeNull)
		}
		return append(dst, v...)
	case bool:
		return appendBool(dst, v)
	case uint8:
		return append(dst, codeUbyte, v)
	case int8:
		return append(dst, codeByte, byte(v))
	case uint16:
		return binary.BigEndian.AppendUint16(append(dst, codeUshort), v)
	case int16:
		return binary.BigEndian.AppendUint16(append(dst, codeShort), uint16(v))
	case uint32:
		return appendUint(dst, v)
	case int32:
		return binary.BigEndian.AppendUint32(append(dst, codeInt), uint32(v))
	case uint64:
		return binary.BigEndian.AppendUint64(append(dst, codeUlong), v)
	case int64:
		return binary.BigEndian.AppendUint64(append(dst, codeLong), uint64(v))
	case float32:
		return binary.BigEndian.AppendUint32(append(dst, codeFloat), math.Float32bits(v))
	case float64:
		return binary.BigEndian.AppendUint64(append(dst, codeDouble), math.Float64bits(v))
	case time.Time:
		return binary.BigEndian.AppendUint64(append(dst, codeTimestamp), uint64(v.UnixMilli()))
	case UUID:
		return append(append(dst, codeUUID), v[:]...)
	case []byte:
		return appendVariable(dst, codeBinary, v)
	case string:
		return appendVariable(dst, codeString, validText(v))
	case Symbol:
		return appendVariable(dst, codeSymbol, asciiText(string(v)))
	case Described:
		return Append(appendDescriptor(dst, v.Descriptor), v.Value)
	case *Error:
		if v == nil {
			return append(dst, codeNull)
		}
		return Append(dst, Composite(DescribesError, v.Condition, v.Description))
	}
	return appendCompound(dst, v)
}

func appendCompound(dst []byte, v any) []byte {
	switch v := v.(type) {
	case []any:
		return appendItems(append(dst, codeList|wide), v)
	case Map:
		return appendItems(append(dst, codeMap|wide), v)
	case map[string]any:
		var m Map
		for _, key := range slices.Sorted(maps.Keys(v)) {
			m = append(m, key, v[key])
		}
		return appendCompound(dst, m)
	case Symbols:
		return appendArray(dst, codeSymbol|wide, v, appendWideText)
	case Strings:
		return appendArray(dst, codeString|wide, v, appendWideText)
	case Maps:
		return appendArray(dst, codeMap|wide, v, appendItems)
	}
	panic(fmt.Sprintf("amqp10: cannot encode a %T", v))
}

func appendItems(dst []byte, items Map) []byte {
	dst, at := beginItems(dst)
	for _, item := range items {
		dst = Append(dst, item)
	}
	return endItems(dst, at, len(items))
}

func appendArray[T any](dst []byte, code byte, elements []T, add func([]byte, T) []byte) []byte {
	dst, at := beginItems(append(dst, codeArray|wide))
	dst = append(dst, code)
	for _, element := range elements {
		dst = add(dst, element)
	}
	return endItems(dst, at, len(elements))
}

// beginItems leaves room for the size and count of a list, map or array, which endItems fills in.
func beginItems(dst []byte) (_ []byte, at int) { return append(dst, 0, 0, 0, 0, 0, 0, 0, 0), len(dst) }

func endItems(dst []byte, at, count int) []byte {
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	binary.BigEndian.PutUint32(dst[at+4:], uint32(count))
	return dst
}

// beginShort begins a composite of less than 255 bytes, whose size endShort fills in.
func beginShort(dst []byte, d Descriptor, fields byte) (_ []byte, at int) {
	dst = append(appendDescriptor(dst, d), codeList, 0, fields)
	return dst, len(dst) - 2
}

func endShort(dst []byte, at int) []byte {
	dst[at] = byte(len(dst) - at - 1)
	return dst
}

func appendDescriptor(dst []byte, d Descriptor) []byte {
	if d > math.MaxUint8 {
		return binary.BigEndian.AppendUint64(append(dst, codeDescribed, codeUlong), uint64(d))
	}
	return append(dst, codeDescribed, codeSmallUlong, byte(d))
}

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, codeTrue)
	}
	return append(dst, codeFalse)
}

func appendUint(dst []byte, n uint32) []byte {
	if n <= math.MaxUint8 {
		return append(dst, codeSmallUint, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeUint), n)
}

func appendVariable[T string | []byte](dst []byte, code byte, content T) []byte {
	return append(appendSize(dst, code, len(content)), content...)
}

// appendSize appends what precedes the content of a binary, string or symbol.
func appendSize(dst []byte, code byte, size int) []byte {
	if size <= math.MaxUint8 {
		return append(dst, code, byte(size))
	}
	return binary.BigEndian.AppendUint32(append(dst, code|wide), uint32(size))
}

func appendWideText(dst []byte, s string) []byte {
	s = validText(s)
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(s))), s...)
}

func validText(s string) string { return strings.ToValidUTF8(s, "\ufffd") }

// asciiText percent-encodes a name that is not ASCII, because Qpid Proton cannot decode such a symbol.
func asciiText(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return Escape(s)
	}
	return s
}
