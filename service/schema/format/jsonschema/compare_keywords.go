package jsonschema

import (
	"math"
	"strconv"
)

func (c *comparison) added(k *keyword) *problem {
	return c.problemf("the reader has the constraint %q, which the writer lacks", k.name)
}

func (c *comparison) changed(k *keyword) *problem {
	return c.problemf("the reader and the writer differ in a way that affects %q and cannot be checked", k.name)
}

// general compares a keyword that applies to all types and is not a union.
func (c *comparison) general(r, w term) *problem {
	k := r.keyword
	if !w.is(k.name) {
		return c.added(k)
	}
	var list problems
	switch k.name {
	case "const":
		return c.problemf("the reader's const, %v, differs from the writer's, %v", k.value, w.keyword.value)
	case "enum":
		for _, v := range w.keyword.value.Items {
			if !k.allows(c.hash(v)) && len(list) < maxCauses {
				list.add("", c.problemf("the reader's enum lacks a value of the writer: %v", v))
			}
		}
	case "not":
		if c.in(exact, whole(w.keyword.subs[0]), whole(k.subs[0])) != nil {
			return c.problemf(`the reader's "not" may exclude more values than the writer's`)
		}
	case "if":
		if !c.sameKeyword(k, w.keyword) {
			return c.changed(k)
		}
		list.add("", c.schemas(r.node.sub("then"), w.node.sub("then")))
		list.add("", c.schemas(r.node.sub("else"), w.node.sub("else")))
	default:
		return c.changed(k)
	}
	return c.join(list)
}

func (c *comparison) base(r, w term) *problem {
	if w.types&^r.types != 0 {
		return c.problemf("the writer allows %v, but the reader expects %v", w.types, r.types)
	}
	var list problems
	for _, k := range r.node.keywords {
		if k.applies != typeAny && k.applies&w.types != 0 && c.spend(1) {
			list.add("", c.specific(k, r.node, w.node))
		}
	}
	if w.types&typeObject != 0 {
		list.add("", c.properties(r.node, w.node))
		list.add("", c.undeclared(r.node, w.node))
	}
	if w.types&typeArray != 0 {
		list.add("", c.items(r.node, w.node))
	}
	return c.join(list)
}

// specific compares a keyword of the reader r that applies to one type.
func (c *comparison) specific(k *keyword, r, w *node) *problem {
	switch k.name {
	case "properties", "patternProperties", "additionalProperties", "prefixItems", "items",
		"minContains", "maxContains":
		return nil // these only have a meaning together with other keywords
	case "required":
		return c.required(r, w)
	case "dependencies", "dependentRequired", "dependentSchemas":
		return c.dependencies(k, w)
	case "propertyNames":
		var list problems
		list.add("[propertyNames]", c.schemas(k.subs[0], w.sub(k.name)))
		return c.join(list)
	case "unevaluatedProperties", "unevaluatedItems":
		if k.subs[0] == anything || c.same(r, w) {
			return nil
		}
		return c.changed(k)
	}
	theirs := w.get(k.name)
	var ok bool
	switch {
	case k.shape == aCount && k.bound < 0 && c.count(k, 0) == 0:
		return nil
	case theirs == absent:
		return c.added(k)
	case k.name == "contains":
		return c.contains(k, r, w)
	case k.bound != 0:
		ok = c.number(theirs.value).Compare(c.number(k.value)) != k.bound
	case k.shape == aDivisor:
		ok = c.multiple(theirs.value, k.value)
	default:
		ok = c.sameKeyword(k, theirs)
	}
	if !ok {
		return c.problemf("the reader's %s is %v, but the writer's is %v", k.name, k.value, theirs.value)
	}
	return nil
}

func (c *comparison) contains(k *keyword, r, w *node) *problem {
	most := r.get("maxContains")
	if c.count(r.get("minContains"), 1) > c.count(w.get("minContains"), 1) ||
		c.count(most, math.MaxInt32) < c.count(w.get("maxContains"), math.MaxInt32) {
		return c.problemf("the reader's minContains or maxContains is tighter than the writer's")
	}
	if most != absent && !c.same(k.subs[0], w.sub(k.name)) {
		return c.changed(most)
	}
	var list problems
	list.add("[contains]", c.schemas(k.subs[0], w.sub(k.name)))
	return c.join(list)
}

func (c *comparison) items(r, w *node) *problem {
	ours, theirs := r.get("prefixItems").subs, w.get("prefixItems").subs
	if len(ours) == 0 && len(theirs) > 0 && c.schemas(r.sub("items"), anything) != nil {
		return c.problemf("the reader has one schema for all items, but the writer has a tuple")
	}
	if len(ours) > 0 && len(theirs) == 0 {
		return c.problemf("the reader has a tuple, but the writer has one schema for all items")
	}
	item := func(n *node, prefix []*node, i int) *node {
		if i < len(prefix) {
			return prefix[i]
		}
		return n.sub("items")
	}
	var list problems
	for i := 0; i < max(len(ours), len(theirs)) && len(list) < maxCauses; i++ {
		if p := c.schemas(item(r, ours, i), item(w, theirs, i)); p != nil {
			list.add("["+strconv.Itoa(i)+"]", p)
		}
	}
	list.add("[]", c.schemas(r.sub("items"), w.sub("items")))
	return c.join(list)
}
