package rocketmq

import (
	"encoding/binary"
	"strconv"
)

// Writer appends the prefix and the header of a frame to a buffer, field by field, without other allocations.
type Writer struct {
	b        []byte
	start    int // where the frame begins in b
	fields   int // where the fields begin in b
	encoding Encoding
}

// Begin starts a frame with the header of c. The caller may add more fields, and must call End.
func (c *Command) Begin(dst []byte) Writer {
	w := Writer{start: len(dst), encoding: c.Encoding}
	b := append(dst, make([]byte, PrefixSize)...)
	if c.Encoding == EncodingBinary {
		b = binary.BigEndian.AppendUint16(b, uint16(c.Code))
		b = append(b, byte(c.Language))
		b = binary.BigEndian.AppendUint16(b, uint16(c.Version))
		b = binary.BigEndian.AppendUint32(b, uint32(c.Opaque))
		b = binary.BigEndian.AppendUint32(b, uint32(c.Flag))
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(c.Remark))), c.Remark...)
		b = append(b, 0, 0, 0, 0)
	} else {
		b = strconv.AppendInt(append(b, `{"code":`...), int64(c.Code), 10)
		b = append(append(b, `,"language":"`...), c.Language.String()...)
		b = strconv.AppendInt(append(b, `","version":`...), int64(c.Version), 10)
		b = strconv.AppendInt(append(b, `,"opaque":`...), int64(c.Opaque), 10)
		b = strconv.AppendInt(append(b, `,"flag":`...), int64(c.Flag), 10)
		if c.Remark != "" {
			b = appendQuoted(append(b, `,"remark":`...), c.Remark)
		}
		b = append(b, `,"extFields":{`...)
	}
	w.b, w.fields = b, len(b)
	for _, f := range c.Fields {
		appendField(&w, f.Name, f.Value)
	}
	return w
}

// Text adds a field.
func (w *Writer) Text(name, value string) { appendField(w, name, value) }

// Bytes adds a field.
func (w *Writer) Bytes(name string, value []byte) { appendField(w, name, value) }

// Int adds a field.
func (w *Writer) Int(name string, value int64) {
	var digits [20]byte
	appendField(w, name, strconv.AppendInt(digits[:0], value, 10))
}

func appendField[N, V string | []byte](w *Writer, name N, value V) {
	b := w.b
	if w.encoding == EncodingBinary {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(name))), name...)
		w.b = append(binary.BigEndian.AppendUint32(b, uint32(len(value))), value...)
		return
	}
	if len(b) > w.fields {
		b = append(b, ',')
	}
	w.b = appendQuoted(append(appendQuoted(b, name), ':'), value)
}

// End completes the header and returns the buffer. A body of the given size must follow.
func (w *Writer) End(bodySize int) []byte {
	b := w.b
	if w.encoding == EncodingBinary {
		binary.BigEndian.PutUint32(b[w.fields-4:], uint32(len(b)-w.fields))
	} else {
		b = append(b, "}}"...)
	}
	header := len(b) - w.start - PrefixSize
	binary.BigEndian.PutUint32(b[w.start:], uint32(4+header+bodySize))
	binary.BigEndian.PutUint32(b[w.start+4:], uint32(w.encoding)<<24|uint32(header))
	return b
}

const hexDigits = "0123456789ABCDEF"

// appendQuoted appends a JSON string. Bytes that are not UTF-8 are kept, and clients replace them.
func appendQuoted[T string | []byte](dst []byte, text T) []byte {
	dst = append(dst, '"')
	plain := 0 // the start of the bytes that need no escape and are not appended yet
	for i := range len(text) {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		dst = append(dst, text[plain:i]...)
		plain = i + 1
		if c < ' ' {
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		} else {
			dst = append(dst, '\\', c)
		}
	}
	return append(append(dst, text[plain:]...), '"')
}
