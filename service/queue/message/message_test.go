package message

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
)

// batch makes a batch of records that AppendRecord wrote, one after the other.
func batch(records []byte, count int) record.Batch {
	b := append(make(record.Batch, record.HeaderSize), records...)
	b.Seal(0, int32(count), 1000, 1000, -1, -1, -1)
	return b
}

// each calls f with the records of a batch, which must be one that Kafka producers may send.
func each(t testing.TB, b record.Batch, f func(*record.Record)) {
	t.Helper()
	if _, err := record.Check(b); err != nil {
		t.Fatal(err)
	}
	n := int32(0)
	if err := record.ForEach(b, record.Limits{}, func(r *record.Record) bool { n++; f(r); return true }); err != nil {
		t.Fatal(err)
	}
	if n != b.Count() {
		t.Fatalf("%d records, want %d", n, b.Count())
	}
}

func headersOf(r *record.Record) []string {
	var out []string
	r.Headers(func(h record.Header) bool {
		if string(h.Key) != headerAMQP {
			out = append(out, fmt.Sprintf("%s=%s", h.Key, h.Value))
		}
		return true
	})
	return out
}

func TestWhatKafkaClientsSee(t *testing.T) {
	p := wire.Properties{
		ContentType: "text/plain", Priority: 7, Expiration: "60000", DeliveryMode: 2,
		Headers: fieldtable.Table{
			"text": "käse", "bytes": []byte{0xff}, "yes": true, "small": int8(-3), "big": int64(1) << 40, "float": 1.5, "price": fieldtable.Decimal{Scale: 2, Value: -5},
			"time": time.Unix(1700000000, 0), "x-delay": int32(500), "none": nil, "deep": fieldtable.Table{"a": "b"}, "list": []any{"c"}, "BCC": []any{"secret"},
		},
	}
	m := Message{Exchange: "orders", RoutingKey: "eu.new", Properties: p.Append(nil), Body: []byte("hello")}
	each(t, batch(AppendRecord(nil, 0, 0, []byte("eu.new"), &m), 1), func(r *record.Record) {
		if string(r.Key) != "eu.new" || string(r.Value) != "hello" {
			t.Errorf("key %q, value %q", r.Key, r.Value)
		}
		want := []string{
			"big=1099511627776", "bytes=\xff", "float=1.5", "price=-0.05", "small=-3", "text=käse", "time=1700000000", "x-delay=500", "yes=true",
			"priority=7", "expiration=60000",
		}
		if got := headersOf(r); !reflect.DeepEqual(got, want) {
			t.Errorf("headers\n%q, want\n%q", got, want)
		}
		back := (&Parser{Queue: "q"}).Parse(r)
		got, err := wire.ReadProperties(back.Properties)
		if err != nil {
			t.Fatal(err)
		}
		delete(p.Headers, "BCC")
		if !bytes.Equal(got.Append(nil), p.Append(nil)) || back.Exchange != "orders" || back.RoutingKey != "eu.new" || string(back.Body) != "hello" {
			t.Errorf("came back as %+v with %+v", back, got)
		}
		if !reflect.DeepEqual(back.BCC, []any{"secret"}) || back.Letter {
			t.Errorf("hidden from consumers are %v, letter %v", back.BCC, back.Letter)
		}
	})
}

func TestExpiration(t *testing.T) {
	for text, want := range map[string]int64{"": -1, "0": 0, "60000": 60000, "-1": -1, "soon": -1, "99999999999999999999": -1} {
		p := wire.Properties{Expiration: text, ContentType: "text/plain"}
		m := Message{Properties: p.Append(nil)}
		if ms, ok := m.Expiration(); ok != (want >= 0) || ok && ms != want {
			t.Errorf("%q: %d, %v", text, ms, ok)
		}
	}
}

func TestDeadLettersAreMarked(t *testing.T) {
	for _, p := range []wire.Properties{{}, {Headers: fieldtable.Table{"BCC": []any{"k"}}}} {
		m := Message{Properties: p.Append(nil), Letter: true}
		each(t, batch(AppendRecord(nil, 0, 0, nil, &m), 1), func(r *record.Record) {
			if back := (&Parser{}).Parse(r); !back.Letter || (back.BCC != nil) != (p.Headers != nil) {
				t.Errorf("came back as %+v", back)
			}
		})
	}
}

