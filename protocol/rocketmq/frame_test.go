package rocketmq

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func frameOf(encoding Encoding, header, body string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
	b = binary.BigEndian.AppendUint32(b, uint32(encoding)<<24|uint32(len(header)))
	return append(append(b, header...), body...)
}

func describe(c *Command) string {
	text := fmt.Sprintf("%d %s %d %d %d %q", c.Code, c.Language, c.Version, c.Opaque, c.Flag, c.Remark)
	for _, f := range c.Fields {
		text += fmt.Sprintf(" %s=%q", f.Name, f.Value)
	}
	return text + fmt.Sprintf(" %q", c.Body)
}

const (
	javaHeader = `{"code":310,"extFields":{"a":"producers","b":"orders","e":"2","i":"TAGS\u0001paid\u0002"},` +
		`"flag":0,"language":"JAVA","opaque":7,"serializeTypeCurrentRPC":"JSON","version":409}`
	binaryHeader = "\x00\x69" + "\x09" + "\x01\x3d" + "\x00\x00\x00\x08" + "\x00\x00\x00\x02" + "\x00\x00\x00\x02hi" +
		"\x00\x00\x00\x11" + "\x00\x05topic\x00\x00\x00\x06orders"
)

func TestHeadersOfClients(t *testing.T) {
	for _, c := range []struct {
		encoding     Encoding
		header, want string
	}{
		{EncodingJSON, javaHeader, `310 JAVA 409 7 0 "" a="producers" b="orders" e="2" i="TAGS\x01paid\x02" "body"`},
		{
			EncodingJSON, `{"code":34,"language":"GO","version":317,"opaque":-3,"flag":0,"remark":"","extFields":null}`,
			`34 GO 317 -3 0 "" "body"`,
		},
		{
			EncodingJSON,
			`{ "code" : 11, "extFields" : {"queueId":3, "x":null, "ok":true}, "more":[{"a":[]},1.5e3]}` + "\n",
			`11 JAVA 0 0 0 "" queueId="3" ok="true" "body"`,
		},
		{EncodingJSON, `{"remark":"\ud83d\ude00 \u00e9\"\/\n\ud83d!"}`, "0 JAVA 0 0 0 \"😀 é\\\"/\\n\ufffd!\" \"body\""},
		{EncodingBinary, binaryHeader, `105 GO 317 8 2 "hi" topic="orders" "body"`},
	} {
		var command Command
		must(t, command.Decode(frameOf(c.encoding, c.header, "body")))
		if got := describe(&command); got != c.want {
			t.Errorf("%q\n got %s\nwant %s", c.header, got, c.want)
		}
	}
}

