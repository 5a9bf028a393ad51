package recordio

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/serde"
)

// JSONLine writes JSON objects, one to a line, with the fields in the order of the calls. The bytes are those of
// encoding/json without HTML escapes, whose reflection would take most of a command's time. Field names are not
// escaped. The zero value is ready, and is not safe for concurrent use.
type JSONLine struct {
	b   []byte // the unfinished object
	err error  // the first value that could not be encoded

	// The last schema that was described, and its JSON. The next record usually has the same one.
	schema     schemaUse
	schemaJSON []byte
}

// schemaUse determines a serde.Origin that has neither warnings nor a payload.
type schemaUse struct {
	serde.Info
	message string
}

// End finishes the object and writes it. The next field begins a new one.
func (l *JSONLine) End(w io.Writer) error {
	line, err := append(l.b, '}', '\n'), l.err
	l.b = line[:0]
	l.err = nil
	if err == nil {
		_, err = w.Write(line)
	}
	return err
}

// field begins a field.
func (l *JSONLine) field(name, suffix string) {
	switch {
	case len(l.b) == 0:
		l.b = append(l.b, '{')
	case l.b[len(l.b)-1] != '{':
		l.b = append(l.b, ',')
	}
	l.b = append(l.b, '"')
	l.b = append(l.b, name...)
	l.b = append(l.b, suffix...)
	l.b = append(l.b, '"', ':')
}

// Int adds a number.
func (l *JSONLine) Int(name string, n int64) {
	l.field(name, "")
	l.b = strconv.AppendInt(l.b, n, 10)
}

// Bool adds true or false.
func (l *JSONLine) Bool(name string, value bool) {
	l.field(name, "")
	l.b = strconv.AppendBool(l.b, value)
}

// Text adds a string.
func (l *JSONLine) Text(name, text string) {
	l.field(name, "")
	l.quote([]byte(text))
}

// OptionalText adds a string unless it is empty.
func (l *JSONLine) OptionalText(name, text string) {
	if text != "" {
		l.Text(name, text)
	}
}

// Any adds what encoding/json makes of a value. It is much slower than the other methods.
func (l *JSONLine) Any(name string, value any) {
	l.field(name, "")
	l.encode(value)
}

// Bytes adds a string, or null for nil. Bytes that are not valid UTF-8 are base64-encoded in the field NAME_base64.
func (l *JSONLine) Bytes(name string, b []byte) {
	switch {
	case b == nil:
		l.field(name, "")
		l.b = append(l.b, "null"...)
	case utf8.Valid(b):
		l.field(name, "")
		l.quote(b)
	default:
		l.field(name, "_base64")
		l.b = append(l.b, '"')
		l.b = base64.StdEncoding.AppendEncode(l.b, b)
		l.b = append(l.b, '"')
	}
}

// Decoded is like Bytes, but embeds decoded data as JSON, with its origin in the field NAME_schema. For bytes that
// could not be decoded, the field NAME_error has the reason.
func (l *JSONLine) Decoded(name string, raw []byte, d serde.Decoded) {
	if d.JSON != nil {
		l.field(name, "")
		l.compact(d.JSON)
		l.field(name, "_schema")
		l.origin(d, name == "key")
		return
	}
	l.Bytes(name, raw)
	if d.Err != nil {
		l.Text(name+"_error", d.Err.Error())
	}
}

// compact appends a JSON value without its white space.
func (l *JSONLine) compact(value []byte) {
	out := bytes.NewBuffer(l.b)
	if err := json.Compact(out, value); err != nil && l.err == nil {
		l.err = err
	}
	l.b = out.Bytes()
}

// origin appends the description of a decoded key or value.
func (l *JSONLine) origin(d serde.Decoded, key bool) {
	origin := d.Origin(key)
	if origin.Warnings != nil || origin.Payload != nil {
		l.encode(origin)
		return
	}

	use := schemaUse{d.Info, d.Message}
	if l.schemaJSON != nil && l.schema == use {
		l.b = append(l.b, l.schemaJSON...)
		return
	}
	start := len(l.b)
	l.encode(origin)
	l.schema = use
	l.schemaJSON = bytes.Clone(l.b[start:])
}

// objects adds an array of objects. The function fill adds the fields of each.
func (l *JSONLine) objects(name string, count int, fill func(i int)) {
	l.field(name, "")
	l.b = append(l.b, '[')
	for i := range count {
		if i > 0 {
			l.b = append(l.b, ',')
		}
		l.b = append(l.b, '{')
		fill(i)
		l.b = append(l.b, '}')
	}
	l.b = append(l.b, ']')
}

// quote appends a string literal.
func (l *JSONLine) quote(text []byte) {
	// encoding/json has its own escapes for invalid UTF-8, and for the two line separators of Unicode.
	quoted, err := jsontext.AppendQuote(l.b, text)
	if err != nil || bytes.Contains(text, []byte("\u2028")) || bytes.Contains(text, []byte("\u2029")) {
		l.encode(string(text))
		return
	}
	l.b = quoted
}

// encode appends a value with encoding/json.
func (l *JSONLine) encode(value any) {
	out := bytes.NewBuffer(l.b)
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil && l.err == nil {
		l.err = err
	}
	l.b = bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
