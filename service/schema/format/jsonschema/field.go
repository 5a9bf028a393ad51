package jsonschema

import (
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

func (s *schema) Field(_, name string) format.Field {
	steps := 10_000
	t := possibleTypes(s.root, name, &steps)
	return format.Field{Text: t&typeString != 0, Nullable: t != typeAny && t&types(jsontree.Null) != 0}
}

// possibleTypes returns a superset of the types that a node allows for a property, or for itself if the name is empty.
func possibleTypes(n *node, property string, steps *int) types {
	*steps--
	if n == nil || *steps < 0 {
		return typeAny
	}
	t := n.types
	if property != "" {
		t = possibleTypes(n.get("properties").named(property), "", steps)
	}
	for _, k := range n.keywords {
		switch k.name {
		case "$ref", "allOf":
			for _, sub := range k.subs[:max(0, min(len(k.subs), *steps))] {
				t &= possibleTypes(sub, property, steps)
			}
		case "anyOf", "oneOf":
			var either types
			for i := 0; i < len(k.subs) && either != typeAny; i++ {
				either |= possibleTypes(k.subs[i], property, steps)
			}
			t &= either
		}
	}
	return t
}

func (s *schema) FieldNames(string) (names []string) {
	seen := map[*node]bool{}
	for todo := []*node{s.root}; len(todo) > 0; todo = todo[1:] {
		n := todo[0]
		if n == nil || seen[n] {
			continue
		}
		seen[n] = true
		for _, k := range n.keywords {
			switch k.name {
			case "properties":
				names = append(names, k.names...)
			case "$ref", "allOf", "anyOf", "oneOf":
				todo = append(todo, k.subs...)
			}
		}
	}
	return names
}
