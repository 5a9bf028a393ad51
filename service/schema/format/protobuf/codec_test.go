package protobuf

import (
	"encoding/json"
	"fmt"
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
	{"proto3", `{"extra":{"@type":"x/Unknown","value":"EAE="}}`, "\x32\x0f\n\x09x/Unknown\x12\x02\x10\x01"},
	{"proto2", `{"name":"","Part":[{"n":1}],"[more]":2}`, "\xa0\x06\x02\n\x00\x33\x08\x01\x34"},
	{"editions", `{"explicit":0,"child":{"implicit":1}}`, "\x10\x00\x1b\x08\x01\x1c"},
}

func TestValuesConvertInBothDirections(t *testing.T) {
	for _, v := range values {
		s := parse(t, sample(t, v.sample))
		text, err := s.Decode([]byte(v.wire), nil)
		testkit.Must(t, err)
		wantText(t, string(text), v.json)
		wire, _, err := s.Encode([]byte(v.json), "")
		testkit.Must(t, err)
		wantText(t, fmt.Sprintf("%q", wire), fmt.Sprintf("%q", v.wire))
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
			wantText(t, string(decoded), `{"n":1}`)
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
		if !json.Valid(text) {
			t.Fatalf("invalid JSON: %s", text)
		}
		wire, _, err = s.Encode(text, "")
		testkit.Must(t, err)
		again, err := s.Decode(wire, nil)
		testkit.Must(t, err)
		wantText(t, string(again), string(text))
	})
}
