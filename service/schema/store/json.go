package store

import (
	"bytes"
	"encoding/json"
)

// MaxValues limits the elements and members of a request or a record. Each needs much more memory than its text.
const MaxValues = 100_000

// HasTooManyValues reports whether a JSON text exceeds MaxValues. A schema is a string, and counts once.
func HasTooManyValues(text []byte) bool {
	if len(text) <= MaxValues {
		return false
	}
	commas, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			commas++
		}
	}
	return commas >= MaxValues
}

// Encode returns JSON without Go's escapes for HTML, as Confluent writes it.
func Encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err) // the registry's types always encode
	}
	return b.Bytes()[:b.Len()-1]
}