func TestBytesOfResponses(t *testing.T) {
	c := Command{
		Code: 105, Language: LanguageGo, Version: 317, Opaque: 8, Flag: 2, Encoding: EncodingBinary, Remark: "hi",
		Fields: []Field{Text("topic", "orders")}, Body: []byte("body"),
	}
	if got, want := c.Append([]byte("x"))[1:], frameOf(EncodingBinary, binaryHeader, "body"); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	c.Encoding = EncodingJSON
	response := c.Response(PullNotFound)
	response.Remark = "a \"b\"\n"
	w := response.Begin(nil)
	w.Int("offset", -5)
	w.Text("id", `\`)
	want := `{"code":19,"language":"JAVA","version":479,"opaque":8,"flag":1,` +
		`"remark":"a \"b\"\u000A","extFields":{"offset":"-5","id":"\\"}}`
	if got := w.End(0); !bytes.Equal(got, frameOf(EncodingJSON, want, "")) {
		t.Errorf("got %q", got)
	}
}

// The first eight bytes are enough to refuse a frame whose lengths are impossible.
func TestImpossibleLengthsAreRefusedAtOnce(t *testing.T) {
	for prefix, want := range map[string]error{
		"\x7f\xff\xff\xff\x00\x00\x00\x02": ErrTooLarge,
		"\xff\xff\xff\xff\x00\x00\x00\x02": ErrTooLarge,
		"\x00\xff\xff\xfd\x00\x00\x00\x02": ErrTooLarge,
		"\x00\xff\xff\xfc\x00\x00\x00\x02": nil,
		"\x00\x10\x00\x00\x00\x04\x00\x01": ErrTooLarge,
		"\x00\x00\x00\x05\x00\x00\x00\x02": ErrMalformed,
		"\x00\x00\x00\x00\x00\x00\x00\x00": ErrMalformed,
		"\x00\x00\x00\x06\x02\x00\x00\x02": ErrMalformed,
	} {
		if _, err := FrameSize([]byte(prefix)); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", prefix, err, want)
		}
	}
}

func TestBadHeaders(t *testing.T) {
	var c Command
	for _, header := range []string{
		``, `[]`, `{`, `{"code":1}x`, `{"code":"x"}`, `{"code":4294967296}`, `{"extFields":{"a":{}}}`,
		`{"extFields":1}`,
		`{"remark":"\x"}`, `{"remark":"\u12"}`, `{"remark":"\`, `{"a":` + strings.Repeat("[", 100_000),
	} {
		if err := c.Decode(frameOf(EncodingJSON, header, "")); !errors.Is(err, ErrMalformed) {
			t.Errorf("%.40s: %v", header, err)
		}
	}
	for size := range len(binaryHeader) {
		if err := c.Decode(frameOf(EncodingBinary, binaryHeader[:size], "")); !errors.Is(err, ErrMalformed) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	for _, encoding := range []Encoding{EncodingJSON, EncodingBinary} {
		many := Command{Encoding: encoding, Fields: slices.Repeat([]Field{Text("a", "b")}, MaxFields+1)}
		if err := c.Decode(many.Append(nil)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("too many fields: %v", err)
		}
	}
}

func TestNumbersInFields(t *testing.T) {
	c := Command{Fields: []Field{Int("n", 1), Text("text", "1x"), Int("n", 2)}}
	if c.Int("n") != 2 || c.IntOr("missing", 7) != 7 || c.Err() != nil {
		t.Fatal(c.Err())
	}
	for _, name := range []string{"text", "missing"} {
		bad := c.Clone()
		if bad.Int(name); !errors.Is(bad.Err(), ErrMalformed) || !strings.Contains(bad.Err().Error(), name) {
			t.Errorf("%s: %v", name, bad.Err())
		}
	}
}

func TestRequestsAndResponsesAllocateNothing(t *testing.T) {
	original := frameOf(EncodingJSON, javaHeader, "body")
	frame, out := slices.Clone(original), make([]byte, 0, 256)
	var c Command
	allocations := testing.AllocsPerRun(10, func() {
		copy(frame, original)
		must(t, c.Decode(frame))
		response := c.Response(Success)
		w := response.Begin(out)
		w.Int("queueId", c.Int("e"))
		w.Bytes("tags", Properties(c.Bytes("i")).Get(PropertyTags))
		w.End(0)
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestSignature(t *testing.T) {
	secret := []byte("12345678")
	c := Command{Fields: []Field{Int("e", 2), Text("b", "orders"), Text("a", "producers")}, Body: []byte("hello")}
	c.Sign("alice", secret)
	// HMAC-SHA1 of "alice" "producers" "orders" "2" "hello", computed with another library.
	if got := c.Text(FieldSignature); got != "SUCUgb8k1JcC+phSfSEk7aXEQVw=" {
		t.Errorf("the signature is %s", got)
	}
	with := func(code Code, version int32, f Field) *Command {
		changed := c.Clone()
		changed.Code, changed.Version, changed.Fields = code, version, append(changed.Fields, f)
		return &changed
	}
	for name, c := range map[string]struct {
		*Command
		valid bool
	}{
		"unchanged":                   {&c, true},
		"a field is repeated":         {with(SendMessageV2, 479, Text("b", "orders")), true},
		"a field is replaced":         {with(SendMessageV2, 479, Text("b", "payments")), false},
		"a field is added":            {with(SendMessageV2, 479, Text("z", "1")), false},
		"the query of an old client":  {with(QueryMessage, 293, Text(fieldUniqueKeyQuery, "true")), true},
		"the query of a newer client": {with(QueryMessage, 479, Text(fieldUniqueKeyQuery, "true")), false},
	} {
		if c.SignedWith(secret) != c.valid || c.SignedWith([]byte("another")) {
			t.Errorf("%s: want %v", name, c.valid)
		}
	}
}

func TestSoftware(t *testing.T) {
	got := fmt.Sprint(Software(LanguageJava, 293), ", ", Software(LanguageJava, 409), ", ", Software(LanguageJava, 479),
		", ", Software(LanguageGo, 317))
	if got != "rocketmq-java 4.4.0, rocketmq-java 4.9.8, rocketmq-java 5.3.3, rocketmq-go" {
		t.Error(got)
	}
}

// A frame is refused or decoded without a panic, and what was decoded survives both encodings.
func FuzzFrame(f *testing.F) {
	f.Add(frameOf(EncodingJSON, javaHeader, "body"))
	f.Add(frameOf(EncodingBinary, binaryHeader, "body"))
	f.Fuzz(func(t *testing.T, frame []byte) {
		var c, again Command
		if c.Decode(slices.Clone(frame)) != nil || len(frame) > 30_000 {
			return
		}
		c.SignedWith(nil)
		c.Code, c.Version = Code(int16(c.Code)), int32(int16(c.Version))
		for _, c.Encoding = range []Encoding{EncodingJSON, EncodingBinary} {
			must(t, again.Decode(c.Append(nil)))
			if describe(&again) != describe(&c) {
				t.Fatalf("got %s, want %s", describe(&again), describe(&c))
			}
		}
	})
}

// Whatever encoding/json reads as an object of strings, the scanner reads alike.
func FuzzFieldsLikeEncodingJSON(f *testing.F) {
	f.Add(`{"a":"\ud83d\ude00\u0001\ud83d\u0041", "\t":"\\"}`)
	f.Fuzz(func(t *testing.T, object string) {
		var c Command
		err := c.Decode(frameOf(EncodingJSON, `{"extFields":`+object+`}`, ""))
		var want map[string]string
		if !utf8.ValidString(object) || strings.Contains(object, "null") ||
			json.Unmarshal([]byte(object), &want) != nil ||
			errors.Is(err, ErrTooLarge) {
			return
		}
		must(t, err)
		got := map[string]string{}
		for _, field := range c.Fields {
			got[string(field.Name)] = c.Text(string(field.Name))
		}
		if !maps.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
