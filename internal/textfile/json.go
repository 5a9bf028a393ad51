package textfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// WithLocation adds line and column to an error of encoding/json.
func WithLocation(b []byte, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); {
	case errors.Is(err, io.EOF):
		return errors.New("the file is empty")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%s: the file ends too early", Location(b, len(b)))
	case errors.As(err, &syntax):
		at := max(int(syntax.Offset)-1, 0)
		return fmt.Errorf("%s: %w%s", Location(b, at), err, syntaxHint(b, at))
	case errors.As(err, &kind):
		field := cmp.Or(kind.Field, "the document")
		return fmt.Errorf("%s: %s is %s, and must be %s",
			Location(b, max(int(kind.Offset)-1, 0)), field, valueName(kind.Value), kindName(kind))
	case unknown:
		return fmt.Errorf("%s: the field %s is not known", Location(b, max(bytes.Index(b, []byte(name)), 0)), name)
	}
	return err
}

func kindName(e *json.UnmarshalTypeError) string {
	switch e.Type.Kind().String() {
	case "int", "int8", "int16", "int32", "int64", "uint", "uint8", "uint16", "uint32", "uint64":
		return "a whole number"
	case "float32", "float64":
		return "a number"
	case "bool":
		return "true or false"
	case "slice", "array":
		return "a list"
	case "struct", "map":
		return "an object"
	}
	return "a string"
}

// valueName describes the Value of a json.UnmarshalTypeError.
func valueName(value string) string {
	if number, ok := strings.CutPrefix(value, "number "); ok {
		return number
	}
	return cmp.Or(map[string]string{"array": "a list", "object": "an object", "bool": "a boolean"}[value], "a "+value)
}

// syntaxHint explains common mistakes in JSON.
func syntaxHint(b []byte, at int) string {
	if at >= len(b) {
		return ""
	}
	before := bytes.TrimRight(b[:at], " \t\r\n")
	switch {
	case (b[at] == ']' || b[at] == '}') && bytes.HasSuffix(before, []byte(",")):
		return " (remove the trailing comma)"
	case b[at] == '/' || b[at] == '#':
		return " (JSON has no comments)"
	case b[at] == '`':
		return " (leave out the code fence)"
	case b[at] == '\'':
		return " (JSON has double quotes only)"
	}
	return ""
}

// Location returns line and column of an offset, as editors count them.
func Location(b []byte, at int) string {
	before := b[:min(at, len(b))]
	line := 1 + bytes.Count(before, []byte("\n"))
	return fmt.Sprintf("line %d, column %d", line, 1+len([]rune(string(before[bytes.LastIndexByte(before, '\n')+1:]))))
}
