package jsonschema

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	tekuri "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

// generator draws schemas and values from a small vocabulary, so that they often interact.
type generator struct{ *rand.Rand }

func (g generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g generator) value(depth int) string {
	switch kind := g.IntN(3); {
	case depth > 0 && kind == 0:
		return "[" + formattest.List(g.IntN(4), func(int) string { return g.value(depth - 1) }) + "]"
	case depth > 0 && kind == 1:
		order := g.Perm(3)
		return "{" + formattest.List(g.IntN(4), func(i int) string {
			return []string{`"a":`, `"b":`, `"ab":`}[order[i]] + g.value(depth-1)
		}) + "}"
	}
	return g.pick("null", "true", "0", "1", "2.0", "-1.5", "3e1", `""`, `"a"`, `"éb"`, `"abc"`)
}

// templates have S for a subschema, R for one that may be recursive, V for a value and N for a count.
var templates = strings.Fields(`"type":"object" "type":"integer" "type":["number","string"] "type":["array","null"]
	"enum":[V,7] "const":V "allOf":[S,S] "anyOf":[S,S] "oneOf":[S,S] "not":S "if":S,"then":S "if":S,"else":S
	"maximum":N "minimum":-N "exclusiveMaximum":N "exclusiveMinimum":N "multipleOf":N.5 "maxLength":N "minLength":N
	"pattern":"^a" "maxItems":N "minItems":N "uniqueItems":true "prefixItems":[R] "items":R "contains":S
	"items":[S,R],"additionalItems":S "contains":S,"maxContains":N "contains":S,"minContains":N "unevaluatedItems":S
	"maxProperties":N "minProperties":N "required":["a"] "properties":{"a":R} "properties":{"a":S,"b":R}
	"patternProperties":{"^a":S} "patternProperties":{"b":R} "additionalProperties":R "propertyNames":S
	"dependencies":{"a":["b"],"b":S} "dependentRequired":{"b":["a"]} "dependentSchemas":{"a":S}
	"unevaluatedProperties":S`)

var placeholder = regexp.MustCompile(`\b[SRVN]\b`)

func (g generator) keywords(depth int) string {
	return formattest.List(1+g.IntN(3), func(int) string {
		return placeholder.ReplaceAllStringFunc(g.pick(templates...), func(p string) string {
			switch {
			case p == "V":
				return g.value(1)
			case p == "N":
				return g.pick("0", "1", "2")
			case p == "R" && g.IntN(5) == 0:
				return `{"$ref":"#"}`
			case depth == 0 || g.IntN(3) == 0:
				return g.pick("{}", "false", str, integer)
			}
			return "{" + g.keywords(depth-1) + "}"
		})
	})
}

func TestValidationAgreesWithAnotherImplementation(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	unmarshal := func(text string) any {
		v, err := tekuri.UnmarshalJSON(strings.NewReader(text))
		testkit.Must(t, err)
		return v
	}
	verdicts := map[bool]int{}
	for range 2000 {
		text := "{" + g.pick("", draft4, draft6, draft2019, draft2020) + g.keywords(2) + "}"
		c := tekuri.NewCompiler()
		c.UseLoader(tekuri.SchemeURLLoader{})
		c.DefaultDraft(tekuri.Draft7)
		testkit.Must(t, c.AddResource("schema:///s", unmarshal(text)))
		other, err := c.Compile("schema:///s")
		if err != nil {
			continue // the draft lacks this syntax
		}
		s := mustParse(t, text)
		for range 30 {
			value := g.value(2)
			got, want := encode(s, value), other.Validate(unmarshal(value))
			if (got == nil) != (want == nil) {
				t.Fatalf("%s with %s: got %v, want %v", text, value, got, want)
			}
			verdicts[got == nil]++
		}
	}
	if min(verdicts[true], verdicts[false]) < 5000 {
		t.Errorf("too few cases: %v", verdicts)
	}
}

func TestACoveringReaderAcceptsTheWritersValues(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(3, 4))}
	compatible := 0
	for range 5000 {
		// A repeated keyword replaces the earlier one, so the second schema adds or changes constraints.
		common := "{" + g.pick("", draft2019) + g.keywords(1)
		w, r := mustParse(t, common+"}"), mustParse(t, common+","+g.keywords(1)+"}")
		if g.IntN(2) == 0 {
			w, r = r, w
		}
		formattest.WantReason(t, r.CanRead(mustParse(t, with(`"title":"t",`, r.Normalized())), ""), "")
		if len(compare(r.(*schema).root, w.(*schema).root, exact)) > 0 {
			continue
		}
		compatible++
		formattest.WantReason(t, r.CanRead(w, format.Strict), "")
		formattest.WantReason(t, r.CanRead(w, format.Lenient), "")
		for range 50 {
			if value := g.value(2); encode(w, value) == nil && encode(r, value) != nil {
				t.Fatalf("the reader %s rejects %s of the writer %s", r.Text(), value, w.Text())
			}
		}
	}
	if compatible < 1000 {
		t.Errorf("only %d compatible pairs", compatible)
	}
}
