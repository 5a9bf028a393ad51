package avro

import (
	"encoding/hex"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

const (
	money   = `{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`
	millis  = `{"type":"long","logicalType":"timestamp-millis"}`
	letters = `{"type":"enum","name":"E","symbols":["A","B"]}`
	counts  = `{"type":"map","values":"int"}`
)

var twins = `[` + record("n.A", member("x", `"int"`)) + `,` + record("n.B", member("x", `"long"`)) + `,` +
	record("C", member("y", `"int"`), member("z", `"int","default":0`)) + `,` + record("D", member("y", `"int"`)) + `]`

var values = []struct{ schema, json, hex string }{
	{`"null"`, `null`, ""},
	{record("R", member("b", `"long"`), member("a", `"string"`)), `{"b":27,"a":"foo"}`, "3606666f6f"},
	{array(`"boolean"`), `[true,false]`, "04010000"},
	{`"long"`, `9223372036854775807`, "feffffffffffffffff01"},
	{`"double"`, `"NaN"`, "000000000000f87f"},
	{`"float"`, `"-Infinity"`, "000080ff"},
	{`"float"`, `0.1`, "cdcccc3d"},
	{`"bytes"`, `"\u0000a\u009Bÿ"`, "0800619bff"},
	{`"string"`, `"<\né"`, "083c0ac3a9"},
	{money, `-1.28`, "0280"},
	{money, `1.28`, "040080"},
	{money, `0.00`, "0200"},
	{`{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":6,"scale":3}`, `-0.001`, "ffffff"},
	{
		`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`,
		`"00112233-4455-6677-8899-aabbccddeeff"`, "00112233445566778899aabbccddeeff",
	},
	{millis, `"1969-12-31T23:59:59.999Z"`, "01"},
	{millis, `9223372036854775807`, "feffffffffffffffff01"},
	{`{"type":"int","logicalType":"date"}`, `"1969-12-30"`, "03"},
	{`{"type":"long","logicalType":"time-micros"}`, `"00:00:00.000001"`, "02"},
	{`{"type":"long","logicalType":"local-timestamp-nanos"}`, `"1970-01-01T00:00:00.000000001"`, "02"},
	{`["null","string"]`, `"a"`, "020261"},
	{`["int","long"]`, `{"long":1}`, "0202"},
	{`["long","double"]`, `1.0`, "02000000000000f03f"},
	{`["float","double"]`, `0.3333333333333333`, "02555555555555d53f"},
	{`["string",` + letters + `]`, `{"string":"A"}`, "000241"},
	{`["string",` + letters + `]`, `"C"`, "000243"},
	{`["bytes","string","float",` + millis + `]`, `{"bytes":"a"}`, "000261"},
	{`["int",` + counts + `]`, `{"map":{"int":1}}`, "020206696e740200"},
	{`["int",` + counts + `]`, `{"a":1}`, "020202610200"},
	{twins, `{"x":1}`, "0002"},
	{twins, `{"n.B":{"x":1}}`, "0202"},
	{twins, `{"y":1}`, "0602"},
	{record("L", member("next", `["null","L"]`)), `{"next":{"next":null}}`, "0200"},
}

func TestValuesHaveTheSpecifiedEncoding(t *testing.T) {
	for _, c := range values {
		s := mustParse(t, c.schema).(*schema)
		payload, err := s.encode([]byte(c.json))
		if err != nil || hex.EncodeToString(payload) != c.hex {
			t.Errorf("%s: %s gives %x, %v", c.schema, c.json, payload, err)
		}
		if got, err := s.decode(payload); err != nil || string(got) != c.json {
			t.Errorf("%s: %s returns as %s, %v", c.schema, c.json, got, err)
		}
		for size := range payload {
			_, err := s.decode(payload[:size])
			formattest.WantError(t, err, "ends too early")
		}
		_, err = s.decode(append(payload, 0))
		formattest.WantError(t, err, "ends after")
	}
}

func TestTopLevelBytesHaveNoLength(t *testing.T) {
	for _, c := range [][3]string{
		{`"bytes"`, `"hello"`, "hello"}, {`"bytes"`, `""`, ""}, {money, "1.28", "\x00\x80"}, {money, "5.28", "\x00\x02\x10"},
	} {
		s, json, bare := mustParse(t, c[0]), c[1], []byte(c[2])
		if payload, _, err := s.Encode([]byte(json), ""); err != nil || string(payload) != c[2] {
			t.Errorf("%s gives %q, %v", json, payload, err)
		}
		got, err := s.Decode(bare, nil)
		if err != nil || string(got.JSON) != json {
			t.Errorf("%q gives %s, %v", bare, got.JSON, err)
		}
		formattest.WantReason(t, got.Warnings, "")
	}
}

func TestBytesThatMayBeALengthAreKept(t *testing.T) {
	for _, c := range []struct{ schema, payload, json, warning string }{
		{`"bytes"`, "\x06abc", `"\u0006abc"`, "decoded as part of the value"},
		{money, "\x02\x10", "5.28", "decoded as part of the value"},
		{money, "\x04\x00\x80", "1.28", "not shown"}, // 2622.72 would exceed the precision.
	} {
		got, err := mustParse(t, c.schema).Decode([]byte(c.payload), nil)
		if err != nil || string(got.JSON) != c.json {
			t.Errorf("%q gives %s and %v, want %s", c.payload, got.JSON, err, c.json)
		}
		formattest.WantReason(t, got.Warnings, c.warning)
	}
}

func TestEncodeAcceptsOtherNotations(t *testing.T) {
	for _, c := range [][3]string{
		{`["null","string"]`, `{"string":"a"}`, `"a"`},
		{array(`"int"`), `[2.0,-0.0,-1.2e3]`, `[2,0,-1200]`},
		{array(`["null","long"]`), `[null,9007199254740993.0]`, `[null,9007199254740993]`},
		{`["int",` + money + `]`, `2.0`, `2.00`},
		{
			`["null",` + record("R", member("a", `"int"`), member("b", `["int","double"]`)) + `]`,
			`{"a":2.0,"b":2.0}`, `{"a":2,"b":2.0}`,
		},
		{money, `"1.5"`, `1.50`},
		{millis, `1000`, `"1970-01-01T00:00:01Z"`},
		{millis, `"2020-01-01T01:00:00+01:00"`, `"2020-01-01T00:00:00Z"`},
		{record("R", member("a", money+`,"default":"1"`)), `{}`, `{"a":0.49}`},
		{record("R", member("a", `["int","null"],"default":null`)), `{}`, `{"a":null}`},
	} {
		s := mustParse(t, c[0])
		payload, _, err := s.Encode([]byte(c[1]), "")
		testkit.Must(t, err)
		if got, err := s.Decode(payload, nil); err != nil || string(got.JSON) != c[2] {
			t.Errorf("%s returns as %s, %v", c[1], got, err)
		}
	}
}

func TestEncodeNamesTheInvalidField(t *testing.T) {
	order := record("O", member("items", array(`["null",`+record("I", member("n", `"int"`))+`]`)))
	for _, c := range [][3]string{
		{order, `{"items":[null,{"m":1}]}`, `"items[1].m": unknown field`},
		{order, `{"items":[{}]}`, `"items[0].n": missing`},
		{order, `{"items":[{"n":2147483648}]}`, `"items[0].n": expected int`},
		{order, `{"items":[],"\u0069tems":[]}`, `"items" occurs twice`},
		{`"long"`, `2.5`, "expected long"},
		{`"long"`, `1e999999999`, "expected long"},
		{`"int"`, `3e9`, "expected int"},
		{money, `0.001`, "does not fit"},
		{money, `1e999999999`, "does not fit"},
		{`"double"`, `1e999999999`, "expected double"},
		{millis, `"2020-01-01T00:00:00.0001Z"`, "precision"},
		{`{"type":"long","logicalType":"timestamp-nanos"}`, `"9000-01-01T00:00:00Z"`, "range"},
		{`"bytes"`, `"€"`, "U+20AC"},
		{`"string"`, `"\ud83d"`, "half of a surrogate pair"},
		{letters, `"C"`, "not a symbol"},
	} {
		_, _, err := mustParse(t, c[0]).Encode([]byte(c[1]), "")
		formattest.WantError(t, err, c[2])
	}
}
