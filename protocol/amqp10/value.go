// Package amqp10 encodes and decodes AMQP 1.0 values, frames and messages, and converts messages to and from the
// properties of AMQP 0-9-1, in which queues store them. It does no I/O.
//
// Input is validated once and then read in place, so decoding allocates nothing for the values that a caller ignores.
// Errors are *Error.
package amqp10

import (
	"encoding/binary"
	"iter"
	"math"
	"unicode/utf8"
)

// Format codes. The high four bits of a code determine how the size of its value is encoded.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBool       = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wide turns a code whose size has one byte into the code whose size has four.
	wide = 0x10
)

// Type is the type of a value, whichever of its encodings was used.
type Type uint8

const (
	TypeNull Type = iota + 1
	TypeBool
	TypeUbyte
	TypeUshort
	TypeUint
	TypeUlong
	TypeByte
	TypeShort
	TypeInt
	TypeLong
	TypeTimestamp
	TypeFloat
	TypeDouble
	TypeDecimal
	TypeChar
	TypeUUID
	TypeBinary
	TypeString
	TypeSymbol
	TypeList
	TypeMap
	TypeArray
	TypeDescribed
)

var types = [256]Type{
	codeDescribed: TypeDescribed, codeNull: TypeNull, codeTrue: TypeBool, codeFalse: TypeBool, codeBool: TypeBool,
	codeUbyte: TypeUbyte, codeUshort: TypeUshort, codeByte: TypeByte, codeShort: TypeShort,
	codeUint0: TypeUint, codeSmallUint: TypeUint, codeUint: TypeUint,
	codeUlong0: TypeUlong, codeSmallUlong: TypeUlong, codeUlong: TypeUlong,
	codeSmallInt: TypeInt, codeInt: TypeInt, codeSmallLong: TypeLong, codeLong: TypeLong,
	codeFloat: TypeFloat, codeDouble: TypeDouble, codeChar: TypeChar, codeTimestamp: TypeTimestamp, codeUUID: TypeUUID,
	codeDecimal32: TypeDecimal, codeDecimal64: TypeDecimal, codeDecimal128: TypeDecimal,
	codeBinary: TypeBinary, codeBinary | wide: TypeBinary, codeString: TypeString, codeString | wide: TypeString,
	codeSymbol: TypeSymbol, codeSymbol | wide: TypeSymbol,
	codeList0: TypeList, codeList: TypeList, codeList | wide: TypeList,
	codeMap: TypeMap, codeMap | wide: TypeMap, codeArray: TypeArray, codeArray | wide: TypeArray,
}

// widths maps the high four bits of a code to the size of a fixed-size value, or else to the size of the value's size.
var widths = [16]int{5: 1, 6: 2, 7: 4, 8: 8, 9: 16, 0xa: 1, 0xb: 4, 0xc: 1, 0xd: 4, 0xe: 1, 0xf: 4}

const (
	// MaxDepth limits the nesting of lists, maps, arrays and described values.
	MaxDepth = 100
	// maxEmptyElements limits the length of an array whose elements take no bytes.
	maxEmptyElements = 1 << 16
)

// Value is one valid encoded value, beginning with its format code. An empty Value is absent, and reads as null.
type Value []byte

var errTruncated = Errorf(DecodeError, "a value is truncated, or its size is wrong")

// ReadValue validates the value at the start of b. The results share memory with b.
func ReadValue(b []byte) (v Value, rest []byte, err error) { return checker{}.read(b) }

// readContent is like ReadValue for a part of a message. As in RabbitMQ, its strings may have any bytes.
func readContent(b []byte) (v Value, rest []byte, err error) {
	return checker{anyStrings: true}.read(b)
}

// checker validates values.
type checker struct {
	anyStrings bool // only symbols must be UTF-8
}

func (k checker) read(b []byte) (v Value, rest []byte, err error) {
	if rest, err = k.check(b, 0); err != nil {
		return nil, nil, err
	}
	n := len(b) - len(rest)
	return b[:n:n], rest, nil
}

