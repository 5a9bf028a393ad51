package filter

import (
	"math"
	"time"
)

// node is a node of the syntax tree. A condition evaluates to a boolean, or to the zero Value if it is unknown.
type node interface {
	eval(get func(string) Value) Value
	walk(f func(node))
}

type constant struct{ v Value }

func (n constant) eval(func(string) Value) Value { return n.v }
func (n constant) walk(f func(node))             { f(n) }

// property evaluates to the property with this name.
type property string

func (n property) eval(get func(string) Value) Value { return get(string(n)) }
func (n property) walk(f func(node))                 { f(n) }

// clock evaluates to the current time in Unix ms.
type clock struct{}

func (clock) eval(func(string) Value) Value { return Int(time.Now().UnixMilli()) }
func (n clock) walk(f func(node))           { f(n) }

type not struct{ x node }

func (n not) eval(get func(string) Value) Value { return (-n.x.eval(get).truth()).value() }
func (n not) walk(f func(node))                 { f(n); n.x.walk(f) }

// The type every is an AND of conditions, and the type some is an OR.
type (
	every []node
	some  []node
)

func (n every) eval(get func(string) Value) Value {
	result := yes
	for _, x := range n {
		result = min(result, x.eval(get).truth())
		if result == no {
			break
		}
	}
	return result.value()
}

func (n some) eval(get func(string) Value) Value {
	result := no
	for _, x := range n {
		result = max(result, x.eval(get).truth())
		if result == yes {
			break
		}
	}
	return result.value()
}

func (n every) walk(f func(node)) { walk(n, f) }
func (n some) walk(f func(node))  { walk(n, f) }

func walk[N ~[]node](n N, f func(node)) {
	for _, x := range n {
		x.walk(f)
	}
}

// comparison compares two operands. The field accept is a bit set of the outcomes (less, equal, greater) that make it
// true.
type comparison struct {
	a, b   node
	accept uint8
}

const (
	less    = 1
	equal   = 2
	greater = 4
	unequal = less | greater
)

func (n comparison) eval(get func(string) Value) Value {
	return ordered(n.a.eval(get), n.b.eval(get), n.accept).value()
}

// ordered compares a with b, and reports whether the outcome is in the bit set accept.
func ordered(a, b Value, accept uint8) logic {
	c, ok := compare(a, b)
	if !ok {
		return unknown
	}
	return boolean(accept&outcomeOf(c) != 0).truth()
}

// outcomeOf converts the result of a function such as cmp.Compare.
func outcomeOf(c int) uint8 { return 1 << (1 + sign(c)) }

func sign(c int) int { return min(max(c, -1), 1) }

func (n comparison) walk(f func(node)) { n.a.walk(f); n.b.walk(f) }

// between implements BETWEEN, and evaluates x only once. Two separate comparisons would double the work at each level
// of nesting.
type between struct{ x, low, high node }

func (n between) eval(get func(string) Value) Value {
	x := n.x.eval(get)
	return min(ordered(x, n.low.eval(get), greater|equal), ordered(x, n.high.eval(get), less|equal)).value()
}

func (n between) walk(f func(node)) { f(n); n.x.walk(f); n.low.walk(f); n.high.walk(f) }

type isNull struct{ x node }

func (n isNull) eval(get func(string) Value) Value { return boolean(n.x.eval(get).kind == null) }
func (n isNull) walk(f func(node))                 { n.x.walk(f) }

// in implements IN, which is true if x equals one of the strings or numbers. The result is unknown whenever the
// equivalent OR of comparisons would be unknown.
type in struct {
	x       node
	texts   map[string]bool
	numbers []Value
}

func (n in) eval(get func(string) Value) Value {
	v := n.x.eval(get)
	s, ok := v.string()
	if !ok {
		return Value{}
	}
	if n.texts[s] {
		return boolean(true)
	}
	if v.kind == raw && len(n.numbers) > 0 { // parse it once, not once per list element
		if v, ok = v.number(); !ok {
			return Value{}
		}
	}
	for _, other := range n.numbers {
		c, ok := compare(v, other)
		if !ok {
			return Value{} // x is not a number
		}
		if c == 0 {
			return boolean(true)
		}
	}
	return boolean(false)
}

func (n in) walk(f func(node)) { n.x.walk(f) }

// part implements STARTSWITH, ENDSWITH and CONTAINS.
type part struct {
	x    node
	find func(s, part string) bool
	text string
}

func (n part) eval(get func(string) Value) Value {
	s, ok := n.x.eval(get).string()
	if !ok {
		return Value{}
	}
	return boolean(n.find(s, n.text))
}

func (n part) walk(f func(node)) { n.x.walk(f) }

// arithmetic is a sum, difference, product or quotient. Integer operands give an integer if the exact result fits an
// int64.
type arithmetic struct {
	op   byte
	a, b node
}

// floatDivision is the operator of a division whose result is never an integer.
const floatDivision = '\\'

func (n arithmetic) eval(get func(string) Value) Value {
	a, first := n.a.eval(get).number()
	b, second := n.b.eval(get).number()
	if !first || !second {
		return Value{}
	}
	if a.kind == integer && b.kind == integer && n.op != floatDivision {
		if v, ok := integers(n.op, a.i, b.i); ok {
			return v
		}
	}
	x, y := a.float(), b.float()
	switch n.op {
	case '+':
		x += y
	case '-':
		x -= y
	case '*':
		x *= y
	case '%':
		return Value{} // it is defined only for integers
	default:
		x /= y
	}
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return Value{}
	}
	return Float(x)
}

// integers applies op to two integers. It returns false if the exact result is not an int64.
func integers(op byte, a, b int64) (Value, bool) {
	switch op {
	case '+':
		c := a + b
		return Int(c), (c > a) == (b > 0)
	case '-':
		c := a - b
		return Int(c), (c < a) == (b > 0)
	case '*':
		if a == 0 || b == 0 {
			return Int(0), true
		}
		c := a * b
		return Int(c), c/b == a && (a != math.MinInt64 || b != -1) && (b != math.MinInt64 || a != -1)
	}
	if b == 0 || a == math.MinInt64 && b == -1 || (op == '/' && a%b != 0) {
		return Value{}, false
	}
	if op == '%' {
		return Int(a % b), true
	}
	return Int(a / b), true
}

func (n arithmetic) walk(f func(node)) { n.a.walk(f); n.b.walk(f) }
