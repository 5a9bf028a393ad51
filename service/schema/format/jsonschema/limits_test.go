package jsonschema

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

var numbered = formattest.Numbered

// chain defines n schemas, in which NEXT refers to the following one.
func chain(n int, link, last string) string {
	link = strings.ReplaceAll(link, "NEXT", `{"$ref":"#/$defs/@+"}`)
	return fmt.Sprintf(`{"$ref":"#/$defs/0","$defs":{%s,"%d":%s}}`, numbered(n, `"@":`+link), n, last)
}

func TestLargeSchemasAreBounded(t *testing.T) {
	all := func(n int, template string) string { return `{"allOf":[` + numbered(n, template) + `]}` }
	for name, c := range map[string][2]string{
		"nesting":        {strings.Repeat(`{"not":`, 201) + "{}" + strings.Repeat("}", 201), "nesting"},
		"properties":     {object(numbered(150_000, `"@":`+str)), ""},
		"keywords":       {all(1500, strings.Repeat(`{"if":`, 100)+"{}"+strings.Repeat("}", 100)), ""},
		"dependencies":   {`{"dependencies":{` + numbered(100_000, `"@":[]`) + `}}`, ""},
		"subschemas":     {all(500_000, `{"":0}`), "too many"},
		"anchors":        {all(30_000, `{"$id":"@#a"}`), ""},
		"enum":           {`{"enum":[` + numbered(2_000_000, "0") + `]}`, ""},
		"exponents":      {`{"x":[` + numbered(800_000, "1e-6") + `]}`, ""},
		"repeated names": {`{` + numbered(800_000, `"":0`) + `}`, ""},
		"escaped names":  {`{` + numbered(300_000, `"\n@":0`) + `}`, ""},
		"required":       {`{"required":[` + numbered(450_000, `"@"`) + `]}`, ""},
		"references":     {chain(60_000, "NEXT", str), ""},
		"long URLs":      {with(`"$id":"`+strings.Repeat("é/", 1300)+`",`, all(99_000, `{"$id":"@"}`)), "too many"},
		"patterns":       {all(90_000, `{"pattern":"(?i)[B-\\x{1e942}]@"}`), ""},
	} {
		t.Run(name, func(t *testing.T) { formattest.ParseBounded(t, Parse, c[0], c[1]) })
	}
}

func TestValidationIsBounded(t *testing.T) {
	const refused = "too complex"
	numbers := "[" + numbered(1_000_000, "@") + "]"
	long := `"` + strings.Repeat("a", 1<<20) + `"`
	dots := strings.Repeat(".", 2000)
	twice := func(last string) string { return chain(60, `{"allOf":[NEXT,NEXT]}`, last) }
	for name, c := range map[string][3]string{
		"large array":     {`{"uniqueItems":true,"items":` + integer + `}`, numbers, ""},
		"large object":    {`{"additionalProperties":` + integer + `}`, "{" + numbered(1_300_000, `"@":0`) + "}", ""},
		"large enum":      {`{"items":{"enum":[` + numbered(500_000, "@") + `]}}`, numbers, "[500000]"},
		"allOf":           {twice(integer), "1", refused},
		"anyOf":           {chain(60, `{"anyOf":[NEXT,NEXT]}`, str), "1", refused},
		"chain":           {chain(50_000, "NEXT", str), "1", refused},
		"unique":          {twice(`{"uniqueItems":true}`), numbers, refused},
		"contains":        {twice(`{"contains":` + str + `}`), numbers, refused},
		"escapes":         {twice(`{"minLength":1}`), `"\n` + long[1:], refused},
		"division":        {twice(`{"not":{"multipleOf":` + strings.Repeat("7", 1000) + `}}`), "1e99999", refused},
		"slow pattern":    {`{"pattern":"(a?){1000}b"}`, long, refused},
		"large counts":    {`{"pattern":"((a?){9999}){9999}b"}`, `"aaaa"`, refused},
		"long repetition": {`{"pattern":"(a{1,2000}|b){1,2000}c"}`, long, refused},
		"many matches":    {twice(`{"not":{"pattern":"(\\pL?){300}b"}}`), long[:2000] + `"`, refused},
		"many groups":     {`{"pattern":"` + strings.Repeat("(a?)", 5000) + `"}`, `"aaaa"`, refused},
		"large pattern":   {`{"pattern":"` + strings.Repeat("a{1000}", 3000) + `"}`, `""`, refused},
		"many patterns":   {`{"anyOf":[` + numbered(9000, `{"pattern":"^\\pL{900}@$"}`) + `]}`, `""`, refused},
		"classes":         {`{"anyOf":[` + numbered(9000, `{"pattern":"(?i)[\\pL\\p{Ll}]@"}`) + `]}`, `""`, refused},
		"dots":            {`{"anyOf":[` + numbered(900, `{"pattern":"`+dots+`@"}`) + `]}`, `""`, refused},
	} {
		t.Run(name, func(t *testing.T) {
			s, value := mustParse(t, c[0]), []byte(c[1])
			formattest.Bounded(t, func() {
				_, _, err := s.Encode(value, "")
				formattest.WantError(t, err, c[2])
			})
		})
	}
}

func TestComparisonIsBounded(t *testing.T) {
	const refused = "too complex"
	// The writer has integer where the reader has number.
	for name, c := range map[string][2]string{
		"shared":       {chain(100, object(`"a":NEXT,"b":NEXT`), integer), ""},
		"allOf":        {chain(100, `{"allOf":[NEXT,NEXT]}`, integer), ""},
		"wide":         {object(numbered(40_000, `"@":`+str) + `,"a":` + integer), ""},
		"alternatives": {`{"oneOf":[` + numbered(5000, `{"const":@}`) + `,` + integer + `]}`, ""},
		"enum":         {`{"type":"integer","enum":[` + numbered(400_000, "@") + `]}`, ""},
		"chain":        {chain(30_000, object(`"a":NEXT`), integer), refused},
		"all changed":  {object(numbered(100_000, `"@":`+integer)), refused},
		"unrelated":    {`{"anyOf":[` + numbered(5000, `{"required":["integer@"]}`) + `]}`, refused},
		"parts":        {`{"allOf":[` + numbered(50_000, `{"const":"integer@"}`) + `]}`, refused},
		"patterns":     {`{"patternProperties":{` + numbered(50_000, `"^integer@":{}`) + `}}`, refused},
	} {
		t.Run(name, func(t *testing.T) {
			w, r := mustParse(t, c[0]), mustParse(t, strings.ReplaceAll(c[0], "integer", "number"))
			formattest.Bounded(t, func() { formattest.WantReason(t, r.CanRead(w, format.Lenient), c[1]) })
		})
	}
}
