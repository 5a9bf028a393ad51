package jsonschema

import (
	"cmp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// types is a set of JSON types. It extends jsontree.Kind, whose Number stands for numbers with a fraction here.
type types uint8

const (
	typeInteger = types(jsontree.Object) << 1
	typeNumber  = types(jsontree.Number) | typeInteger
	typeString  = types(jsontree.String)
	typeArray   = types(jsontree.Array)
	typeObject  = types(jsontree.Object)
	typeAny     = typeInteger<<1 - 1
)

var (
	typeNames = []string{"object", "array", "string", "number", "integer", "boolean", "null"}
	typeSets  = []types{
		typeObject, typeArray, typeString, typeNumber, typeInteger, types(jsontree.Bool), types(jsontree.Null),
	}
)

// each iterates over the names that make up the set.
func (t types) each(yield func(string, types) bool) {
	for i, one := range typeSets {
		if t&one != one {
			continue
		}
		if !yield(typeNames[i], one) {
			return
		}
		t &^= one
	}
}

func (t types) String() string {
	if t == typeAny {
		return "any type"
	}
	var names []string
	for name := range t.each {
		names = append(names, name)
	}
	return cmp.Or(strings.Join(names, " or "), "no value")
}

// node is a schema or subschema without its annotations. Nodes can form cycles, and are immutable after Parse.
type node struct {
	types      types
	hasDefault bool
	resource   *resource
	keywords   []*keyword
}

// The schemas true and false.
var (
	anything = &node{types: typeAny}
	nothing  = &node{}
)

// keyword is a constraint, under the name that it has in draft 2020-12.
type keyword struct {
	*rule
	value  jsontree.Value
	subs   []*node        // the subschemas, or the target of a reference if it is resolved
	names  []string       // the names of subs, the required properties, a pattern, or the anchor of a dynamic reference
	index  map[string]int // the positions in names, if there are many
	hashes []uint64       // the values of enum or const, sorted
}

// absent stands for a keyword that a node lacks.
var absent = &keyword{}

func (n *node) get(name string) *keyword {
	for _, k := range n.keywords {
		if k.name == name {
			return k
		}
	}
	return absent
}

// sub returns the subschema of a keyword, or the schema true.
func (n *node) sub(name string) *node {
	if k := n.get(name); len(k.subs) > 0 {
		return k.subs[0]
	}
	return anything
}

// find returns the position of a name, or -1.
func (k *keyword) find(name string) int {
	if k.index == nil {
		return slices.Index(k.names, name)
	}
	if i, ok := k.index[name]; ok {
		return i
	}
	return -1
}

// named returns the subschema for a name, or nil.
func (k *keyword) named(name string) *node {
	if i := k.find(name); i >= 0 {
		return k.subs[i]
	}
	return nil
}

func (k *keyword) allows(hash uint64) bool {
	_, found := slices.BinarySearch(k.hashes, hash)
	return found
}

// shape is the syntax of a keyword's value, as messages describe it.
type shape string

const (
	aSchema     shape = "a schema"
	aList       shape = "an array of schemas"
	aMap        shape = "an object of schemas"
	aDependency shape = "an object of dependencies"
	aReference  shape = "a URI"
	aCount      shape = "a non-negative integer"
	aNumber     shape = "a number"
	aDivisor    shape = "a positive number"
	aPattern    shape = "a regular expression"
	aFlag       shape = "true or false"
	aNameList   shape = "an array of strings"
	aValueList  shape = "an array"
	aValue      shape = "a value"
)

// rule describes a keyword.
type rule struct {
	name    string
	shape   shape
	since   int // the first draft that has it
	applies types
	bound   int // 1 for an upper bound, and -1 for a lower bound
}

var rules = func() map[string]*rule {
	rules := map[string]*rule{}
	for _, r := range []*rule{
		{"$ref", aReference, 4, typeAny, 0},
		{"$recursiveRef", aReference, 2019, typeAny, 0},
		{"$dynamicRef", aReference, 2020, typeAny, 0},
		{"definitions", aMap, 4, 0, 0},
		{"$defs", aMap, 4, 0, 0},
		{"enum", aValueList, 4, typeAny, 0},
		{"const", aValue, 6, typeAny, 0},
		{"allOf", aList, 4, typeAny, 0},
		{"anyOf", aList, 4, typeAny, 0},
		{"oneOf", aList, 4, typeAny, 0},
		{"not", aSchema, 4, typeAny, 0},
		{"if", aSchema, 7, typeAny, 0},
		{"then", aSchema, 7, typeAny, 0},
		{"else", aSchema, 7, typeAny, 0},
		{"maximum", aNumber, 4, typeNumber, 1},
		{"minimum", aNumber, 4, typeNumber, -1},
		{"exclusiveMaximum", aNumber, 4, typeNumber, 1},
		{"exclusiveMinimum", aNumber, 4, typeNumber, -1},
		{"multipleOf", aDivisor, 4, typeNumber, 0},
		{"maxLength", aCount, 4, typeString, 1},
		{"minLength", aCount, 4, typeString, -1},
		{"pattern", aPattern, 4, typeString, 0},
		{"maxItems", aCount, 4, typeArray, 1},
		{"minItems", aCount, 4, typeArray, -1},
		{"uniqueItems", aFlag, 4, typeArray, 0},
		{"prefixItems", aList, 2020, typeArray, 0},
		{"items", aSchema, 4, typeArray, 0},
		{"contains", aSchema, 6, typeArray, 0},
		{"maxContains", aCount, 2019, typeArray, 0},
		{"minContains", aCount, 2019, typeArray, 0},
		{"unevaluatedItems", aSchema, 2019, typeArray, 0},
		{"maxProperties", aCount, 4, typeObject, 1},
		{"minProperties", aCount, 4, typeObject, -1},
		{"required", aNameList, 4, typeObject, 0},
		{"properties", aMap, 4, typeObject, 0},
		{"patternProperties", aMap, 4, typeObject, 0},
		{"additionalProperties", aSchema, 4, typeObject, 0},
		{"propertyNames", aSchema, 6, typeObject, 0},
		{"dependencies", aDependency, 4, typeObject, 0},
		{"dependentRequired", aDependency, 2019, typeObject, 0},
		{"dependentSchemas", aDependency, 2019, typeObject, 0},
		{"unevaluatedProperties", aSchema, 2019, typeObject, 0},
	} {
		rules[r.name] = r
	}
	return rules
}()
