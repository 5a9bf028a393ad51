package avro

import (
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

func mustParse(t testing.TB, text string, imports ...format.Import) format.Schema {
	t.Helper()
	s, err := Parse(format.Source{Text: text, Imports: imports})
	if err != nil {
		t.Fatalf("%.300s: %v", text, err)
	}
	return s
}

func record(name string, fields ...string) string {
	return `{"type":"record","name":"` + name + `","fields":[` + strings.Join(fields, ",") + `]}`
}

func member(name, typ string) string { return `{"name":"` + name + `","type":` + typ + `}` }

func array(items string) string { return `{"type":"array","items":` + items + `}` }

func TestRecordedVerdicts(t *testing.T) {
	// Confluent lets the scale of a decimal change, which changes the values.
	formattest.Verdicts(t, format.Avro, Parse, [2]int{20, 21}, [2]int{21, 20})
}

func TestADecimalMayGainPrecision(t *testing.T) {
	narrow, wide := mustParse(t, money), mustParse(t, strings.Replace(money, "5", "12", 1))
	formattest.WantReason(t, wide.CanRead(narrow, ""), "")
	formattest.WantReason(t, narrow.CanRead(wide, ""), "precision 5")
}

func TestRecordedTexts(t *testing.T) { formattest.Texts(t, format.Avro, Parse) }

var texts = [][2]string{
	{"\ufeff// a\r\n{\"type\": /* \" */ \"int\", \"doc\": \"//\"}\r\n", `"int"`},
	{`{"b":1,"type":"long","a":"<\u00e9\/\u001f>","b":2}`, `{"type":"long","b":2,"a":"<é/\u001F>"}`},
	{
		`{"type":"int","x":[9223372036854775807,1.50,1e7,1e2,0.0001,1e999999999]}`,
		`{"type":"int","x":[9223372036854775807,1.5,1.0E7,100.0,1.0E-4,1e999999999]}`,
	},
	{
		`{"aliases":["a.F","b.G","F"],"x":1,"default":"A","symbols":["A"],"name":"a.E","type":"enum"}`,
		`{"type":"enum","name":"E","namespace":"a","symbols":["A"],"default":"A","x":1,"aliases":["F","b.G"]}`,
	},
	{
		record("R", `{"x":1,"aliases":["b"],"order":"ignore","default":"1","doc":"","type":"float","name":"a"}`),
		record("R", `{"name":"a","type":"float","doc":"","default":1.0,"order":"ignore","aliases":["b"],"x":1}`),
	},
	{
		record("a.R", member("f", `[{"type":"a.R"},`+record("a.S")+`,`+record(".T")+`]`), member("g", `"T"`)),
		`{"type":"record","name":"R","namespace":"a","fields":[{"name":"f","type":["R",` + record("S") +
			`,{"type":"record","name":"T","namespace":"","fields":[]}]},{"name":"g","type":"T"}]}`,
	},
}

func TestTextHasJavasLayout(t *testing.T) {
	for _, c := range texts {
		if got := mustParse(t, c[0]).Text(); got != c[1] {
			t.Errorf("got  %s\nwant %s", got, c[1])
		}
	}
	got := mustParse(t, `{"z":{"b":1,"a":2},"y":0,"type":"int"}`).Normalized()
	if got != `{"type":"int","y":0,"z":{"a":2,"b":1}}` {
		t.Errorf("normalized: %s", got)
	}
}

func TestInvalidSchemas(t *testing.T) {
	for _, c := range []struct {
		text, want string
		lax        bool
	}{
		{"{\n  \"é\": x}", "line 2, column 8", false},
		{"", "line 1, column 1", false},
		{record("R", member("a", `"strin"`)), `field "a": unknown type "strin"`, false},
		{record("R", member("a", `"int"`), member("a", `"int"`)), "twice", false},
		{`["int",{"type":"int"}]`, "twice", false},
		{`[["int"]]`, "contain a union", false},
		{`{"type":"array"}`, `"items" is missing`, false},
		{`{"type":"fixed","name":"F","size":-1}`, "size", false},
		{record("int"), "primitive", false},
		{record("db-1.R"), "invalid namespace", true},
		{record("R", member("1a", `"int"`)), "invalid name", true},
		{record("R", member("a", record("R"))), "defined twice", true},
		{record("R", member("a", `"int","default":null`)), `default of the field "a"`, true},
		{record("R", member("a", `"R","default":{}`)), "nesting", true},
		{`{"type":"enum","name":"E","symbols":["A"],"default":"B"}`, "not a symbol", true},
	} {
		_, err := Parse(format.Source{Text: c.text})
		formattest.WantError(t, err, c.want)
		if _, err := Parse(format.Source{Text: c.text, Lax: true}); (err == nil) != c.lax {
			t.Errorf("%s with Lax: %v", c.text, err)
		}
	}
}

func TestReferencesStayNamesAndAreCompared(t *testing.T) {
	imports := func(typ string) []format.Import {
		return []format.Import{
			{Name: "a.Zip", Text: record("a.Zip", member("code", typ+`,"default":null`))},
			{Name: "a.User", Text: record("a.User", member("zip", `"Zip"`))},
		}
	}
	for text, names := range map[string][]string{
		`"a.User"`: {"a.User"}, `["null","a.User"]`: {"a.User"}, array(`"a.User"`): nil,
	} {
		narrow, wide := mustParse(t, text, imports(`"int"`)...), mustParse(t, text, imports(`"long"`)...)
		if narrow.Text() != text || !slices.Equal(narrow.Names(), names) {
			t.Errorf("%s: text %s, names %q", text, narrow.Text(), narrow.Names())
		}
		formattest.WantReason(t, wide.CanRead(narrow, ""), "")
		formattest.WantReason(t, narrow.CanRead(wide, ""), `zip.code", the reader's int cannot read the writer's long`)
	}
}

// FuzzParse checks that stored and normalized texts are stable.
func FuzzParse(f *testing.F) {
	for _, c := range texts {
		f.Add(c[0], false)
	}
	for _, c := range values {
		f.Add(c.schema, true)
	}
	f.Fuzz(func(t *testing.T, text string, lax bool) {
		formattest.Stable(t, Parse, format.Source{Text: text, Lax: lax})
	})
}

func BenchmarkParse(b *testing.B) {
	text := record("shop.User", member("name", `"string"`), member("age", `["null","int"],"default":null`))
	b.ReportAllocs()
	for b.Loop() {
		mustParse(b, text).Text()
	}
}
