// Package avro implements Avro schemas for the registry.
//
// Values are converted directly between the binary encoding and JSON, so that the limits apply while a value grows.
// The JSON differs from Avro's JSON encoding in two ways. Logical types are readable: decimals are numbers, and UUIDs,
// dates and times are strings. A union's value has a tag, as in {"long":1}, only if it could be mistaken for another
// branch. Bytes are strings with one character from U+0000 to U+00FF per byte, as in Avro's encoding.
package avro

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

type kind uint8

const (
	kindNull kind = iota
	kindBoolean
	kindInt
	kindLong
	kindFloat
	kindDouble
	kindBytes
	kindString // the last primitive type
	kindArray
	kindMap
	kindUnion
	kindRecord // the first named type
	kindEnum
	kindFixed
)

var kindNames = []string{
	"null", "boolean", "int", "long", "float", "double", "bytes", "string",
	"array", "map", "union", "record", "enum", "fixed",
}

// name is a full name. Its parts stay separate, so that types share the memory of their namespace.
type name struct{ space, short string }

// qualify interprets a name that occurs in the given namespace.
func qualify(text, space string) name {
	if space, last, ok := strings.CutLast(text, "."); ok {
		return name{space, last}
	}
	return name{space, text}
}

func (n name) String() string {
	if n.space == "" {
		return n.short
	}
	return n.space + "." + n.short
}

// node is a type. All uses of a named type share one node, so nodes can form cycles. They are immutable after Parse.
type node struct {
	kind       kind
	imported   bool
	hasDefault bool           // of an enum
	name       name           // for an unnamed type, the name of its kind
	source     jsontree.Value // the object that defines the type, if any
	aliases    []name
	logical    *logical
	size       int   // of a fixed
	element    *node // of an array or map
	union      *union
	fields     []field
	symbols    []string
	positions  map[string]int // of the fields or symbols
}

func (n *node) named() bool { return n.kind >= kindRecord }

// String describes the type for a message.
func (n *node) String() string {
	switch {
	case n.named():
		return fmt.Sprintf("%s %q", kindNames[n.kind], explain.Clip(n.name.String()))
	case n.kind == kindUnion:
		var names []string
		for i, branch := range n.union.branches {
			if i == 8 {
				names = append(names, "...")
				break
			}
			names = append(names, branch.String())
		}
		return "union [" + strings.Join(names, ", ") + "]"
	}
	return kindNames[n.kind]
}

type field struct {
	name         string
	typ          *node
	aliases      []string
	defaultValue jsontree.Value
	source       jsontree.Value
}

type schema struct {
	root *node
	text string
}

// Parse parses an Avro schema. It may use every named type that its imports define.
func Parse(src format.Source) (format.Schema, error) {
	p := parser{types: map[name]*node{}, lax: true, importing: true}
	for _, imported := range src.Imports {
		if _, err := p.document(imported.Text); err != nil {
			return nil, fmt.Errorf("reference %q: %w", explain.Clip(imported.Name), err)
		}
	}
	p.lax, p.importing = src.Lax, false
	root, err := p.document(src.Text)
	if err != nil {
		return nil, err
	}
	if err := p.checkDefaults(); err != nil {
		return nil, err
	}
	return &schema{root, printSchema(root, false, len(src.Text))}, nil
}

func (s *schema) Text() string { return s.text }

func (s *schema) Normalized() string { return printSchema(s.root, true, len(s.text)) }

// Names returns the name of a named type, or the names of a union's named branches.
func (s *schema) Names() (names []string) {
	for _, n := range branchesOf(s.root) {
		if n.named() {
			names = append(names, n.name.String())
		}
	}
	return names
}
