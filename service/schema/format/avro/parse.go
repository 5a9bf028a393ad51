package avro

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

const (
	// maxElements limits the types, fields, symbols and aliases of a schema together with its imports.
	maxElements = 250_000
	// maxNameBytes limits a namespace and the name of a type, a field or a symbol.
	maxNameBytes = 1024
	maxBranches  = 10_000
)

// primitives holds the primitive types without attributes, which all schemas share.
var primitives = func() map[string]*node {
	nodes := map[string]*node{}
	for k := range kindString + 1 {
		nodes[kindNames[k]] = &node{kind: k, name: name{short: kindNames[k]}}
	}
	return nodes
}()

// parser builds nodes. Its recursion follows the JSON text, whose depth is limited.
type parser struct {
	types     map[name]*node
	unchecked []*node // the records whose defaults must be valid
	elements  int
	lax       bool
	importing bool
}

func (p *parser) document(text string) (*node, error) {
	v, err := jsontree.ParseSchema(text)
	if err != nil {
		return nil, err
	}
	n, fault := p.parse(v, "")
	if fault != nil {
		return nil, fault
	}
	return n, nil
}

func (p *parser) count(elements int) *explain.Fault {
	p.elements += elements
	if p.elements > maxElements {
		return explain.Faultf("the schema has more than %d types, fields, symbols and aliases", maxElements)
	}
	return nil
}

func (p *parser) parse(v jsontree.Value, space string) (*node, *explain.Fault) {
	if v.Kind() == jsontree.String {
		return p.lookup(v.Str(), space)
	}
	if fault := p.count(1); fault != nil {
		return nil, fault
	}
	if v.Kind() == jsontree.Array {
		return p.union(v, space)
	}
	if v.Kind() != jsontree.Object {
		return nil, explain.Faultf("expected a type, found %v", v)
	}
	typ := v.Get("type")
	if typ.Kind() != jsontree.String {
		if p.lax {
			return p.parse(typ, space)
		}
		return nil, explain.Faultf(`"type" must be a string, found %v`, typ)
	}
	k := slices.Index(kindNames, typ.Str())
	if typ.Str() == "error" {
		k = int(kindRecord)
	}
	if k < 0 || kind(k) == kindUnion {
		return p.lookup(typ.Str(), space)
	}
	n := &node{kind: kind(k), name: name{short: kindNames[k]}, source: v, imported: p.importing}
	if n.named() {
		if fault := p.define(n, space); fault != nil {
			return nil, fault
		}
	}
	var fault *explain.Fault
	switch n.kind {
	case kindArray:
		n.element, fault = p.member(v, "items", space)
	case kindMap:
		n.element, fault = p.member(v, "values", space)
	case kindRecord:
		fault = p.record(n)
	case kindEnum:
		fault = p.enum(n)
	case kindFixed:
		var ok bool
		if n.size, ok = natural(v.Get("size")); !ok {
			fault = explain.Faultf(`%v needs a "size" from 0 to %d`, n, math.MaxInt32)
		}
	}
	n.logical = logicalOf(n)
	return n, fault
}

func natural(v jsontree.Value) (int, bool) {
	n, err := strconv.ParseUint(v.Raw(), 10, 31)
	return int(n), err == nil
}

func (p *parser) member(object jsontree.Value, key, space string) (*node, *explain.Fault) {
	v := object.Get(key)
	if !v.Exists() {
		return nil, explain.Faultf("%q is missing", key)
	}
	return p.parse(v, space)
}

func (p *parser) lookup(text, space string) (*node, *explain.Fault) {
	if n := primitives[text]; n != nil {
		return n, nil
	}
	if n := cmp.Or(p.types[qualify(text, space)], p.types[qualify(text, "")]); n != nil {
		return n, nil
	}
	return nil, explain.Faultf("unknown type %q: define it before its first use, or add a reference", text)
}

// define names a type. A type of an import may be defined again, because schemas often embed the same common type.
func (p *parser) define(n *node, space string) *explain.Fault {
	if v := n.source.Get("namespace"); v.Kind() == jsontree.String {
		space = v.Str()
	}
	n.name = qualify(n.source.Get("name").Str(), space)
	if n.name.short == "" {
		return explain.Faultf(`the %s has no "name"`, kindNames[n.kind])
	}
	if fault := p.checkName("name", n.name.short); fault != nil {
		return fault
	}
	if len(n.name.space) > maxNameBytes {
		return explain.Faultf("the namespace %q is longer than %d bytes", n.name.space, maxNameBytes)
	}
	if n.name.space != "" && !p.lax {
		for part := range strings.SplitSeq(n.name.space, ".") {
			if !validName(part) {
				return explain.Faultf("invalid namespace %q: %s", n.name.space, nameRule)
			}
		}
	}
	if n.name.space == "" && primitives[n.name.short] != nil {
		return explain.Faultf("%q is the name of a primitive type", n.name.short)
	}
	if old := p.types[n.name]; old != nil && !old.imported && !p.lax {
		return explain.Faultf("%v is defined twice", n)
	}
	p.types[n.name] = n
	aliases, fault := p.list(n.source, "aliases")
	n.aliases = make([]name, len(aliases))
	for i, alias := range aliases {
		n.aliases[i] = qualify(alias, n.name.space)
	}
	return fault
}

const nameRule = "use letters, digits and underscores, and do not begin with a digit"

