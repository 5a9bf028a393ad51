package jsonschema

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

const (
	draft4    = `"$schema":"http://json-schema.org/draft-04/schema#",`
	draft6    = `"$schema":"http://json-schema.org/draft-06/schema#",`
	draft2019 = `"$schema":"https://json-schema.org/draft/2019-09/schema",`
	draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`
	str       = `{"type":"string"}`
	integer   = `{"type":"integer"}`
)

func mustParse(t testing.TB, text string, imports ...format.Import) format.Schema {
	t.Helper()
	s, err := Parse(format.Source{Text: text, Imports: imports})
	if err != nil {
		t.Fatalf("%.1000s: %v", text, err)
	}
	return s
}

func encode(s format.Schema, value string) error {
	_, _, err := s.Encode([]byte(value), "")
	return err
}

func object(properties string) string { return `{"type":"object","properties":{` + properties + `}}` }

// with adds keywords, which end with a comma, to a schema.
func with(keywords, schema string) string { return "{" + keywords + schema[1:] }

func TestRecordedVerdicts(t *testing.T) { formattest.Verdicts(t, format.JSON, Parse) }

func TestRecordedTexts(t *testing.T) { formattest.Texts(t, format.JSON, Parse) }

func TestTextKeepsNumbersExact(t *testing.T) {
	s := mustParse(t, "\ufeff"+`{"title": "<\ud83d\ude00>", "enum": [9007199254740993, 1.50, 12e3, 1e-2, 0.0000001]}`)
	if s.Text() != `{"title":"<😀>","enum":[9007199254740993,1.50,1.2E+4,0.01,1E-7]}` || s.Names()[0] != "<😀>" {
		t.Errorf("got %s, %q", s.Text(), s.Names())
	}
}

func TestOnlyLaxAcceptsMalformedKeywords(t *testing.T) {
	for text, want := range map[string]string{
		object(`"a":{"type":"int"}`): `"properties.a.type"`,
		object(`"a":"string"`):       "expected a schema",
		`{"required":true}`:          "array of strings",
		`{"multipleOf":0}`:           "positive",
		`{"maxLength":1.5}`:          "integer",
		`{"pattern":"(a"}`:           "regular expression",
		`{"$ref":"#/a"}`:             `$ref "#/a"`,
	} {
		_, err := Parse(format.Source{Text: text})
		formattest.WantError(t, err, want)
		_, err = Parse(format.Source{Text: text, Lax: true})
		formattest.WantError(t, err, "")
	}
}

func TestDecodeGivesOnePrintableLine(t *testing.T) {
	s := mustParse(t, str)
	got, err := s.Decode([]byte("{\n \"b\": 1.0, \"a\": \"<\u009b\" }"), nil)
	if err != nil || string(got.JSON) != `{"b":1.0,"a":"<\u009B"}` {
		t.Errorf("got %s, %v", got, err)
	}
	_, err = s.Decode([]byte("[\n1,]"), nil)
	formattest.WantError(t, err, "line 2, column 3")
}

// values lists a schema, a value and the expected error.
var values = [][3]string{
	{object(`"a":{"items":` + integer + `}`), `{"a":[1.0,"x"]}`, `"a[1]": expected integer, found "x"`},
	{object(`"a":{"required":["b"]}`), `{"a":{}}`, `"a.b": missing`},
	{`{"oneOf":[{"type":"null"},{"additionalProperties":false}]}`, `{"a":1}`, `"a": unknown field`},
	{`{"maximum":9007199254740992}`, `9007199254740993`, "maximum"},
	{`{"type":"integer","multipleOf":2e-999999999,"minimum":1e999999998}`, `1e999999999`, ""},
	{`{"multipleOf":3}`, `1e999999999`, "multipleOf"},
	{`{` + draft4 + `"maximum":1,"exclusiveMaximum":true}`, `1`, "exclusiveMaximum"},
	{`{"oneOf":[{"pattern":"^(?!x)"},{"const":"x"}]}`, `"x"`, ""},
	{`{"pattern":"^[a-z]{1,1024}$"}`, `"` + strings.Repeat("a", 1024) + `"`, ""},
	{`{"pattern":"^[a-z]{1,1024}$"}`, `"` + strings.Repeat("a", 1025) + `"`, "pattern"},
	{`{"pattern":"^.{2,65535}$"}`, `"é"`, "pattern"},
	{`{"pattern":"^([a-z]{1,63}[.]){1,127}$"}`, `"a.b."`, ""},
	{`{"pattern":"^([a-z]{1,63}[.]){1,127}$"}`, `"a..b."`, "pattern"},
	{`{"pattern":"^\\u0041$"}`, `"B"`, "pattern"},
	{`{"uniqueItems":true}`, `[{"a":1,"b":2},{"b":2.0,"\u0061":1}]`, "uniqueItems"},
	{`{"$ref":"#/x/a~1%20/0","x":{"a/ ":[` + str + `]}}`, `1`, "expected string"},
	{`{"$ref":"#a","definitions":{"x":{"$id":"#a","type":"string"}}}`, `1`, "expected string"},
	{`{"not":{"$ref":"#"}}`, `1`, "too complex"},
	{`{` + draft2020 + `"$dynamicAnchor":"n","maxItems":1,"$ref":"t",
		"$defs":{"t":{"$id":"t","$dynamicAnchor":"n","items":{"$dynamicRef":"#n"}}}}`, `[[1,2]]`, "maxItems"},
	{`{` + draft2019 + `"$recursiveAnchor":true,"maxItems":1,"$ref":"t",
		"$defs":{"t":{"$id":"t","$recursiveAnchor":true,"items":{"$recursiveRef":"#"}}}}`, `[[1,2]]`, "maxItems"},
}

func TestEncodeValidates(t *testing.T) {
	for _, c := range values {
		formattest.WantError(t, encode(mustParse(t, c[0]), c[1]), c[2])
	}
}

func TestCompatibilityUnderBothPolicies(t *testing.T) {
	a, b, ab := object(`"a":`+str), object(`"b":`+str), object(`"a":`+str+`,"b":`+str)
	changed := object(`"a":` + integer)
	pair := func(keyword, x, y string) string { return `{"` + keyword + `":[` + x + `,` + y + `]}` }
	tree := func(leaf string) string { return object(`"next":{"$ref":"#"},"a":` + leaf) }
	const closed = draft2020 + `"unevaluatedProperties":false,`
	const patterns = `{"additionalProperties":false,"patternProperties":{"^s_":` + str
	for i, c := range []struct{ writer, reader, strict, lenient string }{
		{a, ab, `"additionalProperties": false from the first version, or set compatibilityPolicy to LENIENT`, ""},
		{a, with(`"required":["b"],`, ab), `"b"`, `"b"`},
		{tree(integer), tree(`{"type":"number"}`), "", ""},
		{tree(integer), tree(str), `"a"`, `"a"`},
		{pair("oneOf", str, a), pair("oneOf", str, ab), `"b"`, ""},
		{pair("oneOf", a, b), pair("oneOf", b, changed), `"a"`, `"a"`},
		{pair("allOf", a, b), pair("allOf", b, changed), `"a"`, `"a"`},
		{`{"not":` + ab + `}`, `{"not":` + a + `}`, `"not"`, `"not"`},
		{`{"if":` + a + `,"then":false}`, `{"if":` + b + `,"then":false}`, `"if"`, `"if"`},
		{with(closed, a), with(closed, ab), "", ""},
		{with(closed, pair("allOf", a, b)), with(closed, pair("allOf", a, a)), "unevaluated", "unevaluated"},
		{`{"items":[` + a + `]}`, `{` + draft2020 + `"prefixItems":[` + ab + `]}`, `"[0].b"`, ""},
		{`{"type":"string","enum":["a"]}`, `{"type":["string","null"],"enum":["a",null]}`, "", ""},
		{patterns + `}}`, patterns + `,"^i_":` + integer + `}}`, "", ""},
		{patterns + `}}`, patterns + `,"^i?":` + integer + `}}`, "^i?", "^i?"},
	} {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			r, w := mustParse(t, c.reader), mustParse(t, c.writer)
			formattest.WantReason(t, r.CanRead(w, ""), c.strict)
			formattest.WantReason(t, r.CanRead(w, format.Lenient), c.lenient)
		})
	}
}

func TestImportsAreComparedAndValidated(t *testing.T) {
	for _, c := range []struct{ id, ref, name string }{
		{"", "user.json", "user.json"},
		{"", "./user.json#", "user.json"},
		{"urn:shop:order", "user.json", "user.json"},
		{"https://shop.invalid/a/order.json", "../user.json", "https://shop.invalid/user.json"},
		{"https://shop.invalid/order.json", "https://shop.invalid/user.json", "user.json"},
	} {
		version := func(zip string) format.Schema {
			return mustParse(t, with(`"$id":"`+c.id+`",`, object(`"user":{"$ref":"`+c.ref+`"}`)),
				format.Import{Name: "types.json", Text: `{"$defs":{"zip":` + zip + `}}`},
				format.Import{Name: c.name, Text: object(`"zip":{"$ref":"types.json#/$defs/zip"}`)})
		}
		formattest.WantReason(t, version(str).CanRead(version(integer), ""), `"user.zip"`)
		formattest.WantReason(t, version(`{"type":"number"}`).CanRead(version(integer), ""), "")
		formattest.WantError(t, encode(version(str), `{"user":{"zip":1}}`), `"user.zip"`)
	}
}

func TestNoFileOrURLIsLoaded(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		fmt.Fprint(w, "false")
	}))
	defer server.Close()
	dir := t.TempDir()
	t.Chdir(dir)
	testkit.Must(t, os.WriteFile("s.json", []byte("false"), 0o600))
	for _, base := range []string{server.URL + "/", "file://" + dir + "/", dir + "/", ""} {
		address := strconv.Quote(base + "s.json")
		for _, text := range []string{
			`{"$ref":` + address + `}`,
			`{` + draft2020 + `"$dynamicRef":` + address + `}`,
			`{"$id":` + strconv.Quote(base+"main.json") + `,"not":{"$ref":"s.json"}}`,
		} {
			_, err := Parse(format.Source{Text: text})
			formattest.WantError(t, err, "not loaded")
			s, err := Parse(format.Source{Text: text, Lax: true})
			testkit.Must(t, err)
			formattest.WantError(t, encode(s, "1"), "not loaded")
		}
		// The schema false would reject both this schema and the value.
		testkit.Must(t, encode(mustParse(t, `{"$schema":`+address+`,"$id":`+address+`}`), "1"))
	}
	if n := requests.Load(); n != 0 {
		t.Errorf("the server received %d requests", n)
	}
}

// FuzzSchema checks that texts are stable, that an encoded value can be decoded, and that no comparison panics.
func FuzzSchema(f *testing.F) {
	for _, c := range values {
		f.Add(c[0], c[1], false)
		f.Add(c[0], c[0], true)
	}
	f.Fuzz(func(t *testing.T, text, value string, lax bool) {
		s := formattest.Stable(t, Parse, format.Source{Text: text, Lax: lax})
		if s == nil {
			return
		}
		if payload, _, err := s.Encode([]byte(value), ""); err == nil {
			_, err = s.Decode(payload, nil)
			testkit.Must(t, err)
		}
		if other, err := Parse(format.Source{Text: value, Lax: true}); err == nil {
			s.CanRead(other, format.Lenient)
		}
	})
}

func BenchmarkParse(b *testing.B) {
	text := with(`"required":["name"],`, object(`"name":`+str+`,"age":`+integer))
	b.ReportAllocs()
	for b.Loop() {
		mustParse(b, text).Text()
	}
}
