package filter

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// Value is a property or the result of an expression. The zero Value is SQL's NULL: missing or unknown.
type Value struct {
	kind kind
	i    int64 // the integer, or 1 for true
	f    float64
	s    string
}

type kind uint8

const (
	null kind = iota
	integer
	float
	text // a string literal
	raw  // a string property, which may represent a number
	truth
)

// Text, Int, Float and Bool return the Value of a property.
func Text(s string) Value   { return Value{kind: raw, s: s} }
func Int(i int64) Value     { return Value{kind: integer, i: i} }
func Float(f float64) Value { return Value{kind: float, f: f} }
func Bool(b bool) Value     { return boolean(b) }

func boolean(b bool) Value {
	if b {
		return Value{kind: truth, i: 1}
	}
	return Value{kind: truth}
}

// logic is one of SQL's three truth values.
type logic int8

const (
	no      logic = -1
	unknown logic = 0
	yes     logic = 1
)

func (l logic) value() Value {
	if l == unknown {
		return Value{}
	}
	return boolean(l == yes)
}

// truth converts a boolean, or the string true or false, to a truth value.
func (v Value) truth() logic {
	switch {
	case v.kind == truth && v.i == 1, v.kind == raw && strings.EqualFold(v.s, "true"):
		return yes
	case v.kind == truth, v.kind == raw && strings.EqualFold(v.s, "false"):
		return no
	}
	return unknown
}

// number converts a value to a number, if possible.
func (v Value) number() (n Value, ok bool) {
	switch v.kind {
	case integer, float:
		return v, true
	case raw:
		s := strings.TrimSpace(v.s)
		if s == "" || strings.IndexByte("+-.0123456789", s[0]) < 0 { // avoids allocating a strconv error
			return v, false
		}
		if i, err := strconv.ParseInt(s, 10, 64); err == nil {
			return Int(i), true
		}
		if strings.ContainsAny(s, "xXpP_nN") { // rejects Go-only syntax: 0x1p-2, 1_000, inf, nan
			return v, false
		}
		if f, err := strconv.ParseFloat(s, 64); err == nil {
			return Float(f), true
		}
	}
	return v, false
}

// string converts a value to a string. ok is false for NULL.
func (v Value) string() (s string, ok bool) {
	switch v.kind {
	case text, raw:
		return v.s, true
	case integer:
		return strconv.FormatInt(v.i, 10), true
	case float:
		return strconv.FormatFloat(v.f, 'f', -1, 64), true
	case truth:
		return strconv.FormatBool(v.i == 1), true
	}
	return "", false
}

func (v Value) float() float64 {
	if v.kind == integer {
		return float64(v.i)
	}
	return v.f
}

// compareNumbers compares two numbers exactly, including integers that a float64 cannot represent. ok is false for NaN.
func compareNumbers(a, b Value) (c int, ok bool) {
	switch {
	case a.kind == integer && b.kind == integer:
		return cmp.Compare(a.i, b.i), true
	case a.kind == integer:
		c, ok = compareNumbers(b, a)
		return -c, ok
	case math.IsNaN(a.f) || b.kind == float && math.IsNaN(b.f):
		return 0, false
	case b.kind == float:
		return cmp.Compare(a.f, b.f), true
	case a.f >= 1<<63:
		return 1, true
	case a.f < -1<<63:
		return -1, true
	}
	whole := math.Floor(a.f)
	if c := cmp.Compare(int64(whole), b.i); c != 0 {
		return c, true
	}
	return cmp.Compare(a.f, whole), true
}

// compare compares two values. They are compared as strings if either is a string literal, or if both are string
// properties and at least one of them is not numeric. ok is false if either value is NULL or they are not comparable.
func compare(a, b Value) (c int, ok bool) {
	switch {
	case a.kind == null || b.kind == null:
		return 0, false
	case a.kind == truth || b.kind == truth:
		x, y := a.truth(), b.truth()
		return int(x - y), x != unknown && y != unknown
	}
	if a.kind != text && b.kind != text {
		x, first := a.number()
		y, second := b.number()
		if first && second {
			return compareNumbers(x, y)
		}
		if a.kind != raw || b.kind != raw {
			return 0, false // a number and a non-numeric property
		}
	}
	s, _ := a.string()
	t, _ := b.string()
	return strings.Compare(s, t), true
}
