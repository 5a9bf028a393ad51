package jsonschema

import (
	"slices"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// member checks the value of a property.
func (e *validator) member(n *node, name string, v jsontree.Value) *explain.Fault {
	if n == nothing {
		return explain.Faultf("unknown field").In(name)
	}
	return e.validate(n, v, nil).In(name)
}

func (e *validator) members(n *node, v jsontree.Value, evaluated marks) *explain.Fault {
	properties, patterns := n.get("properties"), n.get("patternProperties")
	additional, names := n.get("additionalProperties"), n.get("propertyNames")
	i := 0
	for name, member := range v.Members {
		if !e.read(member.Name().Raw()) {
			return tooComplex()
		}
		if names != absent && e.validate(names.subs[0], member.Name(), nil) != nil {
			return explain.Faultf("the name violates propertyNames").In(name)
		}
		subs := make([]*node, 0, 4)
		if sub := properties.named(name); sub != nil {
			subs = append(subs, sub)
		}
		for j, text := range patterns.names {
			if matches, known := e.match(text, name); matches {
				subs = append(subs, patterns.subs[j])
			} else if !known {
				e.unchecked++
				subs = append(subs, anything)
			}
		}
		e.spend(4 * max(len(subs)-4, 0))
		if len(subs) == 0 {
			subs = additional.subs
		}
		for _, sub := range subs {
			if fault := e.member(sub, name, member); fault != nil {
				return fault
			}
			evaluated.set(i)
		}
		i++
	}
	return nil
}

func (e *validator) required(k *keyword, v jsontree.Value) *explain.Fault {
	e.spend(len(k.names) / 4)
	present := make([]bool, len(k.names))
	for name := range v.Members {
		e.read(name)
		if i := k.find(name); i >= 0 {
			present[i] = true
		}
	}
	if i := slices.Index(present, false); i >= 0 {
		return explain.Faultf("missing, but required").In(k.names[i])
	}
	return nil
}

func (e *validator) dependencies(k *keyword, v jsontree.Value, evaluated marks) *explain.Fault {
	for name := range v.Members {
		e.read(name)
		if sub := k.named(name); sub != nil {
			if fault := e.validate(sub, v, evaluated); fault != nil {
				return fault
			}
		}
	}
	return nil
}

func (e *validator) items(n *node, v jsontree.Value, evaluated marks) *explain.Fault {
	prefix, rest := n.get("prefixItems").subs, n.get("items").subs
	for i, item := range v.Items {
		subs := rest
		if i < len(prefix) {
			subs = prefix[i:]
		}
		if len(subs) == 0 {
			break
		}
		if fault := e.validate(subs[0], item, nil); fault != nil {
			return fault.At(i)
		}
		evaluated.set(i)
	}
	return nil
}

func (e *validator) contains(n *node, v jsontree.Value, evaluated marks) *explain.Fault {
	sub, count := n.sub("contains"), 0
	for i, item := range v.Items {
		if e.validate(sub, item, nil) == nil {
			count++
			if n.resource.draft >= 2020 {
				evaluated.set(i)
			}
		} else if !e.spend(0) {
			return tooComplex()
		}
	}
	if least := e.count(n.get("minContains"), 1); count < least {
		return explain.Faultf(`%d items match "contains", but the minimum is %d`, count, least)
	}
	if most := e.count(n.get("maxContains"), count); count > most {
		return explain.Faultf(`%d items match "contains", but the maximum is %d`, count, most)
	}
	return nil
}

func (e *validator) unevaluated(n *node, v jsontree.Value, evaluated marks) *explain.Fault {
	for i, item := range v.Items {
		if !evaluated[i] {
			if fault := e.validate(n, item, nil); fault != nil {
				return fault.At(i)
			}
		}
	}
	i := 0
	for name, member := range v.Members {
		e.read(name)
		if !evaluated[i] {
			if fault := e.member(n, name, member); fault != nil {
				return fault
			}
		}
		i++
	}
	return nil
}
