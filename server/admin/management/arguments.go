package management

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// flag is a JSON boolean. Some clients send it as a string.
type flag bool

func (f *flag) UnmarshalJSON(b []byte) error {
	v, err := strconv.ParseBool(strings.Trim(string(b), `"`))
	if err != nil {
		return fmt.Errorf("%s is neither true nor false", b)
	}
	*f = flag(v)
	return nil
}

// decodeObject decodes a JSON object and keeps its numbers exact. Like RabbitMQ, it accepts [] for an empty object,
// because PHP and Erlang encode an empty map that way.
func decodeObject(b []byte, into any) error {
	if list, isList := bytes.CutPrefix(b, []byte("[")); isList && string(bytes.TrimSpace(list)) == "]" {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(into)
}

// fields are the arguments of a declaration, the headers of a message or the definition of a policy.
type fields map[string]any

// UnmarshalJSON implements json.Unmarshaler. It refuses fields that do not fit into an AMQP table.
func (f *fields) UnmarshalJSON(b []byte) error {
	if err := decodeObject(b, (*map[string]any)(f)); err != nil {
		return err
	}
	return wire.CheckTable(table(*f))
}

// normalizeNumbers rewrites whole numbers such as 1000.0 and 1e3 as integers, because many programs write them so.
// It is for the settings of queues. Headers and bindings keep their types.
func (f fields) normalizeNumbers() {
	for name, v := range f {
		if n, ok := fromJSON(v).(float64); ok && n == math.Trunc(n) && math.Abs(n) < 1<<53 {
			f[name] = json.Number(strconv.FormatInt(int64(n), 10))
		}
	}
}

// wholeNumber reads a 32-bit integer from a JSON value, which may be written as 10, 10.0 or "10".
func wholeNumber(value any) (int32, bool) {
	n, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	if err != nil || n != math.Trunc(n) || n < math.MinInt32 || n > math.MaxInt32 {
		return 0, false
	}
	return int32(n), true
}

// table converts decoded JSON to an AMQP table. Integers become int64.
func table(m map[string]any) wire.Table {
	if m == nil {
		return nil
	}
	t := make(wire.Table, len(m))
	for k, v := range m {
		t[k] = fromJSON(v)
	}
	return t
}

func fromJSON(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64()
		return f
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = fromJSON(v[i])
		}
		return list
	case map[string]any:
		return table(v)
	}
	return v
}

// JSONTable converts an AMQP table to JSON values. Byte arrays become strings, and timestamps become Unix seconds.
func JSONTable(t wire.Table) object {
	m := make(object, len(t))
	for k, v := range t {
		m[k] = toJSON(v)
	}
	return m
}

func toJSON(v any) any {
	switch v := v.(type) {
	case []byte:
		return string(v)
	case time.Time:
		return v.Unix()
	case fieldtable.Decimal:
		f := float64(v.Value)
		for range v.Scale {
			f /= 10
		}
		return f
	case float32:
		return toJSON(float64(v))
	case float64:
		if v-v != 0 { // infinity or NaN
			return nil
		}
		return v
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = toJSON(v[i])
		}
		return list
	case wire.Table:
		return JSONTable(v)
	}
	return v
}

// storedArguments decodes the arguments of an exchange or a binding from their encoding in the metadata.
func storedArguments(encoded string) wire.Table {
	t, _, err := wire.ReadTable([]byte(encoded))
	if err != nil { // an empty argument list is stored as "", which is not a valid table
		return nil
	}
	return t
}
