package clitest

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

var (
	copySeed  = flag.Uint64("copy.seed", 1, "the first seed of TestRandomRecordsSurviveACopyThroughJSON")
	copyCount = flag.Uint64("copy.count", 2, "the number of its seeds")
)

const (
	copiedAvro = `{"type":"record","name":"Row","fields":[
		{"name":"n","type":"long"}, {"name":"f","type":"double"},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},
		{"name":"u","type":{"type":"map","values":["null","int","long","double","string","bytes"]}}`
	copiedEvents = `["null",{"type":"record","name":"Created","fields":[{"name":"id","type":"string"}]},
		{"type":"record","name":"Cancelled","fields":[{"name":"id","type":"string"}]}]`
	copiedImports = `syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
		import "google/protobuf/timestamp.proto";`
	copiedFields = `int64 n = 1; repeated uint64 list = 2; double f = 3; oneof k { string s = 4; bytes b = 5; }
		map<string, int64> m = 6; google.protobuf.Timestamp at = 7; google.protobuf.Value v = 8;
		google.protobuf.Any any = 9; E e = 10; enum E { ZERO = 0; ONE = 1; }`
	copiedA = "message A {" + copiedFields + "}"
	copiedB = "message B {" + copiedFields + "}"
)

// copiedSchema is a version of a subject, with a writer of payloads that shares no code with Balsa.
type copiedSchema struct {
	subject, typ, text string
	payload            func(payloads) string
}

var copiedSchemas = []copiedSchema{
	{"rows", "avro", copiedAvro + "]}", payloads.row},
	{"rows", "avro", copiedAvro + `,{"name":"s","type":"string","default":""}]}`, func(p payloads) string {
		return p.row() + avroText(p.text())
	}},
	{"events", "avro", copiedEvents, func(p payloads) string {
		return p.pick("\x00", "\x02"+avroText(p.text()), "\x04"+avroText(p.text()))
	}},
	{"blobs", "avro", `"bytes"`, func(p payloads) string { return p.pick(p.bytes(), avroText(p.bytes())) }},
	{"messages", "protobuf", copiedImports + copiedA + copiedB, payloads.message},
	{"messages", "protobuf", copiedImports + copiedB + copiedA, payloads.message},
	{"documents", "json", `{"title":"first"}`, payloads.document},
	{"documents", "json", `{"title":"second"}`, payloads.document},
}

type payloads struct{ *rand.Rand }

func (p payloads) pick(choices ...string) string { return choices[p.IntN(len(choices))] }

func (p payloads) number() int64 {
	return []int64{0, 1, math.MinInt64, math.MaxInt64, 1<<53 + 1, int64(p.Uint64()) >> p.IntN(64)}[p.IntN(6)]
}

func (p payloads) double() string {
	nan := math.Float64frombits(0x7ff8 << 48)
	f := []float64{nan, math.Inf(-1), math.Copysign(0, -1), 2, 5e-324, 1e21, p.NormFloat64()}[p.IntN(7)]
	return string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(f)))
}

func (p payloads) text() string {
	return p.pick("", "1", "NaN", "null", "long", "<é>\"\\\n\x00\u2028😀")
}

func (p payloads) bytes() string {
	return string(binary.BigEndian.AppendUint64(nil, p.Uint64())[:p.IntN(9)])
}

func avroNumber(n int64) string { return string(binary.AppendVarint(nil, n)) }

func avroText(s string) string { return avroNumber(int64(len(s))) + s }

func (p payloads) row() string {
	branch := p.pick("\x00", "\x02\x02", "\x04"+avroNumber(p.number()), "\x06"+p.double(),
		"\x08"+avroText(p.text()), "\x0a"+avroText(p.bytes()))
	return avroNumber(p.number()) + p.double() + avroNumber(p.number()) + "\x02" + avroText(p.text()) + branch + "\x00"
}

// message returns some fields in any order. The schema lacks field 15.
func (p payloads) message() string {
	number := func(field byte) string { return string(binary.AppendUvarint([]byte{field << 3}, uint64(p.number()))) }
	nested := func(field byte, s string) string { return string([]byte{field<<3 | 2, byte(len(s))}) + s }
	url := p.pick("x/Unknown", "x/google.protobuf.StringValue")
	fields := []string{
		number(1), number(2) + number(2), "\x19" + p.double(), p.pick(nested(4, p.text()), nested(5, p.bytes())),
		nested(6, nested(1, p.text())+number(2)), nested(7, number(1)), nested(8, "\x11"+p.double()),
		nested(9, nested(1, url)+nested(2, nested(1, "a"+p.text()))), p.pick("\x50\x01", "\x50\x07"), number(15),
	}
	p.Shuffle(len(fields), reflect.Swapper(fields))
	return strings.Join(fields[:p.IntN(len(fields))], "")
}

func (p payloads) document() string {
	text, _ := json.Marshal(p.text())
	scalar := p.pick(string(text), fmt.Sprint(p.number()), "1.10", "1e400", "null", "true")
	return p.pick(scalar, "["+scalar+"]", `{"z": `+scalar+`, "a": {}}`)
}

// copiedPart is a key or a value.
type copiedPart struct {
	schema           int // a position in copiedSchemas, or -1
	indexes          string
	payload          []byte
	byGUID, inHeader bool
}