// validName accepts the letters of all scripts, as Java does.
func validName(s string) bool {
	for i, r := range s {
		if r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsDigit(r)) {
			return false
		}
	}
	return s != ""
}

func (p *parser) checkName(what, s string) *explain.Fault {
	if len(s) > maxNameBytes {
		return explain.Faultf("the %s %q is longer than %d bytes", what, s, maxNameBytes)
	}
	if !p.lax && !validName(s) {
		return explain.Faultf("invalid %s %q: %s", what, s, nameRule)
	}
	return nil
}

// list reads an optional array of names.
func (p *parser) list(object jsontree.Value, key string) ([]string, *explain.Fault) {
	v := object.Get(key)
	if v.Exists() && v.Kind() != jsontree.Array && !p.lax {
		return nil, explain.Faultf("%q must be an array, found %v", key, v)
	}
	if fault := p.count(v.Len()); fault != nil {
		return nil, fault
	}
	list := make([]string, 0, v.Len())
	for _, item := range v.Items {
		if item.Kind() != jsontree.String || len(item.Str()) > maxNameBytes {
			return nil, explain.Faultf("%q must contain strings of at most %d bytes, found %v", key, maxNameBytes, item)
		}
		list = append(list, item.Str())
	}
	return list, nil
}

func (p *parser) record(n *node) *explain.Fault {
	fields := n.source.Get("fields")
	if fields.Kind() != jsontree.Array {
		return explain.Faultf(`%v needs an array of "fields"`, n)
	}
	if fault := p.count(fields.Len()); fault != nil {
		return fault
	}
	n.fields = make([]field, fields.Len())
	n.positions = make(map[string]int, len(n.fields))
	for i, v := range fields.Items {
		label := v.Get("name")
		if label.Kind() != jsontree.String {
			return explain.Faultf(`field %d of %v has no "name"`, i+1, n)
		}
		f := &n.fields[i]
		*f = field{name: label.Str(), defaultValue: v.Get("default"), source: v}
		if _, ok := n.positions[f.name]; ok {
			return explain.Faultf("%v has the field %q twice", n, f.name)
		}
		n.positions[f.name] = i
		if fault := p.field(f, n.name.space); fault != nil {
			return fault.In(f.name)
		}
	}
	if !p.lax {
		p.unchecked = append(p.unchecked, n)
	}
	return nil
}

func (p *parser) field(f *field, space string) (fault *explain.Fault) {
	if fault = p.checkName("name", f.name); fault != nil {
		return fault
	}
	order := f.source.Get("order")
	known := slices.Contains([]string{"ascending", "descending", "ignore"}, strings.ToLower(order.Str()))
	if order.Exists() && !known && !p.lax {
		return explain.Faultf(`"order" must be ascending, descending or ignore, found %v`, order)
	}
	if f.aliases, fault = p.list(f.source, "aliases"); fault != nil {
		return fault
	}
	f.typ, fault = p.member(f.source, "type", space)
	return fault
}

func (p *parser) enum(n *node) (fault *explain.Fault) {
	if n.source.Get("symbols").Kind() != jsontree.Array {
		return explain.Faultf(`%v needs an array of "symbols"`, n)
	}
	if n.symbols, fault = p.list(n.source, "symbols"); fault != nil {
		return fault
	}
	n.positions = make(map[string]int, len(n.symbols))
	for i, symbol := range n.symbols {
		if fault := p.checkName("symbol", symbol); fault != nil {
			return fault
		}
		if _, ok := n.positions[symbol]; ok {
			return explain.Faultf("%v has the symbol %q twice", n, symbol)
		}
		n.positions[symbol] = i
	}
	if v := n.source.Get("default"); v.Kind() == jsontree.String {
		_, n.hasDefault = n.positions[v.Str()]
		if !n.hasDefault && !p.lax {
			return explain.Faultf("the default %v is not a symbol of %v", v, n)
		}
	}
	return nil
}

func (p *parser) union(v jsontree.Value, space string) (*node, *explain.Fault) {
	count := v.Len()
	if count > maxBranches {
		return nil, explain.Faultf("the union has more than %d branches", maxBranches)
	}
	u := &union{branches: make([]*node, 0, count)}
	if count > maxSearchedBranches {
		if fault := p.count(count); fault != nil {
			return nil, fault
		}
		u.positions = make(map[name]int, count)
	}
	for i, item := range v.Items {
		branch, fault := p.parse(item, space)
		switch {
		case fault != nil:
			return nil, fault
		case branch.kind == kindUnion:
			return nil, explain.Faultf("a union cannot directly contain a union")
		case u.find(branch.name) >= 0:
			return nil, explain.Faultf("the union contains %v twice", branch)
		}
		u.branches = append(u.branches, branch)
		if u.positions != nil {
			u.positions[branch.name] = i
		}
	}
	return &node{kind: kindUnion, union: u}, nil
}

// checkDefaults runs last, because a default may contain the record that it is part of.
func (p *parser) checkDefaults() error {
	e := encoder{inDefault: true, checking: true}
	for _, n := range p.unchecked {
		for _, f := range n.fields {
			if !f.defaultValue.Exists() {
				continue
			}
			e.out = e.out[:0]
			if fault := e.value(f.typ, f.defaultValue, 0); fault != nil {
				return fmt.Errorf("invalid default of the field %q in %v: %w", explain.Clip(f.name), n, fault)
			}
		}
	}
	return nil
}