func (k checker) check(b []byte, depth int) (rest []byte, err error) {
	code, b, depth, err := k.checkConstructor(b, depth)
	if err != nil {
		return nil, err
	}
	return k.checkContent(code, b, depth)
}

// checkConstructor reads any descriptors, each of which counts as a level of nesting, and the format code.
func (k checker) checkConstructor(b []byte, depth int) (code byte, rest []byte, nested int, err error) {
	for ; depth <= MaxDepth; depth++ {
		switch {
		case len(b) == 0:
			return 0, nil, 0, errTruncated
		case types[b[0]] == 0:
			return 0, nil, 0, Errorf(DecodeError, "unknown format code %#x", b[0])
		case b[0] != codeDescribed:
			return b[0], b[1:], depth, nil
		}
		if b, err = k.check(b[1:], depth+1); err != nil {
			return 0, nil, 0, err
		}
	}
	return 0, nil, 0, Errorf(DecodeError, "values are nested more than %d levels deep", MaxDepth)
}

func (k checker) checkContent(code byte, b []byte, depth int) (rest []byte, err error) {
	content, rest, ok := cutContent(code, b)
	switch t := types[code]; {
	case !ok:
		return nil, errTruncated
	case (t == TypeSymbol || (t == TypeString && !k.anyStrings)) && !utf8.Valid(content):
		return nil, Errorf(DecodeError, "a string or symbol is not valid UTF-8")
	case code >= codeList:
		return rest, k.checkElements(code, content, depth+1)
	}
	return rest, nil
}

func (k checker) checkElements(code byte, b []byte, depth int) (err error) {
	width := widths[code>>4]
	if len(b) < width {
		return errTruncated
	}
	count, b := unsigned(b[:width]), b[width:]
	switch {
	case types[code] == TypeMap && count%2 != 0:
		return Errorf(DecodeError, "a map has a key without a value")
	case types[code] != TypeArray:
		for ; count > 0 && err == nil; count-- {
			b, err = k.check(b, depth)
		}
	case count > 0 || len(b) > 0: // some clients omit the constructor of an empty array
		code, b, depth, err = k.checkConstructor(b, depth)
		if err == nil && widths[code>>4] == 0 {
			if count > maxEmptyElements {
				return Errorf(DecodeError, "an array has more than %d empty elements", maxEmptyElements)
			}
			count = 0
		}
		for ; count > 0 && err == nil; count-- {
			b, err = k.checkContent(code, b, depth)
		}
	}
	if err == nil && len(b) > 0 {
		return errTruncated
	}
	return err
}

// cutContent splits the bytes after a format code into the value's content, without its size, and the rest.
func cutContent(code byte, b []byte) (content, rest []byte, ok bool) {
	n := widths[code>>4]
	if len(b) < n {
		return nil, nil, false
	}
	if code < codeBinary {
		return b[:n:n], b[n:], true
	}
	size, b := unsigned(b[:n]), b[n:]
	if size > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:size:size], b[size:], true
}

// cut splits valid input into its first value and the rest.
func cut(b []byte) (v Value, rest []byte) {
	rest = skipDescriptors(b)
	_, rest, _ = cutContent(rest[0], rest[1:])
	n := len(b) - len(rest)
	return b[:n:n], rest
}

func skipDescriptors(b []byte) []byte {
	for b[0] == codeDescribed {
		_, b = cut(b[1:])
	}
	return b
}

func unsigned(b []byte) (n uint64) {
	for _, digit := range b {
		n = n<<8 | uint64(digit)
	}
	return n
}

// Type returns the type of the value.
func (v Value) Type() Type {
	if len(v) == 0 {
		return TypeNull
	}
	return types[v[0]]
}

// IsNull reports whether the value is null or absent.
func (v Value) IsNull() bool { return v.Type() == TypeNull }

