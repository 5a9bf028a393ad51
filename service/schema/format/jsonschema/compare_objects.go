package jsonschema

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"
)

func (c *comparison) required(r, w *node) *problem {
	var list problems
	theirs, properties := w.get("required"), r.get("properties")
	for _, name := range r.get("required").names {
		if !c.read(name) {
			return failed
		}
		if theirs.find(name) >= 0 {
			continue
		}
		if p := properties.named(name); p == nil || c.mode == exact || (!p.hasDefault && !p.sub("$ref").hasDefault) {
			list.add(name, c.problemf("the reader requires the property without a default, but the writer may omit it"))
		}
	}
	return c.join(list)
}

func (c *comparison) dependencies(k *keyword, w *node) *problem {
	var list problems
	for i, name := range k.names {
		if !c.read(name) {
			return failed
		}
		covered := func(theirs *keyword) bool {
			return theirs.shape == aDependency && c.schemas(k.subs[i], cmp.Or(theirs.named(name), anything)) == nil
		}
		if !slices.ContainsFunc(w.keywords, covered) && c.schemas(k.subs[i], anything) != nil {
			list.add(name, c.problemf("the reader's %s demand more than the writer's", k.name))
		}
	}
	return c.join(list)
}

// governing lists the schemas that apply to a property, and those that may apply because a pattern is unsupported.
func (c *comparison) governing(n *node, name string) (certain, possible []*node) {
	if !c.read(name) {
		return []*node{anything}, nil
	}
	if sub := n.get("properties").named(name); sub != nil {
		certain = append(certain, sub)
	}
	patterns := n.get("patternProperties")
	for i, text := range patterns.names {
		if matches, known := c.match(text, name); matches {
			certain = append(certain, patterns.subs[i])
		} else if !known {
			possible = append(possible, patterns.subs[i])
		}
	}
	c.spend(4 * (1 + len(certain) + len(possible)))
	switch {
	case certain != nil:
		return certain, possible
	case possible != nil:
		return []*node{anything}, append(possible, n.sub("additionalProperties"))
	}
	return []*node{n.sub("additionalProperties")}, nil
}

// properties compares the properties that at least one of the schemas declares.
func (c *comparison) properties(r, w *node) *problem {
	var list problems
	ours, theirs := r.get("properties"), w.get("properties")
	for _, name := range ours.names {
		if !c.spend(0) {
			return failed
		}
		p := c.property(r, w, name)
		if p != nil && theirs.find(name) < 0 && c.open(w, name) {
			switch {
			case r.get("required").find(name) >= 0:
				p = c.problemf("the reader adds a required property, but the writer allows any value there")
			case c.mode == lenient:
				p = nil
			default:
				p = c.problemf("the reader adds the property, but the writer's open object allows any value there; " +
					`use "additionalProperties": false from the first version, or set compatibilityPolicy to LENIENT`)
			}
		}
		list.add(name, p)
	}
	for _, name := range theirs.names {
		if !c.read(name) {
			return failed
		}
		if ours.find(name) < 0 {
			list.add(name, c.property(r, w, name))
		}
	}
	return c.join(list)
}

// open reports whether n allows any value for a property.
func (c *comparison) open(n *node, name string) bool {
	certain, possible := c.governing(n, name)
	return possible == nil && len(certain) == 1 && len(c.parts(whole(certain[0]))) == 0
}

func (c *comparison) property(r, w *node, name string) *problem {
	ours, possible := c.governing(r, name)
	theirs, _ := c.governing(w, name)
	// An unsupported pattern needs no check if the writer has it too.
	const patterns = "patternProperties"
	if possible != nil && (r.get("properties").find(name) < 0 || !c.sameKeyword(r.get(patterns), w.get(patterns))) {
		ours = append(ours, possible...)
	}
	for _, sub := range ours {
		if slices.ContainsFunc(theirs, func(other *node) bool { return c.schemas(sub, other) == nil }) {
			continue
		}
		if sub == nothing {
			return c.problemf("the writer has the property, but the reader does not allow it")
		}
		return c.schemas(sub, theirs[0])
	}
	return nil
}

// undeclared compares the properties that neither schema declares.
func (c *comparison) undeclared(r, w *node) *problem {
	var list problems
	ours, theirs := r.get("patternProperties"), w.get("patternProperties")
	ourRest, theirRest := r.sub("additionalProperties"), w.sub("additionalProperties")
	added := false
	for i, text := range ours.names {
		if !c.read(text) {
			return failed
		}
		if other := theirs.named(text); other != nil {
			list.add(text, c.schemas(ours.subs[i], other))
			continue
		}
		added = true
		list.add(text, c.schemas(ours.subs[i], theirRest))
		for j, other := range theirs.names {
			if !c.spend(8) {
				return failed
			}
			if !disjoint(text, other) {
				list.add(text, c.schemas(ours.subs[i], theirs.subs[j]))
			}
		}
	}
	if ourRest != nothing || added || c.mode == exact {
		for i, text := range theirs.names {
			if !c.read(text) {
				return failed
			}
			if ours.find(text) < 0 {
				list.add(text, c.schemas(ourRest, theirs.subs[i]))
			}
		}
	}
	if p := c.schemas(ourRest, theirRest); p != nil && ourRest == nothing {
		list.add("", c.problemf("the writer allows additionalProperties, but the reader does not"))
	} else {
		list.add("[additionalProperties]", p)
	}
	return c.join(list)
}

// disjoint recognizes patterns that require different prefixes, such as ^s_ and ^i_.
func disjoint(a, b string) bool {
	a, b = literalPrefix(a), literalPrefix(b)
	return !strings.HasPrefix(a, b) && !strings.HasPrefix(b, a)
}

// literalPrefix returns a text with which every match of a short pattern begins.
func literalPrefix(text string) string {
	text, anchored := strings.CutPrefix(text, "^")
	if !anchored || len(text) > 100 || strings.Contains(text, "|") {
		return ""
	}
	end := strings.IndexAny(text, `\.+*?()[]{}^$`)
	if end < 0 {
		return text
	}
	if strings.ContainsAny(text[end:end+1], "*?{") {
		_, size := utf8.DecodeLastRuneInString(text[:end])
		end -= size
	}
	return text[:end]
}
