package jsonschema

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// validator checks one value, and stops at the first fault.
type validator struct {
	budget
	scope      []*resource    // the resources that were entered, outermost first
	unchecked  int            // counts the uses of unsupported patterns
	unresolved jsontree.Value // a reference without a target, if one was reached
}

// marks notes which items or members of a value were evaluated. It is nil if no keyword needs to know.
type marks []bool

func (m marks) set(i int) {
	if m != nil {
		m[i] = true
	}
}

func tooComplex() *explain.Fault {
	return explain.Faultf("the value and its schema are too large or too complex to validate")
}

func (e *validator) length(v jsontree.Value) int {
	if v.Kind() == jsontree.String {
		return utf8.RuneCountInString(v.Str())
	}
	count := v.Len()
	e.spend(count / 4)
	return count
}

// validate checks v, and adds to evaluated if v is valid.
func (e *validator) validate(n *node, v jsontree.Value, evaluated marks) *explain.Fault {
	defer e.leave()
	if !e.enter() {
		return tooComplex()
	}
	entered := len(e.scope)
	if n.resource != nil && n.resource.anchors != nil {
		e.scope = append(e.scope, n.resource)
	}
	fault := e.node(n, v, evaluated)
	e.scope = e.scope[:entered]
	if fault != nil {
		e.spend(faultSteps)
	}
	return fault
}

func (e *validator) node(n *node, v jsontree.Value, outer marks) (fault *explain.Fault) {
	t := types(v.Kind())
	if n.types&typeNumber == typeInteger && v.Kind() == jsontree.Number && e.number(v).Exponent >= 0 {
		t = typeInteger
	}
	if n.types&t == 0 {
		return explain.Faultf("expected %v, found %v", n.types, v)
	}
	if len(n.keywords) == 0 {
		return nil
	}
	rest := absent
	switch t {
	case typeObject:
		rest = n.get("unevaluatedProperties")
	case typeArray:
		rest = n.get("unevaluatedItems")
	}
	var evaluated marks
	if outer != nil || rest != absent {
		evaluated = make(marks, e.length(v))
	}
	switch t {
	case typeObject:
		fault = e.members(n, v, evaluated)
	case typeArray:
		fault = e.items(n, v, evaluated)
	}
	e.spend(len(n.keywords) / 4)
	for _, k := range n.keywords {
		switch {
		case fault != nil:
			return fault
		case k.applies == typeAny:
			fault = e.general(n, k, v, evaluated)
		case k.applies&t != 0:
			fault = e.specific(n, k, v, evaluated)
		}
	}
	if fault == nil && rest != absent {
		fault = e.unevaluated(rest.subs[0], v, evaluated)
	}
	if fault == nil {
		for i := range outer {
			outer[i] = outer[i] || evaluated[i] || rest != absent
		}
	}
	return fault
}

// general checks a keyword that applies to all types. A match that rests on an unchecked pattern never rejects v.
func (e *validator) general(n *node, k *keyword, v jsontree.Value, evaluated marks) *explain.Fault {
	unchecked := e.unchecked
	switch k.name {
	case "$ref", "$recursiveRef", "$dynamicRef":
		return e.validate(e.target(k), v, evaluated)
	case "enum", "const":
		if !k.allows(e.hash(v)) {
			return explain.Faultf("%v is not allowed by %s", v, k.name)
		}
	case "allOf":
		for _, sub := range k.subs {
			if fault := e.validate(sub, v, evaluated); fault != nil {
				return fault
			}
		}
	case "anyOf", "oneOf":
		return e.alternatives(k, v, evaluated)
	case "not":
		if e.validate(k.subs[0], v, nil) == nil && e.unchecked == unchecked {
			return explain.Faultf(`%v is excluded by "not"`, v)
		}
	case "if":
		if e.validate(k.subs[0], v, evaluated) == nil {
			certain := e.unchecked == unchecked
			if fault := e.validate(n.sub("then"), v, evaluated); fault == nil || certain {
				return fault
			}
		}
		return e.validate(n.sub("else"), v, evaluated)
	}
	return nil
}

func (e *validator) target(k *keyword) *node {
	if k.subs == nil {
		e.unresolved = k.value
		return nothing
	}
	for _, name := range k.names {
		for _, res := range e.scope {
			e.read(name)
			if a := res.anchors[name]; a.dynamic {
				return a.node
			}
		}
	}
	return k.subs[0]
}

func (e *validator) alternatives(k *keyword, v jsontree.Value, evaluated marks) *explain.Fault {
	var best *explain.Fault
	matched, certain, candidates := false, 0, 0
	for _, sub := range k.subs {
		if !e.spend(1) {
			return tooComplex()
		}
		if v.Kind() != jsontree.Number && sub.types&types(v.Kind()) == 0 {
			continue
		}
		if v.Kind() == jsontree.Number && sub.types&typeNumber == 0 {
			continue
		}
		candidates++
		unchecked := e.unchecked
		if fault := e.validate(sub, v, evaluated); fault != nil {
			if fault.Deeper(best) {
				best = fault
			}
			continue
		}
		matched = true
		if k.name == "anyOf" && evaluated == nil {
			break
		}
		if e.unchecked == unchecked {
			certain++
		}
	}
	if k.name == "oneOf" && certain > 1 {
		return explain.Faultf("%v matches more than one alternative of oneOf", v)
	}
	if matched {
		return nil
	}
	none := explain.Faultf("%v matches no alternative of %s", v, k.name)
	if best != nil && (candidates == 1 || best.Deeper(none)) {
		return best
	}
	return none
}

// specific checks a keyword that applies to the type of v only.
func (e *validator) specific(n *node, k *keyword, v jsontree.Value, evaluated marks) *explain.Fault {
	ok := true
	switch {
	case !e.read(v.Raw()):
		return tooComplex()
	case k.shape == aNumber:
		excess := v.Decimal().Compare(e.number(k.value)) * k.bound
		ok = excess < 0 || (excess == 0 && !strings.HasPrefix(k.name, "exclusive"))
	case k.bound != 0:
		ok = cmp.Compare(e.length(v), e.count(k, 0)) != k.bound
	case k.shape == aDivisor:
		ok = e.multiple(v, k.value)
	case k.shape == aPattern:
		matches, known := e.match(k.names[0], v.Str())
		ok = matches || !known
		if !known {
			e.unchecked++
		}
	case k.name == "uniqueItems":
		hashes := e.hashes(v)
		ok = len(slices.Compact(hashes)) == len(hashes)
	case k.name == "required":
		return e.required(k, v)
	case k.name == "contains":
		return e.contains(n, v, evaluated)
	case k.shape == aDependency:
		return e.dependencies(k, v, evaluated)
	}
	if !ok {
		return explain.Faultf("%v violates %s: %v", v, k.name, k.value)
	}
	return nil
}

// count returns the value of a keyword such as maxItems. It saturates far above the size of any value.
func (b *budget) count(k *keyword, fallback int) int {
	if k == absent {
		return fallback
	}
	d := b.number(k.value)
	if int64(len(d.Digits))+d.Exponent > 9 {
		return math.MaxInt32
	}
	count, _ := strconv.Atoi(cmp.Or(d.Digits, "0")) // at most nine digits
	return count * int(math.Pow10(int(d.Exponent)))
}
