package avro

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

var numbered = formattest.Numbered

// chain defines the records T0 to Tn. In their fields, "T@" is the previous record. A value has the type Tn.
func chain(n int, fields ...string) string {
	definitions := numbered(n, member("f@", record("T@+", fields...)))
	holder := record("H", member("f", record("T0")), definitions)
	return fmt.Sprintf(`[%s,"T%d"]`, array(holder), n)
}

func enum(symbols string) string { return `{"type":"enum","name":"E","symbols":[` + symbols + `]}` }

func TestLargeSchemasAreBounded(t *testing.T) {
	space := strings.Repeat("n", maxNameBytes)
	for name, c := range map[string][2]string{
		"nesting": {
			strings.Repeat(`{"type":"array","items":`, 201) + `"int"` + strings.Repeat("}", 201), "nesting",
		},
		"brackets":     {strings.Repeat("[", format.MaxSourceBytes), "depth"},
		"fields":       {record("R", numbered(120_000, member("f@", `[]`))), ""},
		"chain":        {chain(35_000, member("a", `"T@"`)), ""},
		"namespace":    {record(space+".R", numbered(55_000, member("f@", record("T@")))), ""},
		"enum":         {enum(numbered(240_000, `"S@"`)), ""},
		"huge enum":    {enum(numbered(400_000, `"S@"`)), "more than"},
		"aliases":      {`{"type":"fixed","name":"F","size":1,"aliases":[` + numbered(240_000, `""`) + `]}`, ""},
		"attributes":   {`{"type":"int","x":[` + numbered(1_000_000, "1e6") + `]}`, ""},
		"tiny numbers": {`{"type":"int","x":[` + numbered(500_000, "5e-324") + `]}`, ""},
		"defaults":     {chain(60, member("a", `"T@","default":{}`), member("b", `"T@","default":{}`)), "too complex"},
	} {
		t.Run(name, func(t *testing.T) {
			if s := formattest.ParseBounded(t, Parse, c[0], c[1]); s != nil {
				formattest.Bounded(t, func() { formattest.WantReason(t, s.CanRead(s, ""), "") })
			}
		})
	}
}

func TestComparisonIsBounded(t *testing.T) {
	// Each of the writer's many records matches the reader's one large record.
	large := record("T", numbered(20_000, member("f@", `"int"`)))
	r, w := mustParse(t, large), mustParse(t, "["+numbered(9000, record("n@.T"))+"]")
	formattest.Bounded(t, func() { formattest.WantReason(t, r.CanRead(w, ""), "too complex") })
}

func TestDecodeIsBounded(t *testing.T) {
	block := func(count int, item string) string {
		return string(binary.AppendVarint(nil, int64(count))) + strings.Repeat(item, count) + "\x00"
	}
	decimal := func(digits string) string {
		return `{"type":"bytes","logicalType":"decimal","precision":` + digits + `,"scale":` + digits + `}`
	}
	for name, c := range map[string][3]string{
		"nulls":         {array(`"null"`), block(math.MaxInt, ""), "larger than"},
		"doubling":      {chain(60, member("a", `"T@"`), member("b", `"T@"`)), "\x02", "larger than"},
		"endless":       {record("R", member("a", `"R"`)), "", "nesting"},
		"fixed":         {`{"type":"fixed","name":"F","size":2147483647}`, "a", "ends too early"},
		"escapes":       {`"bytes"`, block(15<<20, "\x00"), "larger than"},
		"huge scale":    {decimal("2000000000"), "\x02\x01", ""},
		"long scale":    {array(decimal("1000")), block(1<<20, "\x00"), "larger than"},
		"long decimal":  {money, block(1<<20, "a"), "digits"},
		"many decimals": {array(money), block(4<<20, "\x02\x80"), "too complex"},
		"unions":        {array(`["string",` + letters + `]`), block(1<<20, "\x00\x00"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, payload := mustParse(t, c[0]), []byte(c[1])
			formattest.Bounded(t, func() {
				_, err := s.Decode(payload, nil)
				formattest.WantError(t, err, c[2])
			})
		})
	}
}

func TestEncodeIsBounded(t *testing.T) {
	const refused = "too complex"
	list := func(n int, item string) string { return "[" + strings.Repeat(item+",", n) + item + "]" }
	either := record("A", member("a", `["A",`+record("B", member("a", `["A","B"]`))+`]`))
	long := `"` + strings.Repeat("x", 1<<19) + `"`
	for name, c := range map[string][3]string{
		"large":        {array(`"int"`), list(4_000_000, "100"), ""},
		"too many":     {array(`"int"`), list(8_000_000, "1"), "more than"},
		"doubles":      {array(`"double"`), list(4_000_000, "1"), refused},
		"tiny numbers": {array(`"double"`), list(1_000_000, "5e-324"), refused},
		"decimals":     {array(money), list(1_000_000, `"1"`), refused},
		"backtracking": {either, strings.Repeat(`{"a":`, 100) + "1" + strings.Repeat("}", 100), refused},
		"defaults":     {chain(60, member("a", `"T@","default":{}`), member("b", `"T@","default":{}`)), "{}", refused},
		"long default": {array(record("R", member("a", `"string","default":`+long))), list(9999, "{}"), refused},
		"fixed": {
			`{"type":"fixed","name":"F","size":2147483647,"logicalType":"decimal","precision":1}`, "1", "fixed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := Parse(format.Source{Text: c[0], Lax: true})
			testkit.Must(t, err)
			value := []byte(c[1])
			formattest.Bounded(t, func() {
				_, _, err := s.Encode(value, "")
				formattest.WantError(t, err, c[2])
			})
		})
	}
}
