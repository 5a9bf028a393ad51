package protobuf

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

var values = []struct{ sample, json, wire string }{
	{"proto3", `{}`, ""},
	{"proto3", `{"order_id":"9007199254740993","note":"<é>\n"}`, "\n\x05<é>\n\x10\x81\x80\x80\x80\x80\x80\x80\x10"},
	{"proto3", `{"by_sku":{"a":{"count":2},"b":{}}}`, "\x1a\x07\n\x01a\x12\x02\x08\x02\x1a\x05\n\x01b\x12\x00"},
	{"proto3", `{"state":"NEW","at":"1970-01-01T00:01:00Z"}`, "\x20\x00\x2a\x02\x08\x3c"},
	{"proto3", `{"history":["PAID",7]}`, "\x6a\x02\x01\x07"},
	{"proto3", `{"extra":{"@type":"x/shop.v1.Order","order_id":"1"}}`, "\x32\x15\n\x0fx/shop.v1.Order\x12\x02\x10\x01"},
	{"proto3", `{"extra":{"@type":"x/Unknown","unknown_type_base64":"EAE="}}`, extra("Unknown", "\x10\x01")},
	{"proto3", `{"extra":{"@type":"x/google.type.Date","day":1}}`, extra("google.type.Date", "\x18\x01")},
	{
		"proto3", `{"extra":{"@type":"x/google.protobuf.StringValue","value":"paid"}}`,
		extra("google.protobuf.StringValue", "\n\x04paid"),
	},
	{"proto2", `{"name":"","Part":[{"n":1}],"[more]":2}`, "\xa0\x06\x02\n\x00\x33\x08\x01\x34"},
	{"editions", `{"explicit":0,"child":{"implicit":1}}`, "\x10\x00\x1b\x08\x01\x1c"},
}

func TestValuesConvertInBothDirections(t *testing.T) {
	for _, v := range values {
		s := parse(t, sample(t, v.sample))
		text, err := s.Decode([]byte(v.wire), []int{0})
		testkit.Must(t, err)
		wantText(t, string(text.JSON), v.json)
		formattest.WantReason(t, text.Warnings, "")
		wire, _, err := s.Encode([]byte(v.json), "")
		testkit.Must(t, err)
		wantText(t, fmt.Sprintf("%q", wire), fmt.Sprintf("%q", v.wire))
	}
}

// extra returns an Order with an Any.
func extra(name, content string) string {
	return delimited(6, delimited(1, "x/"+name)+delimited(2, content))
}

func TestDecodeSaysWhatJSONCannotExpress(t *testing.T) {
	const late, nan = "\x08\x80\x80\x80\x80\x80\x20", "\x11\x00\x00\x00\x00\x00\x00\xf8\x7f"
	const seconds, noForm, unknown = `"seconds":"1099511627776"`, "no JSON form", "fields of shop.v1.Order"
	inStruct := delimited(5, delimited(1, delimited(1, "k")+delimited(2, nan)))
	s := parse(t, sample(t, "proto3"))
	for _, c := range []struct{ wire, json, warning string }{
		{"\x10\x01\x78\x01", `{"order_id":"1"}`, unknown},
		{"\x08\x01", `{}`, unknown}, // a number in a field of strings
		{extra("shop.v1.Order", "\x78\x01"), `{"extra":{"@type":"x/shop.v1.Order"}}`, unknown},
		{
			delimited(5, "") + delimited(9, delimited(5, late)),
			`{"at":"1970-01-01T00:00:00Z","parts":[{"at":{` + seconds + `}}]}`, noForm,
		},
		{delimited(11, inStruct), `{"free":{"k":{"number_value":"NaN"}}}`, noForm},
		{delimited(11, "") + extra("U", ""), `{"extra":{"@type":"x/U","unknown_type_base64":""},"free":{}}`, noForm},
		{delimited(12, delimited(1, "orderId")), `{"mask":{"paths":["orderId"]}}`, noForm},
		{
			extra("google.protobuf.Duration", late),
			`{"extra":{"@type":"x/google.protobuf.Duration",` + seconds + `}}`, noForm,
		},
	} {
		got, err := s.Decode([]byte(c.wire), []int{0})
		testkit.Must(t, err)
		wantText(t, string(got.JSON), c.json)
		formattest.WantReason(t, got.Warnings, c.warning)
	}
}

