package options

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// PlainTable converts arguments to the JSON-compatible form of meta.Queue.Arguments. Integers become int64, and types
// that JSON lacks become strings.
func PlainTable(t fieldtable.Table) map[string]any {
	if len(t) == 0 {
		return nil
	}
	m := make(map[string]any, len(t))
	for k, v := range t {
		m[strings.ToValidUTF8(k, "?")] = PlainValue(v)
	}
	return m
}

func PlainValue(v any) any {
	if n, ok := fieldtable.Integer(v); ok {
		return n
	}
	switch v := v.(type) {
	case nil, bool:
		return v
	case int:
		return int64(v)
	case float32:
		return PlainValue(float64(v))
	case float64:
		if v-v != 0 { // infinite or NaN, which JSON cannot express
			return fmt.Sprint(v)
		}
		return v
	case string:
		return strings.ToValidUTF8(v, "?")
	case []byte:
		return strings.ToValidUTF8(string(v), "?")
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = PlainValue(v[i])
		}
		return list
	case fieldtable.Table:
		return PlainTable(v)
	}
	return fmt.Sprint(v)
}
