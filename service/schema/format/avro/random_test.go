package avro

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	twmb "github.com/twmb/avro"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

// generator draws schemas whose unions are often ambiguous, and payloads for them.
type generator struct {
	*rand.Rand
	names int
}

func (g *generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) schema(depth int) string {
	g.names++
	name := "T" + strconv.Itoa(g.names)
	switch kind := g.IntN(7); {
	case depth == 0:
	case kind == 0:
		return array(g.schema(depth - 1))
	case kind == 1:
		return `{"type":"map","values":` + g.schema(depth-1) + `}`
	case kind == 2:
		return record(name, formattest.List(g.IntN(3), func(i int) string {
			return member([]string{"int", "A"}[i], g.schema(depth-1))
		}))
	case kind <= 5:
		return "[" + formattest.List(2+g.IntN(2), func(int) string { return g.schema(depth - 1) }) + "]"
	}
	return g.pick(`"null"`, `"boolean"`, `"int"`, `"long"`, `"float"`, `"double"`, `"bytes"`, `"string"`, money, millis,
		`{"type":"int","logicalType":"date"}`, `{"type":"fixed","size":1,"name":"`+name+`"}`,
		strings.Replace(letters, "E", name, 1))
}

func (g *generator) payload(out []byte, n *node) []byte {
	switch n.kind {
	case kindBoolean:
		return append(out, byte(g.IntN(2)))
	case kindInt, kindLong:
		return binary.AppendVarint(out, int64(int32(g.Uint32())>>g.IntN(32)))
	case kindFloat:
		return binary.LittleEndian.AppendUint32(out, math.Float32bits(float32(g.IntN(9)+1)/float32(g.IntN(4))))
	case kindDouble:
		return binary.LittleEndian.AppendUint64(out, math.Float64bits(float64(g.IntN(9)+1)/float64(g.IntN(4))))
	case kindBytes:
		return append(out, 2, byte(g.Uint32()))
	case kindString:
		s := g.pick("A", "int", "map", "1", "NaN", "2020-01-01", "€")
		return append(binary.AppendVarint(out, int64(len(s))), s...)
	case kindFixed:
		return append(out, 'A')
	case kindEnum:
		return append(out, 0)
	case kindArray:
		return append(g.payload(g.payload(append(out, 4), n.element), n.element), 0)
	case kindMap:
		return append(g.payload(g.payload(append(out, 2), primitives["string"]), n.element), 0)
	case kindUnion:
		i := g.IntN(len(n.union.branches))
		return g.payload(binary.AppendVarint(out, int64(i)), n.union.branches[i])
	}
	for _, f := range n.fields {
		out = g.payload(out, f.typ)
	}
	return out
}

// Another implementation confirms which schemas and payloads are valid, and which schemas are compatible.
func TestRandomPayloadsSurviveJSON(t *testing.T) {
	g := generator{Rand: rand.New(rand.NewPCG(1, 2))}
	previous, previousOther := mustParse(t, `"int"`), twmb.MustParse(`"int"`)
	for range 10_000 {
		g.names = 0
		text := g.schema(1 + g.IntN(3))
		s := formattest.Stable(t, Parse, format.Source{Text: text})
		other, err := twmb.Parse(text)
		if (s == nil) != (err != nil) {
			t.Fatalf("%s: accepted = %t, but the other parser returns %v", text, s != nil, err)
		}
		if s == nil {
			continue
		}
		reasons, err := s.CanRead(previous, ""), twmb.CheckCompatibility(previousOther, other)
		if (len(reasons) == 0) != (err == nil) {
			t.Fatalf("%s after %s: got %q, want %v", text, previous.Text(), reasons, err)
		}
		previous, previousOther = s, other
		for range 10 {
			payload := g.payload(nil, s.(*schema).root)
			if rest, err := other.Decode(payload, new(any)); err != nil || len(rest) > 0 {
				t.Fatalf("%s: %x is invalid: %v", text, payload, err)
			}
			decoded, err := s.(*schema).decode(payload)
			testkit.Must(t, err)
			if got, err := s.(*schema).encode(decoded); err != nil || !bytes.Equal(got, payload) {
				t.Fatalf("%s: %x becomes %s, and then %x, %v", text, payload, decoded, got, err)
			}
		}
	}
}

func TestBlocksMayHaveSizes(t *testing.T) {
	got, err := mustParse(t, array(`"int"`)).Decode([]byte{3, 4, 2, 4, 2, 6, 0}, nil)
	if err != nil || string(got.JSON) != "[1,2,3]" {
		t.Errorf("got %s, %v", got, err)
	}
}

// FuzzValues checks that Decode gives one line of JSON, and that an encoded value survives a round trip.
func FuzzValues(f *testing.F) {
	for _, c := range values {
		payload, _ := hex.DecodeString(c.hex)
		f.Add(c.schema, []byte(c.json), payload)
	}
	f.Fuzz(func(t *testing.T, text string, value, payload []byte) {
		s, err := Parse(format.Source{Text: text, Lax: true})
		if err != nil {
			return
		}
		if v, err := s.Decode(payload, nil); err == nil && (!json.Valid(v.JSON) || bytes.ContainsRune(v.JSON, '\n')) {
			t.Fatalf("%x becomes %q", payload, v.JSON)
		}
		if payload, err = s.(*schema).encode(value); err != nil {
			return
		}
		line, err := s.(*schema).decode(payload)
		testkit.Must(t, err)
		if got, err := s.(*schema).encode(line); err != nil || !bytes.Equal(got, payload) {
			t.Fatalf("%x becomes %s, and then %x, %v", payload, line, got, err)
		}
	})
}
