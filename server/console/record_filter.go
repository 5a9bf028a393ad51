package console

import (
	"bytes"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// recordFilter returns the test for the records that meet all filters of a query, or nil if it has none. The test
// decodes the keys and values that it needs.
func recordFilter(query url.Values, d *decoder) (func(*kgo.Record) bool, error) {
	var tests []func(*kgo.Record) bool // the cheapest first
	header, err := conditionOf(query, "header")
	if err != nil {
		return nil, err
	}
	if header != nil {
		tests = append(tests, func(r *kgo.Record) bool { return slices.ContainsFunc(r.Headers, header.matchesHeader) })
	}
	if key := query.Get("key"); key != "" {
		decodedKey := condition{value: key, hasValue: true}
		compact := compactJSON([]byte(key))
		tests = append(tests, func(r *kgo.Record) bool {
			if string(r.Key) == key {
				return true
			}
			text := d.searchable(keyPayload(r))
			return text != nil && (bytes.Equal(text, compact) || decodedKey.matchesJSON(text, ""))
		})
	}
	field, err := conditionOf(query, "field")
	if err != nil {
		return nil, err
	}
	if field != nil {
		field.name = strings.TrimPrefix(strings.TrimPrefix(pathSyntax.Replace(field.name), "$."), ".")
		if strings.Count(field.name, ".") >= maxPathDepth {
			return nil, invalidField("field", "the path of a JSON field has at most %d parts", maxPathDepth)
		}
	}
	if contains := containing(query.Get("contains")); contains != nil || field != nil {
		tests = append(tests, func(r *kgo.Record) bool {
			text := d.text(valuePayload(r))
			return (contains == nil || contains(text)) && (field == nil || field.matchesJSON(text, field.name))
		})
	}
	if len(tests) == 0 {
		return nil, nil
	}
	return func(r *kgo.Record) bool {
		return !slices.ContainsFunc(tests, func(test func(*kgo.Record) bool) bool { return !test(r) })
	}, nil
}

// maxPathDepth limits the cost of a filter, because each part of a path parses its part of the value again.
const maxPathDepth = 16

// pathSyntax converts items[0].id, as in jq and JSONPath, to items.0.id.
var pathSyntax = strings.NewReplacer("[", ".", "]", "")

// containing returns a test of whether a value contains a text, ignoring case. It returns nil for an empty text.
func containing(text string) func(value []byte) bool {
	if text == "" {
		return nil
	}
	lower := bytes.ToLower([]byte(text))
	return func(value []byte) bool { return bytes.Contains(bytes.ToLower(value), lower) }
}

// condition is NAME=VALUE, or NAME for any value.
type condition struct {
	name, value string
	hasValue    bool
}

// conditionOf parses a parameter, and returns nil if it is empty.
func conditionOf(query url.Values, parameter string) (*condition, error) {
	text := strings.TrimSpace(query.Get(parameter))
	if text == "" {
		return nil, nil
	}
	name, value, hasValue := strings.Cut(text, "=")
	if name == "" || strings.ContainsAny(name, "<>") || strings.HasSuffix(name, "!") || strings.HasPrefix(value, "=") {
		return nil, invalidField(parameter, "the %s filter is NAME or NAME=VALUE, not %q", parameter, text)
	}
	return &condition{strings.TrimSpace(name), strings.TrimSpace(value), hasValue}, nil
}

func (c *condition) matchesHeader(h kgo.RecordHeader) bool {
	return h.Key == c.name && (!c.hasValue || string(h.Value) == c.value)
}

// matchesJSON reports whether a document has the value at a path. A string matches with or without its quotes. Other
// values match as they are written, so that long numbers stay exact.
func (c *condition) matchesJSON(document []byte, path string) bool {
	if path == "" {
		var text *string
		return !c.hasValue || string(document) == c.value ||
			(json.Unmarshal(document, &text) == nil && text != nil && *text == c.value)
	}
	first, rest, _ := strings.Cut(path, ".")
	if bytes.HasPrefix(bytes.TrimSpace(document), []byte("[")) {
		var list []json.RawMessage
		i, err := strconv.Atoi(first)
		return err == nil && json.Unmarshal(document, &list) == nil && i >= 0 && i < len(list) &&
			c.matchesJSON(list[i], rest)
	}
	var object map[string]json.RawMessage
	_ = json.Unmarshal(document, &object) // any other value has no fields
	if value, ok := object[path]; ok {    // a name may contain dots
		return c.matchesJSON(value, "")
	}
	value, ok := object[first]
	return ok && c.matchesJSON(value, rest)
}
