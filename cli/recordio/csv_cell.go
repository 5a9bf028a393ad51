package recordio

import (
	"bytes"
	"encoding/json"
	"slices"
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

// fieldNames returns the name of the schema's field for each column. A column without a field of exactly its name gets
// one that differs only in case, unless another column has that field.
func (e *partEncoder) fieldNames(columns []string) []string {
	if e == nil {
		return columns
	}
	declared, names := e.selected.FieldNames(), slices.Clone(columns)
	for i, column := range columns {
		similar := slices.IndexFunc(declared, func(field string) bool { return strings.EqualFold(field, column) })
		if similar >= 0 && !slices.Contains(declared, column) && !slices.Contains(names, declared[similar]) {
			names[i] = declared[similar]
		}
	}
	return names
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
