package protobuf

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// writeItems writes a list or a message with one item on each line.
func writeItems[E any](b *strings.Builder, brackets string, items []E, write func(E)) {
	b.WriteByte(brackets[0])
	for i, item := range items {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteByte('\n')
		write(item)
	}
	if len(items) > 0 {
		b.WriteByte('\n')
	}
	b.WriteByte(brackets[1])
}

// writeValue writes one value of an interpreted option in the form that newOption describes.
func writeValue(b *strings.Builder, f protoreflect.FieldDescriptor, value protoreflect.Value) {
	switch v := value.Interface().(type) {
	case string:
		b.WriteString(quote(v, false))
	case []byte:
		b.WriteString(quote(string(v), false))
	case float32:
		b.WriteString(formatFloat(float64(v), 32))
	case float64:
		b.WriteString(formatFloat(v, 64))
	case protoreflect.EnumNumber:
		if known := f.Enum().Values().ByNumber(v); known != nil {
			b.WriteString(string(known.Name()))
		} else {
			fmt.Fprint(b, v)
		}
	case protoreflect.List:
		writeItems(b, "[]", slices.Collect(each(v)), func(item protoreflect.Value) { writeValue(b, f, item) })
	case protoreflect.Map:
		var keys []protoreflect.MapKey
		for key := range v.Range {
			keys = append(keys, key)
		}
		sortBy(keys, protoreflect.MapKey.String)
		writeItems(b, "[]", keys, func(key protoreflect.MapKey) {
			b.WriteString("{\nkey: ")
			writeValue(b, f.MapKey(), key.Value())
			b.WriteString(",\nvalue: ")
			writeValue(b, f.MapValue(), v.Get(key))
			b.WriteString("\n}")
		})
	case protoreflect.Message:
		writeItems(b, "{}", populated(v), func(field protoreflect.FieldDescriptor) {
			b.WriteString(field.TextName() + ": ")
			writeValue(b, field, v.Get(field))
		})
	default:
		fmt.Fprint(b, v)
	}
}

// populated lists the fields that are set, by number.
func populated(m protoreflect.Message) (fields []protoreflect.FieldDescriptor) {
	for f := range m.Range {
		fields = append(fields, f)
	}
	sortBy(fields, protoreflect.FieldDescriptor.Number)
	return fields
}

func formatFloat(v float64, bits int) string {
	if v == 0 && math.Signbit(v) {
		return "-0.0" // -0 would be parsed as the integer 0
	}
	return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(v, 'g', -1, bits), "+"))
}

// quote returns a string literal, with only the escape sequences that all Protobuf parsers know.
func quote(s string, asciiOnly bool) string {
	const special, escaped = "\"\\\n\r\t", `"\nrt`
	b := append(make([]byte, 0, len(s)+2), '"')
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		switch i := strings.IndexByte(special, s[0]); {
		case i >= 0:
			b = append(b, '\\', escaped[i])
		case unicode.IsControl(r) || r == utf8.RuneError || (asciiOnly && size > 1):
			for _, c := range []byte(s[:size]) {
				b = append(b, '\\', '0'+c>>6, '0'+c>>3&7, '0'+c&7)
			}
		default:
			b = append(b, s[:size]...)
		}
		s = s[size:]
	}
	return string(append(b, '"'))
}
