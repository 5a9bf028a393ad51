package records

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

var gateway = netip.MustParseAddrPort("10.0.0.9:10911")

func only(t testing.TB, b record.Batch) *record.Record {
	c, err := record.NewCursor(b, 0, 0)
	testkit.Must(t, err)
	var r record.Record
	_, err = c.Next(&r)
	testkit.Must(t, err)
	return &r
}

func stored(t testing.TB, m *wire.Message, extra ...record.Header) *record.Record {
	var e Encoder
	e.Add(m, extra...)
	b := record.Batch(append(make([]byte, record.HeaderSize), e.Data...))
	b.Seal(0, 1, 99, 99, -1, -1, -1)
	return only(t, b)
}

func fromKafka(t testing.TB, key string, pairs ...string) *record.Record {
	var headers []record.Header
	for i := 0; i < len(pairs); i += 2 {
		headers = append(headers, record.Header{Key: []byte(pairs[i]), Value: []byte(pairs[i+1])})
	}
	var b record.Builder
	b.Add(99, []byte(key), []byte("body"), headers...)
	return only(t, b.Build())
}

func decode(r *record.Record) *wire.Message {
	return (&Decoder{Topic: "orders", TopicID: [16]byte{0xab}, Partition: 3, Host: gateway}).Decode(r)
}

func properties(text string) wire.Properties {
	return wire.Properties(strings.NewReplacer("=", "\x01", " ", "\x02").Replace(text))
}

// own returns the properties that do not come with every message.
func own(m *wire.Message) string {
	return strings.NewReplacer("\x01", "=", "\x02", " ").Replace(strings.TrimPrefix(string(m.Properties), added))
}

func headerNames(r *record.Record) (names string) {
	r.Headers(func(h record.Header) bool { names += string(h.Key) + " "; return true })
	return names
}

const placeID = "UNIQ_KEY=AB000000000000030000000000000000 "

func TestMessageSurvivesItsRecord(t *testing.T) {
	sent := &wire.Message{
		Flag: -7, BornTime: 5, BornHost: netip.MustParseAddrPort("[fd00::1]:4"),
		StoreHost: netip.MustParseAddrPort("10.0.0.1:2"),
		Retries:   3, Body: []byte("body"),
		Properties: properties("WAIT=true message_id=mine TAGS=paid UNIQ_KEY=ID KEYS=k rocketmq=x amqp=y"),
	}
	r := stored(t, sent)
	if got := fmt.Sprintf("%s %s %s", r.Key, r.Value,
		headerNames(r)); got != "k body rocketmq message_id message_id TAGS rocketmq amqp " {
		t.Error(got)
	}
	m := decode(r)
	if got := own(m); got != "KEYS=k UNIQ_KEY=ID message_id=mine TAGS=paid rocketmq=x amqp=y " {
		t.Error(got)
	}
	if got := fmt.Sprint(m.Flag, m.BornTime, m.BornHost, m.StoreTime, m.StoreHost,
		m.Retries); got != "-7 5 [fd00::1]:4 99 "+gateway.String()+" 3" {
		t.Error(got)
	}
	r = stored(t, &wire.Message{Properties: properties("message_id=mine")})
	if got := own(decode(r)); got != "message_id=mine "+placeID || r.Key != nil || r.Value == nil {
		t.Errorf("%s, key %v, value %v", got, r.Key, r.Value)
	}
}

func TestRecordWithoutIDIsNamedByItsPlace(t *testing.T) {
	m := decode(fromKafka(t, "k"))
	if own(m) != "KEYS=k "+placeID || m.BornHost != gateway || m.BornTime != 99 {
		t.Errorf("%+v", m)
	}
	id := PlaceID([16]byte{1}, 2, 3)
	if partition, offset, ok := ParsePlaceID(id, [16]byte{1}); !ok || partition != 2 || offset != 3 {
		t.Error(partition, offset, ok)
	}
	if _, _, ok := ParsePlaceID(id, [16]byte{2}); ok {
		t.Error("the ID fits another topic")
	}
}

func TestRuleR5OnlyDecodableProperties(t *testing.T) {
	m := decode(fromKafka(t, "binary\x02key", "a\x01", "1", "b", "x\x02TAGS\x01forged", "", "2", "c", "3"))
	if got := own(m); got != "c=3 "+placeID {
		t.Errorf("%q", got)
	}
	for size := wire.MaxProperties - 150; size <= wire.MaxProperties; size++ {
		m = decode(fromKafka(t, "", "large", strings.Repeat("x", size), "TAGS", "paid"))
		if len(m.Properties) > wire.MaxProperties || m.Properties.Text("TAGS") != "paid" ||
			m.Properties.Get("UNIQ_KEY") == nil {
			t.Fatalf("%d bytes of properties, with the tag %q", len(m.Properties), m.Properties.Text("TAGS"))
		}
	}
	largest := &wire.Message{Properties: properties("a=" + strings.Repeat("x", MaxProperties-2))}
	if decode(stored(t, largest)).Properties.Get("a") == nil {
		t.Error("the largest property that a client may send is not delivered")
	}
}

func TestRuleR10BrokerHeadersPassInNeitherDirection(t *testing.T) {
	sent := &wire.Message{Properties: properties("UNIQ_KEY=ID balsa-deliver-at=1")}
	if got := headerNames(stored(t, sent)); got != "rocketmq message_id " {
		t.Errorf("stored: %s", got)
	}
	r := stored(t, sent, record.Header{Key: []byte("balsa-half-id"), Value: []byte("7")})
	if got := headerNames(r) + own(decode(r)); got != "rocketmq message_id balsa-half-id UNIQ_KEY=ID " {
		t.Errorf("stored and delivered: %s", got)
	}
}

func TestConversionsAllocateNothing(t *testing.T) {
	sent := &wire.Message{Body: make([]byte, 100), Properties: properties("UNIQ_KEY=ID TAGS=a KEYS=k WAIT=true")}
	r := stored(t, sent)
	var e Encoder
	var d Decoder
	var out []byte
	if n := testing.AllocsPerRun(10, func() { e.Reset(); e.Add(sent); out = d.Decode(r).Append(out[:0]) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Any record becomes a message that clients can decode, and that has an ID.
func FuzzDecode(f *testing.F) {
	f.Add("key", "rocketmq", string(appendOrigin(nil, &wire.Message{}, true)), "message_id", "ID")
	f.Add("", "amqp", "\x01\x00\x01k\x00\x80\x02ID", "TAGS", "a")
	f.Fuzz(func(t *testing.T, key, name1, value1, name2, value2 string) {
		m, _, err := wire.ReadMessage(decode(fromKafka(t, key, name1, value1, name2, value2)).Append(nil))
		if err != nil || len(m.Properties.Get(wire.PropertyID)) == 0 {
			t.Fatalf("%q, %v", m.Properties, err)
		}
		for name := range m.Properties.All() {
			if strings.HasPrefix(string(name), brokerPrefix) {
				t.Fatalf("%q", m.Properties)
			}
		}
	})
}

// The gateway relies on this, and does not check the user_id of RocketMQ messages.
func TestPropertiesCannotNameAnAMQPUser(t *testing.T) {
	// The version, an empty exchange and routing key, and properties with only user_id.
	const claim = "\x01\x00\x00\x00\x10\x05admin"
	m := wire.Message{Topic: "jobs", Properties: wire.Properties("amqp\x01" + claim + "\x02user_id\x01admin\x02")}

	_, queued := Queued(&m)
	if user := queued.UserID(); user != nil {
		t.Errorf("the properties amqp and user_id gave the user_id %q, want none", user)
	}
}
