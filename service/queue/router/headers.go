package router

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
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
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		if name == matchArgument || name == recordKeyArgument || name == SQLArgument || name == TagsArgument || strings.HasPrefix(name, "x-") && !strings.HasSuffix(kind, "-with-x") {
			continue
		}
		m.fields = append(m.fields, field{name, plain(arguments[name])})
	}
	return m
}

// addByHeaders lists a binding under fields of which a matching message must have at least one. A message is then
// compared only with the bindings that are listed under its own headers.
func (c *exchange) addByHeaders(b binding) {
	fields := b.matcher.fields
	switch {
	case len(fields) == 0:
		c.all = c.all.with(c.version, b)
		return
	case !b.matcher.any:
		// Any one field will do. The rarest is best, because many bindings may share the others.
		byCount := func(x, y field) int { return c.byField.Get(x).len() - c.byField.Get(y).len() }
		fields = []field{slices.MinFunc(fields, byCount)}
	}
	for _, f := range fields {
		// NaN equals no header, and could not be found again as a key.
		if n, isFloat := f.value.(float64); !isFloat || !math.IsNaN(n) {
			c.byField.Set(f, c.byField.Get(f).with(c.version, b))
		}
	}
}

func (c *exchange) removeByHeaders(b *meta.Binding) {
	fields := newMatcher(readArguments(b.Arguments)).fields
	if len(fields) == 0 {
		c.all = c.all.without(c.version, b)
	}
	for _, f := range fields {
		if l := c.byField.Get(f).without(c.version, b); l.empty() {
			c.byField.Delete(f)
		} else {
			c.byField.Set(f, l)
		}
	}
}

// matchHeaders follows the bindings that match the message's headers. It visits the headers in the order of their
// names, so that the order of the targets does not depend on chance.
func (c *exchange) matchHeaders(r *run) {
	r.follow(c.all, r.m.RoutingKey)
	if c.byField.Len() == 0 {
		return
	}
	headers := r.readHeaders()
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		r.follow(c.byField.Get(field{name, nil}), r.m.RoutingKey)
		if value := headers[name]; value != nil {
			r.follow(c.byField.Get(field{name, value}), r.m.RoutingKey)
		}
	}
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