func TestKafkaRecordsAsMessages(t *testing.T) {
	text := func(key, value string) record.Header { return record.Header{Key: []byte(key), Value: []byte(value)} }
	long := strings.Repeat("n", 256)
	var many []record.Header
	for range maxKafkaHeaders + 5 {
		many = append(many, text("a", "b"))
	}
	for _, c := range []struct {
		name       string
		key, value []byte
		headers    []record.Header
		want       wire.Properties
		body       string
	}{
		{
			"a key and headers", []byte("k"), []byte("v"),
			[]record.Header{text("trace", "1"), text("raw", "\xff"), {Key: []byte("null")}, text("priority", "9"), text("expiration", "1000"), text("x-delay", "5")},
			wire.Properties{Priority: 9, Expiration: "1000", Headers: fieldtable.Table{"trace": "1", "raw": []byte{0xff}, "null": nil, "x-kafka-key": "k", "x-delay": "5"}},
			"v",
		},
		{"null", nil, nil, nil, wire.Properties{Headers: fieldtable.Table{"x-kafka-null": true}}, ""},
		{"an empty body", nil, []byte{}, nil, wire.Properties{Headers: fieldtable.Table{}}, ""},
		{
			"not what AMQP calls a priority or an expiration", nil, []byte("v"),
			[]record.Header{text("priority", "high"), text("expiration", "-1")},
			wire.Properties{Headers: fieldtable.Table{"priority": "high", "expiration": "-1"}},
			"v",
		},
		{
			"a header amqp of another program", nil, []byte("v"),
			[]record.Header{text("amqp", "\x01\x00\x00\xff\xff")},
			wire.Properties{Headers: fieldtable.Table{"amqp": []byte("\x01\x00\x00\xff\xff")}},
			"v",
		},
		{
			"headers that AMQP cannot carry", nil, []byte("v"),
			[]record.Header{text(long, "x"), text("large", strings.Repeat("x", maxKafkaHeaderBytes)), text("a", "b")},
			wire.Properties{Headers: fieldtable.Table{"x-kafka-headers-left-out": int32(2), "a": "b"}},
			"v",
		},
		{
			"too many headers", nil, []byte("v"), many,
			wire.Properties{Headers: fieldtable.Table{"x-kafka-headers-left-out": int32(5), "a": "b"}},
			"v",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b record.Builder
			b.Add(1700000000999, c.key, c.value, c.headers...)
			built := b.Build()
			built.SetBaseOffset(42)
			each(t, built, func(r *record.Record) {
				m := (&Parser{Queue: "q", Partition: 3}).Parse(r)
				got, err := wire.ReadProperties(m.Properties)
				if err != nil {
					t.Fatal(err)
				}
				c.want.Timestamp = time.Unix(1700000000, 0).UTC()
				c.want.Headers["x-kafka-partition"], c.want.Headers["x-kafka-offset"] = int32(3), int64(42)
				if !reflect.DeepEqual(got, c.want) {
					t.Errorf("properties\n%+v, want\n%+v", got, c.want)
				}
				if m.Exchange != "" || m.RoutingKey != "q" || string(m.Body) != c.body {
					t.Errorf("%+v", m)
				}
			})
		})
	}
}

// Messages of every size and with any properties come back as they were published, also from batches of many.
func TestMessagesComeBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	bytesOf := func(n int) []byte {
		b := make([]byte, random.IntN(n))
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		return b
	}
	for range 200 {
		var messages []Message
		var records []byte
		for i := range 1 + random.IntN(20) {
			p := wire.Properties{ContentType: string(bytesOf(10)), Priority: uint8(random.IntN(3)), UserID: string(bytesOf(256))}
			if random.IntN(2) == 0 {
				p.Headers = fieldtable.Table{string(bytesOf(256)): string(bytesOf(300)), "n": int64(random.Uint64())}
			}
			m := Message{Exchange: string(bytesOf(256)), RoutingKey: string(bytesOf(256)), Properties: p.Append(nil), Body: bytesOf(1 << random.IntN(16)), Letter: random.IntN(2) == 0}
			messages = append(messages, m)
			records = AppendRecord(records, random.Int64()-random.Int64(), int32(i), bytesOf(200), &m)
		}
		p, i := Parser{}, 0
		each(t, batch(records, len(messages)), func(r *record.Record) {
			if got := p.Parse(r); !reflect.DeepEqual(got, messages[i]) {
				t.Fatalf("%+v, want %+v", got, messages[i])
			}
			i++
		})
	}
}

