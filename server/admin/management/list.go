package management

import (
	"bufio"
	"context"
	"encoding/json"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// largeList is a list that can have a hundred thousand entries. Unlike a []object, it computes only the fields and the
// rows that a request selects. The handler that creates it must omit the rows that the client may not see.
type largeList[T any] struct {
	rows    []T
	columns []column[T] // sorted by name
}

// column is a field of the objects in a largeList.
type column[T any] struct {
	name string
	// value returns the field of a row, or absent if the row does not have this field.
	value func(T) any
	// optional is true if the field is included only when the parameter columns names it.
	optional bool
}

// absentValue is the type of absent.
type absentValue struct{}

// absent is the value of a field that is omitted, whereas nil is encoded as null.
var absent = absentValue{}

// valueIf returns the value if the condition is true, and absent otherwise.
func valueIf(condition bool, value any) any {
	if condition {
		return value
	}
	return absent
}

// pageable is implemented by every largeList.
type pageable interface {
	paginate(ctx context.Context, query url.Values) (any, error)
}

// field returns the field of a row at a dotted path, or nil.
func (l *largeList[T]) field(row T, path string) any {
	name, rest, deeper := strings.Cut(path, ".")
	i := slices.IndexFunc(l.columns, func(c column[T]) bool { return c.name == name })
	if i < 0 {
		return nil
	}
	switch v := l.columns[i].value(row); {
	case deeper:
		o, _ := v.(object)
		return field(o, rest)
	case isAbsent(v):
		return nil
	default:
		return v
	}
}

func isAbsent(v any) bool {
	_, is := v.(absentValue)
	return is
}

// object returns all fields of a row that are not optional.
func (l *largeList[T]) object(row T) object {
	o := object{}
	for _, c := range l.columns {
		if c.optional {
			continue
		}
		if v := c.value(row); !isAbsent(v) {
			o[c.name] = v
		}
	}
	return o
}

// paginate is like the function of the same name. It reduces l.rows to the requested page before it computes their
// fields.
func (l *largeList[T]) paginate(ctx context.Context, query url.Values) (any, error) {
	rows, envelope, err := selectPage(ctx, l.rows, query, l.field)
	if err != nil {
		return nil, err
	}
	l.rows = rows
	items := piecewise(func(w *bufio.Writer) error { return l.write(w, query.Get("columns")) })
	if envelope == nil {
		return items, ctx.Err()
	}
	envelope["items"] = items
	return envelope, ctx.Err()
}

// write writes the rows as a JSON array. If the comma-separated list of columns is not empty, the objects have only
// those fields, and no field that is null.
func (l *largeList[T]) write(w *bufio.Writer, list string) (err error) {
	columns := l.selected(list)
	b := []byte{'['}
	for i, row := range l.rows {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, '{')
		empty := len(b)
		for _, c := range columns {
			v := c.value(row)
			if isAbsent(v) || (v == nil && list != "") {
				continue
			}
			if len(b) > empty {
				b = append(b, ',')
			}
			if b, err = appendField(b, c.name, v); err != nil {
				return err
			}
		}
		if _, err := w.Write(append(b, '}')); err != nil {
			return err
		}
		b = b[:0]
	}
	_, err = w.Write(append(b, ']'))
	return err
}

// selected returns the columns that a comma-separated list of dotted paths selects. An empty list selects all columns
// that are not optional.
func (l *largeList[T]) selected(list string) []column[T] {
	if list == "" {
		return slices.DeleteFunc(slices.Clone(l.columns), func(c column[T]) bool { return c.optional })
	}
	paths := strings.Split(list, ",")
	var columns []column[T]
	for _, c := range l.columns {
		nested := slices.DeleteFunc(slices.Clone(paths),
			func(p string) bool { return !strings.HasPrefix(p, c.name+".") })
		switch {
		case slices.Contains(paths, c.name):
			columns = append(columns, c)
		case len(nested) > 0:
			columns = append(columns, column[T]{name: c.name, value: func(row T) any {
				return selectColumns(object{c.name: c.value(row)}, nested)[c.name]
			}})
		}
	}
	return columns
}

func appendField(b []byte, name string, value any) ([]byte, error) {
	b, _ = appendJSON(b, name) // A string always encodes.
	return appendJSON(append(b, ':'), value)
}

// appendJSON appends the same bytes as json.Marshal. It avoids reflection for the most common values.
func appendJSON(b []byte, value any) (_ []byte, err error) {
	switch v := value.(type) {
	case nil:
		return append(b, "null"...), nil
	case bool:
		return strconv.AppendBool(b, v), nil
	case int:
		return strconv.AppendInt(b, int64(v), 10), nil
	case int64:
		return strconv.AppendInt(b, v, 10), nil
	case float64:
		if v > -1e15 && v < 1e15 && v == math.Trunc(v) {
			return strconv.AppendFloat(b, v, 'f', -1, 64), nil
		}
	case string:
		if !strings.ContainsFunc(v, needsEscape) {
			return append(append(append(b, '"'), v...), '"'), nil
		}
	case object:
		if v != nil {
			return appendObject(b, v)
		}
	}
	encoded, err := json.Marshal(value)
	return append(b, encoded...), err
}

func appendObject(b []byte, o object) (_ []byte, err error) {
	names := make([]string, 0, 8)
	for name := range o {
		names = append(names, name)
	}
	slices.Sort(names)
	b = append(b, '{')
	for i, name := range names {
		if i > 0 {
			b = append(b, ',')
		}
		if b, err = appendField(b, name, o[name]); err != nil {
			return nil, err
		}
	}
	return append(b, '}'), nil
}

// needsEscape reports whether json.Marshal might escape a character.
func needsEscape(r rune) bool {
	return r < ' ' || r > '~' || r == '"' || r == '\\' || r == '<' || r == '>' || r == '&'
}
