// Package jsonschema implements JSON Schema, drafts 4 to 2020-12, for the registry. A schema without a known $schema
// is draft 7. The keyword format is an annotation, and Unchecked lists the patterns that are not supported.
//
// Validation and comparison work on the same graph of nodes. Both count their work, because a small schema can
// make either exponential.
package jsonschema

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

type schema struct {
	root    *node
	source  jsontree.Value
	text    string
	imports []format.Import
	// dynamic is set if the target of a reference can depend on the path by which it is reached.
	dynamic bool
	// patterns has the keywords pattern and patternProperties.
	patterns []*keyword
}

// Parse parses a JSON schema. A $ref can only refer to the schema itself and to its imports. With Lax, malformed
// keywords are ignored, and an unresolved $ref is an error only when Encode reaches it.
func Parse(src format.Source) (format.Schema, error) {
	c := compiler{nodes: map[jsontree.Value]*node{}, byURL: map[string]*resource{}, byName: map[string]*resource{}}
	main, err := c.document("", src.Text, src.Lax)
	if err != nil {
		return nil, err
	}
	for _, imported := range src.Imports {
		res, err := c.document(imported.Name, imported.Text, true)
		if err != nil {
			return nil, fmt.Errorf("reference %q: %w", explain.Clip(imported.Name), err)
		}
		c.byName[imported.Name] = res
		c.register(c.join(main.base, imported.Name), res)
	}
	if fault := c.link(); fault != nil {
		return nil, fault
	}
	text := jsontree.Style{Number: javaNumber}.Append(make([]byte, 0, len(src.Text)), main.source)
	return &schema{
		root: c.nodes[main.source], source: main.source, text: string(text), imports: slices.Clone(src.Imports),
		dynamic: c.dynamic, patterns: c.withPatterns,
	}, nil
}

func (s *schema) Text() string { return s.text }

func (s *schema) Normalized() string {
	return string(jsontree.Style{Sorted: true, Number: javaNumber}.Append(make([]byte, 0, len(s.text)), s.source))
}

func (s *schema) Names() []string {
	if title := s.source.Get("title").Str(); title != "" {
		return []string{title}
	}
	return nil
}

// Decode does not validate, so that users can see invalid records too.
func (s *schema) Decode(payload []byte, _ []int) (format.Value, error) {
	line, err := jsontree.Compact(payload)
	return format.Value{JSON: line}, err
}

func (s *schema) Encode(text []byte, _ string) ([]byte, []int, error) {
	v, err := jsontree.ParseValue(text)
	if err != nil {
		return nil, nil, err
	}
	var e validator
	fault := e.validate(s.root, v, nil)
	switch {
	case e.unresolved.Exists():
		return nil, nil, unresolved(e.unresolved)
	case !e.spend(0):
		return nil, nil, tooComplex()
	case fault != nil:
		return nil, nil, fault
	}
	out, err := jsontree.StripSpace(text)
	return out, nil, err
}

// javaNumber prints a number as Java's BigDecimal does. Numbers beyond Java's limits keep their spelling.
func javaNumber(text string) string {
	if (text != "-0" && !strings.ContainsAny(text, ".eE")) || len(text) > 1000 {
		return text
	}
	d := jsontree.ParseDecimal(text)
	digits, sign := cmp.Or(d.Digits, "0"), ""
	if d.Negative {
		sign = "-"
	}
	point := int64(len(digits)) + d.Exponent
	switch {
	case d.Exponent != int64(int32(d.Exponent)):
		return text
	case d.Exponent == 0:
		return sign + digits
	case d.Exponent < 0 && point > 0:
		return sign + digits[:point] + "." + digits[point:]
	case d.Exponent < 0 && point > -6:
		return sign + "0." + strings.Repeat("0", int(-point)) + digits
	case len(digits) > 1:
		digits = digits[:1] + "." + digits[1:]
	}
	if point > 0 {
		return sign + digits + "E+" + strconv.FormatInt(point-1, 10)
	}
	return sign + digits + "E" + strconv.FormatInt(point-1, 10)
}
