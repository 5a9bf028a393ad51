package router

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// matcher holds the conditions of a binding of a headers exchange.
type matcher struct {
	any    bool // one matching field is enough
	fields []field
}

type field struct {
	name  string
	value any // comparable; nil: the header may have any value
}

// matchKind reads x-match: all (the default) or any. With the suffix -with-x, arguments that begin with x- are compared
// too.
func matchKind(arguments fieldtable.Table) (string, error) {
	switch value := arguments[matchArgument]; value {
	case nil:
		return "all", nil
	case "all", "any", "all-with-x", "any-with-x":
		return value.(string), nil
	default:
		return "", fmt.Errorf("invalid x-match field value '%v'; expected all, any, all-with-x, or any-with-x", value)
	}
}

func newMatcher(arguments fieldtable.Table) *matcher {
	kind, _ := matchKind(arguments)
	m := &matcher{any: strings.HasPrefix(kind, "any")}
	for name, value := range arguments {
		if name == matchArgument || name == recordKeyArgument || name == SQLArgument || name == TagsArgument || strings.HasPrefix(name, "x-") && !strings.HasSuffix(kind, "-with-x") {
			continue
		}
		m.fields = append(m.fields, field{name, plain(value)})
	}
	return m
}

func (m *matcher) fits(headers map[string]any) bool {
	for i := range m.fields {
		value, ok := headers[m.fields[i].name]
		if fits := ok && (m.fields[i].value == nil || m.fields[i].value == value); fits == m.any {
			return m.any
		}
	}
	return !m.any
}

// readHeaders returns the headers of the message, as comparable values.
func (r *run) readHeaders() map[string]any {
	if r.headers == nil {
		r.varies = true
		headers, _ := message.Headers(r.m.Properties) // front ends refuse malformed properties
		r.headers = make(map[string]any, len(headers))
		for name, value := range headers {
			r.headers[name] = plain(value)
		}
	}
	return r.headers
}

// encoded is a table or an array in its encoded form, which is comparable.
type encoded string

// plain normalizes a value for comparison. Equal numbers compare as equal whatever their integer or float type, and a
// byte array equals the string with the same bytes.
func plain(v any) any {
	if n, ok := fieldtable.Integer(v); ok {
		return n
	}
	switch v := v.(type) {
	case float32:
		return plain(float64(v))
	case float64:
		if v == math.Trunc(v) && math.Abs(v) < 1<<53 {
			return int64(v)
		}
	case []byte:
		return string(v)
	case time.Time:
		return v.Unix()
	case fieldtable.Table, []any:
		return encoded(fieldtable.AppendValue(nil, v))
	}
	return v
}
