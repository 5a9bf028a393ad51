package avro

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// The attributes that are not custom. Java drops those that do not apply to a type, such as the doc of an array.
var (
	typeAttributes = []string{
		"type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "size", "symbols",
	}
	enumAttributes  = append([]string{"default"}, typeAttributes...)
	fieldAttributes = []string{"name", "type", "doc", "default", "order", "aliases"}
)

// printer writes a schema as Avro's Java library does, because Confluent derives GUIDs from that text. It visits
// types in the parser's order, so each named type is defined where the source defines it.
type printer struct {
	out     []byte
	style   jsontree.Style
	defined map[name]*node

	inline   bool // define the imported types too
	depth    int
	exceeded bool // the inlined text is too deep or too large
}

func newPrinter(sorted bool, sizeBytes int) printer {
	style := jsontree.Style{Sorted: sorted, Number: javaNumber}
	return printer{out: make([]byte, 0, sizeBytes+16), style: style, defined: map[name]*node{}}
}

func printSchema(root *node, sorted bool, sizeBytes int) string {
	p := newPrinter(sorted, sizeBytes)
	p.node(root, "")
	return string(p.out)
}

func (s *schema) Inlined() string {
	p := newPrinter(false, len(s.text))
	p.inline = true
	p.node(s.root, "")
	if p.exceeded {
		return ""
	}
	return string(p.out)
}

func (p *printer) key(key string) {
	p.out = append(jsontree.AppendString(jsontree.Comma(p.out), key), ':')
}

func (p *printer) attribute(key, value string) {
	p.key(key)
	p.out = jsontree.AppendString(p.out, value)
}

// optional copies an attribute if it is a string.
func (p *printer) optional(source jsontree.Value, key string) {
	if v := source.Get(key); v.Kind() == jsontree.String {
		p.attribute(key, v.Str())
	}
}

func (p *printer) node(n *node, space string) {
	switch {
	case p.inline && (p.depth > format.MaxDepth || len(p.out) > format.MaxSourceBytes):
		p.exceeded = true
	case n.kind == kindUnion:
		p.out = append(p.out, '[')
		for _, branch := range n.union.branches {
			p.out = jsontree.Comma(p.out)
			p.node(branch, space)
		}
		p.out = append(p.out, ']')
	case n.kind <= kindString && !hasCustom(n.source, typeAttributes):
		p.out = jsontree.AppendString(p.out, n.name.short)
	case n.named() && ((n.imported && !p.inline) || p.defined[n.name] == n):
		text := relative(n.name, space)
		if n.name.space == "" && space != "" && p.defined[name{space, text}] != nil {
			text = "." + text // the short name would mean the other type
		}
		p.out = jsontree.AppendString(p.out, text)
	default:
		p.depth++
		p.definition(n, space)
		p.depth--
	}
}

// relative returns the spelling of a name inside a namespace.
func relative(n name, space string) string {
	if n.space == space && primitives[n.short] == nil {
		return n.short
	}
	return n.String()
}

func (p *printer) definition(n *node, space string) {
	p.out = append(p.out, '{')
	p.optional(n.source, "type")
	if n.named() {
		p.defined[n.name] = n
		p.attribute("name", n.name.short)
		if n.name.space != space {
			p.attribute("namespace", n.name.space)
		}
		space = n.name.space
		p.optional(n.source, "doc")
	}
	standard := typeAttributes
	switch n.kind {
	case kindArray:
		p.key("items")
		p.node(n.element, space)
	case kindMap:
		p.key("values")
		p.node(n.element, space)
	case kindRecord:
		p.key("fields")
		p.out = append(p.out, '[')
		for i := range n.fields {
			p.field(&n.fields[i], space)
		}
		p.out = append(p.out, ']')
	case kindEnum:
		p.key("symbols")
		p.out = p.style.Append(p.out, n.source.Get("symbols"))
		p.optional(n.source, "default")
		standard = enumAttributes
	case kindFixed:
		p.key("size")
		p.out = strconv.AppendInt(p.out, int64(n.size), 10)
	}
	p.custom(n.source, standard)
	aliases := make([]string, len(n.aliases))
	for i, alias := range n.aliases {
		aliases[i] = alias.short
		if alias.space != space {
			aliases[i] = alias.space + "." + alias.short
		}
	}
	p.aliases(aliases)
	p.out = append(p.out, '}')
}

func (p *printer) field(f *field, space string) {
	p.out = append(jsontree.Comma(p.out), '{')
	p.attribute("name", f.name)
	p.key("type")
	p.node(f.typ, space)
	p.optional(f.source, "doc")
	if v := f.defaultValue; v.Exists() {
		p.key("default")
		if number, ok := quotedFloat(f.typ, v); ok {
			p.out = append(p.out, javaDouble(number)...)
		} else {
			p.out = p.style.Append(p.out, v)
		}
	}
	if order := strings.ToLower(f.source.Get("order").Str()); order != "" && order != "ascending" {
		p.attribute("order", order)
	}
	p.aliases(f.aliases)
	p.custom(f.source, fieldAttributes)
	p.out = append(p.out, '}')
}

func (p *printer) aliases(aliases []string) {
	if len(aliases) == 0 {
		return
	}
	if p.style.Sorted {
		aliases = slices.Clone(aliases)
		slices.Sort(aliases)
	}
	p.key("aliases")
	p.out = append(p.out, '[')
	seen := make(map[string]bool, len(aliases))
	for _, alias := range aliases {
		if !seen[alias] {
			p.out = jsontree.AppendString(jsontree.Comma(p.out), alias)
		}
		seen[alias] = true
	}
	p.out = append(p.out, ']')
}

func hasCustom(source jsontree.Value, standard []string) bool {
	for key := range source.Members {
		if !slices.Contains(standard, key) {
			return true
		}
	}
	return false
}

func (p *printer) custom(source jsontree.Value, standard []string) {
	if !hasCustom(source, standard) {
		return
	}
	for _, m := range p.style.Members(source) {
		if !slices.Contains(standard, m.Name) {
			p.key(m.Name)
			p.out = p.style.Append(p.out, m.Value)
		}
	}
}

// quotedFloat converts a default such as "1.5", which Java accepts for a float or double.
func quotedFloat(n *node, v jsontree.Value) (float64, bool) {
	if (n.kind != kindFloat && n.kind != kindDouble) || v.Kind() != jsontree.String {
		return 0, false
	}
	f, err := strconv.ParseFloat(v.Str(), 64)
	return f, err == nil
}

// javaNumber prints a number as a double, except that integers and extreme numbers keep their spelling.
func javaNumber(text string) string {
	if text == "-0" {
		return "0"
	}
	if !strings.ContainsAny(text, ".eE") || extremeFloat(text, 64) {
		return text
	}
	f, _ := strconv.ParseFloat(text, 64) // valid and in range
	return javaDouble(f)
}

// javaDouble follows Java's Double.toString.
func javaDouble(f float64) string {
	if text := nonFinite(f); text != "" {
		return text
	}
	notation := byte('E')
	if abs := math.Abs(f); abs == 0 || (abs >= 1e-3 && abs < 1e7) {
		notation = 'f'
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(f, notation, -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if exponent == "" {
		return digits
	}
	return digits + "E" + strings.TrimPrefix(exponent[:1], "+") + strings.TrimLeft(exponent[1:], "0")
}