// IsTrue reports whether the value is the boolean true.
func (v Value) IsTrue() bool {
	return len(v) > 0 && (v[0] == codeTrue || (v[0] == codeBool && v[1] != 0))
}

// Uint returns an unsigned integer of any width.
func (v Value) Uint() (n uint64, ok bool) {
	if t := v.Type(); t < TypeUbyte || t > TypeUlong {
		return 0, false
	}
	return unsigned(v[1:]), true
}

// Int returns any integer that fits into an int64, or a timestamp in Unix ms.
func (v Value) Int() (n int64, ok bool) {
	if t := v.Type(); t >= TypeByte && t <= TypeTimestamp {
		unused := 64 - 8*(len(v)-1)
		return int64(unsigned(v[1:])) << unused >> unused, true
	}
	u, ok := v.Uint()
	return int64(u), ok && u <= math.MaxInt64
}

// Float returns a float or a double.
func (v Value) Float() (f float64, ok bool) {
	switch v.Type() {
	case TypeFloat:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(v[1:]))), true
	case TypeDouble:
		return math.Float64frombits(binary.BigEndian.Uint64(v[1:])), true
	}
	return 0, false
}

// Bytes returns the content of a binary, string or symbol. It returns nil only for other types.
func (v Value) Bytes() []byte {
	if t := v.Type(); t < TypeBinary || t > TypeSymbol {
		return nil
	}
	return v[1+widths[v[0]>>4]:]
}

// Text returns Bytes as a string.
func (v Value) Text() string { return string(v.Bytes()) }

// Described splits a described value. For any other value, the descriptor is absent.
func (v Value) Described() (descriptor, value Value) {
	if v.Type() != TypeDescribed {
		return nil, v
	}
	return cut(v[1:])
}

// items returns the encoded elements of a list, map or array.
func (v Value) items() []byte {
	if len(v) == 0 || v[0] < codeList {
		return nil
	}
	return v[1+2*widths[v[0]>>4]:]
}

// Elements iterates over a list or an array. Null has no elements. Any other value is its own only element, because
// AMQP allows a single value in place of an array. The elements of an array lose their descriptors.
func (v Value) Elements() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		switch b := v.items(); v.Type() {
		case TypeNull:
		case TypeList:
			for more := true; more && len(b) > 0; {
				var element Value
				element, b = cut(b)
				more = yield(element)
			}
		case TypeArray:
			v.arrayElements(yield)
		default:
			yield(v)
		}
	}
}

// count returns the number of elements of an array.
func (v Value) count() uint64 {
	width := widths[v[0]>>4]
	return unsigned(v[1+width:][:width])
}

func (v Value) arrayElements(yield func(Value) bool) {
	count := v.count()
	if count == 0 {
		return
	}
	b := skipDescriptors(v.items())
	code, b := b[0], b[1:]
	for range count {
		_, rest, _ := cutContent(code, b)
		if !yield(append(Value{code}, b[:len(b)-len(rest)]...)) {
			return
		}
		b = rest
	}
}

// Has reports whether one of the Elements is the given symbol or string.
func (v Value) Has(name string) bool {
	for element := range v.Elements() {
		if text := element.Bytes(); text == nil || string(text) == name {
			return text != nil
		}
	}
	return false
}

// Entries iterates over the keys and values of a map. Other types have no entries.
func (v Value) Entries() iter.Seq2[Value, Value] {
	return func(yield func(Value, Value) bool) {
		if v.Type() != TypeMap {
			return
		}
		for b := v.items(); len(b) > 0; {
			var key, value Value
			key, b = cut(b)
			value, b = cut(b)
			if !yield(key, value) {
				return
			}
		}
	}
}

// Get returns the value that a map has for a string or symbol.
func (v Value) Get(name string) Value {
	for key, value := range v.Entries() {
		if string(key.Bytes()) == name {
			return value
		}
	}
	return nil
}
