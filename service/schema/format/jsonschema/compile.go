package jsonschema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// The costs of what the compiler allocates. They allow about 150,000 simple subschemas.
const (
	nodeSteps    = 28
	keywordSteps = 20
	nameSteps    = 12
	// maxSearchedNames is the size up to which a list of names needs no map.
	maxSearchedNames = 8
)

// compiler builds nodes. Its recursion follows the JSON text; references are resolved afterwards, in a loop.
type compiler struct {
	budget
	patternChecks budget
	nodes         map[jsontree.Value]*node
	byURL         map[string]*resource
	byName        map[string]*resource // the imports
	references    []reference
	withPatterns  []*keyword
	children      map[jsontree.Value]map[string]jsontree.Value // of the values that pointers lead through
	dynamicNames  map[string]bool
	dynamic       bool // two resources have the same dynamic anchor
}

func tooLarge() *explain.Fault {
	return explain.Faultf("the schema has too many subschemas, keywords or references")
}

func isSchema(v jsontree.Value) bool { return v.Kind()&(jsontree.Object|jsontree.Bool) != 0 }

func (c *compiler) document(name, text string, lax bool) (*resource, error) {
	v, err := jsontree.ParseSchema(text)
	if err != nil {
		return nil, err
	}
	if !isSchema(v) {
		return nil, fmt.Errorf("a JSON schema is an object, true or false, found %v", v)
	}
	res := &resource{source: v, base: cmp.Or(c.join(defaultBase, name), defaultBase), draft: draftOf(v, 7), lax: lax}
	c.register(res.base, res)
	n, fault := c.compile(v, res)
	if fault != nil {
		return nil, fault
	}
	c.nodes[v] = n
	return res, nil
}

func (c *compiler) compile(v jsontree.Value, res *resource) (*node, *explain.Fault) {
	switch {
	case !isSchema(v) && !res.lax:
		return nil, explain.Faultf("expected a schema, found %v", v)
	case v.Raw() == "false":
		return nothing, nil
	case c.nodes[v] != nil:
		return c.nodes[v], nil
	case v.Kind() != jsontree.Object || v.Len() == 0:
		return anything, nil
	case !c.spend(nodeSteps):
		return nil, tooLarge()
	}
	n := &node{types: typeAny, hasDefault: v.Get("default").Exists()}
	c.nodes[v] = n
	res = c.identify(n, v, res)
	n.resource = res
	onlyRef := res.draft < 2019 && v.Get("$ref").Kind() == jsontree.String
	for name, value := range v.Members {
		if name == "type" && !onlyRef {
			if t := parseTypes(value); t != 0 {
				n.types = t
			} else if !res.lax {
				return nil, explain.Faultf("expected %s or an array of them, found %v",
					strings.Join(typeNames, ", "), value).In(name)
			}
		}
		r := ruleFor(name, value, v, res.draft)
		if r == nil || (onlyRef && name != "$ref" && r.applies != 0) {
			continue
		}
		if fault := c.add(n, r, value); fault != nil {
			return nil, fault.In(name)
		}
	}
	simplify(n)
	return n, nil
}

// parseTypes returns the empty set if v is invalid.
func parseTypes(v jsontree.Value) (t types) {
	if i := slices.Index(typeNames, v.Str()); i >= 0 {
		return typeSets[i]
	}
	for _, item := range v.Items {
		i := slices.Index(typeNames, item.Str())
		if i < 0 {
			return 0
		}
		t |= typeSets[i]
	}
	return t
}

// ruleFor translates a member of a schema into the terms of draft 2020-12. It returns nil if the member has no effect.
func ruleFor(name string, value, object jsontree.Value, draft int) *rule {
	switch {
	case name == "items" && draft < 2020 && value.Kind() == jsontree.Array:
		return rules["prefixItems"]
	case name == "additionalItems" && draft < 2020 && object.Get("items").Kind() == jsontree.Array:
		return rules["items"]
	case name == "maximum" && object.Get("exclusiveMaximum").Raw() == "true":
		return rules["exclusiveMaximum"]
	case name == "minimum" && object.Get("exclusiveMinimum").Raw() == "true":
		return rules["exclusiveMinimum"]
	case strings.HasPrefix(name, "exclusive") && value.Kind() == jsontree.Bool,
		name == "uniqueItems" && value.Raw() == "false":
		return nil
	}
	if r := rules[name]; r != nil && r.since <= draft {
		return r
	}
	return nil
}

