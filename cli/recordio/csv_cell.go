package recordio

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// field describes a top-level field of the schema, or the whole schema if the name is empty.
func (e *partEncoder) field(name string) format.Field {
	if e == nil {
		return format.Field{Text: true}
	}
	return e.selected.Field(name)
}

// whole converts a cell that is a whole key or value to the input of encode.
func (e *partEncoder) whole(cell string) []byte {
	if e == nil {
		return []byte(cell)
	}
	return appendCell(nil, cell, e.field(""))
}

// appendCell appends a cell as the JSON that a field expects. If it is not that, the encoder rejects the string.
func appendCell(b []byte, cell string, f format.Field) []byte {
	switch {
	case cell == "" && f.Nullable:
		return append(b, "null"...)
	case f.Text:
	case strings.EqualFold(cell, "true"), strings.EqualFold(cell, "false"):
		return append(b, strings.ToLower(cell)...)
	case json.Valid([]byte(cell)):
		return append(b, cell...)
	}
	return appendString(b, cell)
}

// appendString appends a JSON string, without json.Marshal's escapes for HTML.
func appendString(b []byte, s string) []byte {
	out := bytes.NewBuffer(b)
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	_ = e.Encode(s)
	return out.Bytes()[:out.Len()-len("\n")]
}
