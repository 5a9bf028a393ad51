package filter

import (
	"slices"
	"strings"
)

// This file has the nodes in which the dialect of AMQP 1.0 differs. There, values of different types are unequal and
// have no order. The exception is a string property, which can still stand for a number or a boolean.

// typedComparison is like comparison.
type typedComparison struct {
	a, b   node
	accept uint8
}

func (n typedComparison) eval(get func(string) Value) Value {
	a, b := n.a.eval(get), n.b.eval(get)
	if a.kind == null || b.kind == null {
		return Value{}
	}

	outcome, hasOrder := compareTyped(a, b)
	if hasOrder {
		return boolean(n.accept&outcome != 0)
	}
	return boolean(n.accept == outcome)
}

func (n typedComparison) walk(f func(node)) { walk([]node{n.a, n.b}, f) }

// compareTyped returns less, equal or greater for values that have an order. For others, it returns equal or unequal.
func compareTyped(a, b Value) (outcome uint8, hasOrder bool) {
	switch {
	case a.isString() && b.isString():
		return outcomeOf(strings.Compare(a.s, b.s)), true

	case a.kind == truth || b.kind == truth:
		if a.truth() == b.truth() {
			return equal, false
		}
		return unequal, false
	}

	x, first := a.number()
	y, second := b.number()
	if first && second {
		if c, ok := compareNumbers(x, y); ok {
			return outcomeOf(c), true
		}
	}
	return unequal, false
}

func (v Value) isString() bool { return v.kind == text || v.kind == raw }
func (v Value) isNumber() bool { return v.kind == integer || v.kind == float }

// SameNumber reports whether both values are numbers, of any type, and are equal.
func SameNumber(a, b Value) bool {
	if !a.isNumber() || !b.isNumber() {
		return false
	}
	c, ok := compareNumbers(a, b)
	return ok && c == 0
}

// typedIn implements IN with a list of expressions. It is unknown only if x is.
type typedIn struct {
	x      node
	texts  map[string]bool // the string literals of the list
	others []node
}

func (n typedIn) eval(get func(string) Value) Value {
	x := n.x.eval(get)
	if x.kind == null {
		return Value{}
	}
	if x.isString() && n.texts[x.s] {
		return boolean(true)
	}

	asNumber, _ := x.number() // parse it once, not once per list element
	return boolean(slices.ContainsFunc(n.others, func(element node) bool {
		v := element.eval(get)
		if v.isNumber() {
			return SameNumber(asNumber, v)
		}
		outcome, _ := compareTyped(v, x)
		return v.kind != null && outcome == equal
	}))
}

func (n typedIn) walk(f func(node)) {
	n.x.walk(f)
	walk(n.others, f)
}

// stringOnly evaluates to x if that is a string, and is unknown otherwise.
type stringOnly struct{ x node }

func (n stringOnly) eval(get func(string) Value) Value {
	if v := n.x.eval(get); v.isString() {
		return v
	}
	return Value{}
}

func (n stringOnly) walk(f func(node)) { n.x.walk(f) }