func TestNamesAreCut(t *testing.T) {
	m := Message{Exchange: strings.Repeat("e", 300), RoutingKey: strings.Repeat("k", 300)}
	each(t, batch(AppendRecord(nil, 0, 0, nil, &m), 1), func(r *record.Record) {
		if got := (&Parser{}).Parse(r); got.Exchange != m.Exchange[:255] || got.RoutingKey != m.RoutingKey[:255] || r.Key != nil {
			t.Errorf("%+v", got)
		}
	})
}

func plain() *Message {
	p := wire.Properties{ContentType: "application/octet-stream", DeliveryMode: 2}
	return &Message{Exchange: "exchange", RoutingKey: "routing.key", Properties: p.Append(nil), Body: make([]byte, 100)}
}

// The way of most messages allocates nothing: neither when they are published nor when they are delivered.
func TestNoAllocations(t *testing.T) {
	m, dst := plain(), make([]byte, 0, 1000)
	if n := testing.AllocsPerRun(100, func() { AppendRecord(dst, 0, 1, []byte("key"), m) }); n != 0 {
		t.Errorf("AppendRecord: %v allocations", n)
	}
	var p Parser
	each(t, batch(AppendRecord(nil, 0, 0, nil, m), 1), func(r *record.Record) {
		p.Parse(r)
		if n := testing.AllocsPerRun(100, func() { p.Parse(r) }); n != 0 {
			t.Errorf("Parse: %v allocations", n)
		}
	})
}

func BenchmarkAppendRecord(b *testing.B) {
	headers := wire.Properties{DeliveryMode: 2, Headers: fieldtable.Table{"id": "0123456789", "count": int32(3), "task": "tasks.add"}}
	for name, m := range map[string]*Message{"plain": plain(), "headers": {Exchange: "exchange", RoutingKey: "routing.key", Properties: headers.Append(nil), Body: make([]byte, 100)}} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			dst := make([]byte, 0, 1000)
			for b.Loop() {
				AppendRecord(dst, 0, 1, nil, m)
			}
		})
	}
}

func BenchmarkParse(b *testing.B) {
	var p Parser
	each(b, batch(AppendRecord(nil, 0, 0, nil, plain()), 1), func(r *record.Record) {
		b.ReportAllocs()
		for b.Loop() {
			p.Parse(r)
		}
	})
}

// FuzzParse: whatever a Kafka client writes, the message has properties that AMQP clients can read, and its body.
func FuzzParse(f *testing.F) {
	f.Add([]byte("\x01\x01e\x01k\x80\x00\x01t"), []byte("name"), []byte("value"), []byte("key"))
	f.Add([]byte("\x01\x00\x00\x20\x00\x00\x00\x00\x04\x01aF\x00\x00\x00\x00"), []byte("priority"), []byte("255"), []byte{})
	f.Fuzz(func(t *testing.T, amqp, name, value, key []byte) {
		for _, headers := range [][]record.Header{
			{{Key: []byte(headerAMQP), Value: amqp}, {Key: name, Value: value}},
			{{Key: name, Value: value}, {Key: []byte(headerAMQP), Value: amqp}},
		} {
			var b record.Builder
			b.Add(0, key, value, headers...)
			each(t, b.Build(), func(r *record.Record) {
				m := (&Parser{Queue: "q"}).Parse(r)
				if _, err := wire.ReadProperties(m.Properties); err != nil || len(m.Properties) < 2 {
					t.Errorf("properties %q: %v", m.Properties, err)
				}
				if !bytes.Equal(m.Body, value) {
					t.Errorf("body %q, want %q", m.Body, value)
				}
				// It can be stored again, as a dead letter is, and stays what it is but for the header that is hidden.
				each(t, batch(AppendRecord(nil, 0, 0, key, &m), 1), func(again *record.Record) {
					if got := (&Parser{}).Parse(again); got.Exchange != m.Exchange || got.RoutingKey != m.RoutingKey || !bytes.Equal(got.Body, m.Body) {
						t.Errorf("%+v, want %+v", got, m)
					}
				})
			})
		}
	})
}
