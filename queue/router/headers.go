package router

import (
	"fmt"
	"math"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// matcher is a binding of a headers exchange: which headers a message must have.
type matcher struct {
	any    bool // one field is enough
	fields []field
	to     [1]binding
}

type field struct {
	name  string
	value any // comparable; nil: the header may have any value
}

// matchKind reads the argument x-match: all (the default), any, and both with the arguments that begin with x-.
func matchKind(arguments wire.Table) (string, error) {
	switch value := arguments[matchArgument]; value {
	case nil:
		return "all", nil
	case "all", "any", "all-with-x", "any-with-x":
		return value.(string), nil
	default:
		return "", fmt.Errorf("invalid x-match field value '%v'; expected all, any, all-with-x, or any-with-x", value)
	}
}

func newMatcher(arguments wire.Table, to binding) matcher {
	kind, _ := matchKind(arguments)
	m := matcher{any: strings.HasPrefix(kind, "any"), to: [1]binding{to}}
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
		p, _ := wire.ReadProperties(r.m.Properties) // the AMQP server refuses those that are malformed
		r.headers = make(map[string]any, len(p.Headers))
		for name, value := range p.Headers {
			r.headers[name] = plain(value)
		}
	}
	return r.headers
}

// encoded is a value that has parts.
type encoded string

// plain makes equal values of different types the same: 5 is 5 in each width and as a float, and text is text. Nil stays nil.
func plain(v any) any {
	if n, ok := wire.Integer(v); ok {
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
	case wire.Table, []any:
		return encoded(wire.AppendValue(nil, v))
	}
	return v
}