// simplify replaces the keywords for unevaluated values with plain ones if no subschema can evaluate anything.
func simplify(n *node) {
	if slices.ContainsFunc(n.keywords, func(k *keyword) bool {
		return k.applies == typeAny || k.shape == aDependency || k.name == "contains"
	}) {
		return
	}
	plain := [][2]string{{"unevaluatedProperties", "additionalProperties"}, {"unevaluatedItems", "items"}}
	for _, names := range plain {
		if k := n.get(names[0]); k != absent && n.get(names[1]) == absent {
			k.rule = rules[names[1]]
		}
	}
}

func (c *compiler) wellFormed(s shape, v jsontree.Value) bool {
	switch s {
	case aSchema:
		return isSchema(v)
	case aList, aValueList:
		return v.Kind() == jsontree.Array
	case aMap, aDependency:
		return v.Kind() == jsontree.Object
	case aReference:
		return v.Kind() == jsontree.String
	case aPattern:
		return v.Kind() == jsontree.String && !c.patternChecks.unbalanced(v.Str())
	case aFlag:
		return v.Kind() == jsontree.Bool
	case aNumber:
		return v.Kind() == jsontree.Number
	case aCount:
		return v.Kind() == jsontree.Number && !v.Decimal().Negative && v.Decimal().Exponent >= 0
	case aDivisor:
		return v.Kind() == jsontree.Number && v.Decimal().Sign() > 0
	case aNameList:
		for _, item := range v.Items {
			if item.Kind() != jsontree.String {
				return false
			}
		}
		return v.Kind() == jsontree.Array
	}
	return true
}

// add compiles one keyword of n.
func (c *compiler) add(n *node, r *rule, v jsontree.Value) (fault *explain.Fault) {
	if !c.wellFormed(r.shape, v) {
		if n.resource.lax {
			return nil
		}
		return explain.Faultf("expected %s, found %v", r.shape, v)
	}
	if !c.spend(keywordSteps) {
		return tooLarge()
	}
	k := &keyword{rule: r, value: v}
	if r.applies != 0 {
		n.keywords = append(n.keywords, k)
	}
	if r.shape == aPattern || r.name == "patternProperties" {
		c.withPatterns = append(c.withPatterns, k)
	}
	switch r.shape {
	case aSchema:
		k.subs = make([]*node, 1)
		k.subs[0], fault = c.compile(v, n.resource)
	case aList, aMap, aDependency, aNameList:
		fault = c.elements(k, n.resource)
	case aReference:
		c.spend(nameSteps)
		c.references = append(c.references, reference{k, n.resource})
	case aPattern:
		k.names = []string{v.Str()}
	case aValue:
		k.hashes = []uint64{c.hash(v)}
	case aValueList:
		k.hashes = c.hashes(v)
	}
	return fault
}

// elements compiles a keyword that has several subschemas or names.
func (c *compiler) elements(k *keyword, res *resource) (fault *explain.Fault) {
	count := k.value.Len()
	if !c.spend(count * nameSteps) {
		return tooLarge()
	}
	if k.shape != aNameList {
		k.subs = make([]*node, count)
	}
	if k.shape != aList {
		k.names = make([]string, 0, count)
	}
	for i, item := range k.value.Items {
		if k.shape == aNameList {
			k.names = append(k.names, item.Str())
		} else if k.subs[i], fault = c.compile(item, res); fault != nil {
			return fault.At(i)
		}
	}
	for name, member := range k.value.Members {
		i := len(k.names)
		k.names = append(k.names, name)
		if k.shape == aDependency && member.Kind() == jsontree.Array {
			c.spend(nodeSteps)
			k.subs[i] = &node{types: typeAny, resource: res}
			fault = c.add(k.subs[i], rules["required"], member)
		} else {
			k.subs[i], fault = c.compile(member, res)
		}
		if fault != nil {
			return fault.In(name)
		}
	}
	if k.shape == aNameList {
		slices.Sort(k.names)
		k.names = slices.Compact(k.names)
	}
	if len(k.names) > maxSearchedNames && k.applies != 0 {
		k.index = make(map[string]int, len(k.names))
		for i, name := range k.names {
			k.index[name] = i
		}
	}
	return nil
}
