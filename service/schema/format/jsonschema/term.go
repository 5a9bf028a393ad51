package jsonschema

import (
	"slices"
)

// term is a schema or one part of it. A value is valid if it satisfies all parts. The base part consists of the
// types and the keywords that apply to one type. Each other keyword, such as enum or oneOf, is a part of its own.
type term struct {
	node    *node
	keyword *keyword // set for a part other than the base
	base    bool
	types   types // of the base, or of one alternative in its list of types
}

func whole(n *node) term { return term{node: n} }

func baseOf(n *node) term { return term{node: n, base: true, types: n.types} }

func (t term) isWhole() bool { return !t.base && t.keyword == nil }

func (t term) is(name string) bool { return t.keyword != nil && t.keyword.name == name }

func (t term) isUnion() bool {
	if t.base {
		return t.types != 0 && t.types != typeAny && !slices.Contains(typeSets, t.types)
	}
	return t.is("anyOf") || t.is("oneOf")
}

// branches lists the alternatives of a union.
func (c *comparison) branches(t term) []term {
	if list, ok := c.lists[t]; ok || !t.isUnion() {
		return list
	}
	var list []term
	if t.base {
		for _, one := range t.types.each {
			list = append(list, term{node: t.node, base: true, types: one})
		}
	} else {
		list = make([]term, len(t.keyword.subs))
		for i, sub := range t.keyword.subs {
			list[i] = whole(sub)
		}
	}
	c.spend(entrySteps + 6*len(list))
	c.lists[t] = list
	return list
}

// parts splits a term, and includes the parts of its references and of allOf. The schema true has no parts.
func (c *comparison) parts(t term) []term {
	if !t.isWhole() {
		c.spend(3)
		return []term{t}
	}
	list, ok := c.lists[t]
	if !ok {
		list = c.collect(nil, t.node, map[*node]bool{})
		c.spend(entrySteps)
		c.lists[t] = list
	}
	return list
}

func (c *comparison) collect(list []term, n *node, seen map[*node]bool) []term {
	defer c.leave()
	if !c.enter() || seen[n] {
		return list
	}
	seen[n] = true
	c.spend(entrySteps)
	if n.types != typeAny || slices.ContainsFunc(n.keywords, func(k *keyword) bool { return k.applies != typeAny }) {
		list = append(list, baseOf(n))
	}
	for _, k := range n.keywords {
		switch {
		case k.name == "allOf" || (k.shape == aReference && k.subs != nil):
			for _, sub := range k.subs {
				list = c.collect(list, sub, seen)
			}
		case k.applies == typeAny && k.name != "then" && k.name != "else":
			c.spend(entrySteps)
			list = append(list, term{node: n, keyword: k})
		}
	}
	return list
}

// affinity estimates whether two terms are versions of each other. Above one, it counts their common properties.
func (c *comparison) affinity(r, w term) (score int) {
	for _, a := range c.parts(r) {
		for _, b := range c.parts(w) {
			if !c.spend(1) {
				return 0
			}
			if a.types&b.types != 0 || (a.keyword != nil && b.is(a.keyword.name)) || (a.isUnion() && b.isUnion()) {
				score = max(score, 1)
			}
			if a.types&b.types&typeObject == 0 {
				continue
			}
			theirs := b.node.get("properties")
			for _, name := range a.node.get("properties").names {
				if c.read(name) && theirs.find(name) >= 0 {
					score++
				}
			}
		}
	}
	return score
}

// same reports whether two schemas have the same constraints, also behind their references.
func (c *comparison) same(a, b *node) bool {
	return c.memoized(question{whole(a), whole(b), identical}, func() *problem {
		if a.types != b.types || len(a.keywords) != len(b.keywords) ||
			slices.ContainsFunc(a.keywords, func(k *keyword) bool { return !c.sameKeyword(k, b.get(k.name)) }) {
			return failed
		}
		return nil
	}) == nil
}

func (c *comparison) sameKeyword(a, b *keyword) bool {
	switch {
	case a.rule != b.rule || len(a.subs) != len(b.subs) || len(a.names) != len(b.names):
		return false
	case a.hashes != nil:
		return c.spend(len(a.hashes)) && slices.Equal(a.hashes, b.hashes)
	case a.names != nil:
		for i, name := range a.names {
			j := b.find(name)
			if !c.read(name) || j < 0 || (a.subs != nil && !c.same(a.subs[i], b.subs[j])) {
				return false
			}
		}
		return true
	case a.subs != nil:
		return slices.EqualFunc(a.subs, b.subs, c.same)
	}
	return c.hash(a.value) == c.hash(b.value)
}