func (p payloads) part() copiedPart {
	part := copiedPart{schema: p.IntN(len(copiedSchemas)+1) - 1, byGUID: p.IntN(4) == 0, inHeader: p.IntN(4) == 0}
	if part.schema < 0 {
		part.payload = [][]byte{nil, {}, []byte(`{"a": 1}`), {0xff}, {0, 0, 0, 0, 99}}[p.IntN(5)]
		return part
	}
	s := copiedSchemas[part.schema]
	part.payload = []byte(s.payload(p))
	if s.typ == "protobuf" {
		part.indexes = p.pick("\x00", "\x02\x02")
	}
	return part
}

// copyCluster is a cluster that has all copiedSchemas.
type copyCluster struct {
	commands
	refs []frame.Ref
}

func (c *copyCluster) register() {
	for _, s := range copiedSchemas {
		c.feed("schema register "+s.subject+" --type "+s.typ, s.text)
		var ref frame.Ref
		testkit.Must(c.t, json.Unmarshal([]byte(c.must("schema get -o json "+s.subject)), &ref))
		c.refs = append(c.refs, ref)
	}
}

// record returns a key and a value as a producer of this cluster writes them.
func (c *copyCluster) record(topic string, parts [2]copiedPart) *kgo.Record {
	r := &kgo.Record{Topic: topic}
	framed := func(p copiedPart, header string) []byte {
		if p.schema < 0 {
			return p.payload
		}
		ref := c.refs[p.schema]
		if !p.byGUID {
			ref = frame.Ref{ID: ref.ID}
		}
		prefix := append(ref.Append(nil), p.indexes...)
		if p.inHeader {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: header, Value: prefix})
			return p.payload
		}
		return append(prefix, p.payload...)
	}
	r.Key, r.Value = framed(parts[0], frame.KeyHeader), framed(parts[1], frame.ValueHeader)
	return r
}

func (c *copyCluster) read(topic string, count int) (records []*kgo.Record) {
	ctx, cancel := context.WithTimeout(c.t.Context(), testkit.Timeout)
	defer cancel()
	client := c.client(kgo.ConsumeTopics(topic))
	defer client.Close()
	for len(records) < count {
		fetches := client.PollFetches(ctx)
		testkit.Must(c.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// equalValues reports whether two values have the same prefix, and payloads with the same meaning.
func equalValues(p copiedPart, message protoreflect.MessageDescriptor, got, want []byte) bool {
	if p.schema < 0 || got == nil || copiedSchemas[p.schema].typ == "avro" {
		return reflect.DeepEqual(got, want)
	}
	payload, ok := bytes.CutPrefix(got, want[:len(want)-len(p.payload)])
	if copiedSchemas[p.schema].typ == "json" {
		var compact bytes.Buffer
		return ok && json.Compact(&compact, p.payload) == nil && bytes.Equal(payload, compact.Bytes())
	}
	a, b := dynamicpb.NewMessage(message), dynamicpb.NewMessage(message)
	return ok && proto.Unmarshal(payload, a) == nil && proto.Unmarshal(p.payload, b) == nil && proto.Equal(a, b)
}

// One topic mixes all formats, versions, messages and framings. In a copy within the cluster, and in one to a cluster
// in which the same IDs mean other schemas:
//   - everything that has a schema is decoded, and produce prints no warning;
//   - each key and value names the same schema and message, in the same place;
//   - keys have the same bytes, and values the same contents, including unknown fields.
func TestRandomRecordsSurviveACopyThroughJSON(t *testing.T) {
	t.Parallel()
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{
		Accessor: protocompile.SourceAccessorFromMap(map[string]string{"a": copiedImports + copiedA}),
	})}
	files, err := compiler.Compile(t.Context(), "a")
	testkit.Must(t, err)
	source := &copyCluster{commands: commands{t, testBroker(t, nil)}}
	other := &copyCluster{commands: commands{t, testBroker(t, nil)}}
	other.feed("schema register shift", `"int"`)
	source.register()
	other.register()
	producer := source.client()
	for seed := *copySeed; seed < *copySeed+*copyCount; seed++ {
		p, topic := payloads{rand.New(rand.NewPCG(seed, 0))}, fmt.Sprint("seed-", seed)
		parts, withSchema := make([][2]copiedPart, 1000), 0
		var records []*kgo.Record
		for i := range parts {
			for j := range parts[i] {
				parts[i][j] = p.part()
				if parts[i][j].schema >= 0 {
					withSchema++
				}
			}
			records = append(records, source.record(topic, parts[i]))
		}
		source.must("topic create -p 1 " + topic)
		testkit.Must(t, producer.ProduceSync(t.Context(), records...).FirstErr())
		decoded := source.must("consume --decode -o json " + topic)
		if n := strings.Count(decoded, `_schema":{`); n != withSchema {
			t.Fatalf("%s: %d of %d keys and values are decoded", topic, n, withSchema)
		}
		lines := slices.Collect(strings.Lines(decoded))
		topic += "-copy"
		for _, target := range []*copyCluster{source, other} {
			target.must("topic create -p 1 " + topic)
			code, _, said := target.runWith(decoded, "produce --input json --key-schema same --value-schema same "+topic)
			if code != 0 || strings.Contains(said, "warning") {
				t.Fatalf("%s: exit code %d: %s", topic, code, said)
			}
			for i, got := range target.read(topic, len(parts)) {
				want := target.record(topic, parts[i])
				if !reflect.DeepEqual(got.Key, want.Key) || fmt.Sprint(got.Headers) != fmt.Sprint(want.Headers) ||
					!equalValues(parts[i][1], files[0].Messages().Get(0), got.Value, want.Value) {
					t.Fatalf("%s: %s got %q %q %q\nwant %q %q %q",
						topic, lines[i], got.Key, got.Value, got.Headers, want.Key, want.Value, want.Headers)
				}
			}
		}
	}
}