func TestDecodeSaysWhenItAssumesTheMessage(t *testing.T) {
	s := parse(t, proto3+"message A {} message B { map<string, A> m = 1; message Opened {} message Closed {} }")
	for want, indexes := range map[string][]int{"": {1}, "A is assumed": nil, "B.Closed is assumed": {1, 1}} {
		got, err := s.Decode(nil, indexes)
		testkit.Must(t, err)
		formattest.WantReason(t, got.Warnings, want)
	}
}

func TestIndexesCountTheMessagesOfTheText(t *testing.T) {
	const inner = "message Inner { int32 n = 1; } }"
	for text, want := range map[string]string{
		"message M { map<string, M> m = 1;" + inner: "[1 0]",
		"message M { repeated MEntry m = 1; message MEntry { option map_entry = true; string key = 1; M value = 2; }" +
			inner: "[1 1]",
	} {
		s := parse(t, proto3+"enum E { Z = 0; } message First {}"+text)
		wire, indexes, err := s.Encode([]byte(`{"n":1}`), "Inner")
		testkit.Must(t, err)
		wantText(t, fmt.Sprint(indexes), want)
		for _, indexes := range [][]int{{1, 0}, {1, 1}} { // as the serializers for JavaScript and Go count
			decoded, err := s.Decode(wire, indexes)
			testkit.Must(t, err)
			wantText(t, string(decoded.JSON), `{"n":1}`)
		}
		wantText(t, fmt.Sprint(s.Names()), "[First M M.Inner]")
	}
}

func TestInvalidValuesAreRefusedWithTheReason(t *testing.T) {
	s := parse(t, sample(t, "proto3"))
	for _, c := range []struct{ json, message, want string }{
		{`{"orderId":1,"remark":""}`, "shop.v1.Order", ""},
		{`{"count":1}`, "Order.Line", ""},
		{`{"color":1}`, "", `shop.v1.Order: unknown field "color"`},
		{`{"extra":{"@type":"x/Unknown","value":"paid"}}`, "", opaqueField},
		{`{"state":"OLD"}`, "", "state"},
		{`{"note":`, "", "invalid JSON"},
		{`{} {}`, "", "unexpected"},
		{`{}`, "Line", "ambiguous"},
		{`{}`, "Cart", "it has shop.v1.Order, "},
	} {
		_, _, err := s.Encode([]byte(c.json), c.message)
		formattest.WantError(t, err, c.want)
	}
	for _, indexes := range [][]int{{-1}, {2}, {0, 2}, {0, 0, 0}} {
		_, err := s.Decode(nil, indexes)
		formattest.WantError(t, err, "no message with the indexes")
	}
	_, err := s.Decode([]byte("\n\x05a"), nil)
	formattest.WantError(t, err, "invalid shop.v1.Order")
	_, err = parse(t, "package google.protobuf; message Timestamp {}").Decode(nil, nil)
	formattest.WantError(t, err, errPanic.Error())
}

// FuzzDecode checks that a decoded value is JSON, and that encoding and decoding it again changes nothing.
func FuzzDecode(f *testing.F) {
	for _, v := range values {
		f.Add([]byte(v.wire))
	}
	s := parse(f, sample(f, "proto3"))
	f.Fuzz(func(t *testing.T, wire []byte) {
		text, err := s.Decode(wire, nil)
		if err != nil {
			return
		}
		if !json.Valid(text.JSON) {
			t.Fatalf("invalid JSON: %s", text)
		}
		if strings.Contains(strings.Join(text.Warnings, ""), "no JSON form") {
			return
		}
		wire, _, err = s.Encode(text.JSON, "")
		testkit.Must(t, err)
		again, err := s.Decode(wire, nil)
		testkit.Must(t, err)
		wantText(t, string(again.JSON), string(text.JSON))
	})
}
