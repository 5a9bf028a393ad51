package inspect_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// searched runs a search to its end, or to its limit if that is set.
func searched(t *testing.T, s *Service, o Search) (all []Found) {
	t.Helper()
	limit := o.Limit
	o.VHost, o.Body = "/", -1
	for more := true; more; more = o.Cursor != "" && (limit == 0 || len(all) < limit) {
		if limit == 0 {
			o.Limit = 3
		}
		some, err := s.Find(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		all, o.Cursor = append(all, some.Found...), some.Cursor
	}
	return all
}

func foundText(list []Found) string {
	var words []string
	for _, f := range list {
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%s:%s", f.Body, f.State), ":"))
	}
	return strings.Join(words, " ")
}

// A search tells how each message of a queue stands, and changes nothing.
func TestFindInQueue(t *testing.T) { testbed.Simulate(t, testFindInQueue) }

func testFindInQueue(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishNumbered(t, s, "work", 0, 4, "")
	if err := SendOne(t, s, "", "work", "later", wire.Properties{Headers: fieldtable.Table{"balsa-delay": int32(3_600_000)}}); err != nil {
		t.Fatal(err)
	}
	GetOne(t, s, "work", Acked)
	if d, _, _, err := s.Get(t.Context(), "/", "work", ""); d == nil {
		t.Fatal(err)
	}
	WantText(t, foundText(searched(t, s, Search{Queue: "work"})), "0:settled 1:held 2:ready 3:ready 4:ready later:delayed")
	WantText(t, foundText(searched(t, s, Search{Queue: "work", Limit: 2})), "0:settled 1:held")
	WantText(t, foundText(searched(t, s, Search{Queue: "work", Selection: Selection{MessageIDs: []string{"4", "0", "x"}}})), "0:settled 4:ready")
	WantText(t, foundText(searched(t, s, Search{Queue: "work", Selection: Selection{Condition: "n BETWEEN 2 AND 3"}})), "2:ready 3:ready")
	WantText(t, foundText(searched(t, s, Search{Queue: "work", Offset: new(int64(3))})), "3:ready")
	WantText(t, foundText(searched(t, s, Search{Queue: "work", Offset: new(int64(1<<63 - 1))})), "")
	if d := GetOne(t, s, "work", Acked); string(d.Message.Body) != "2" || d.Count != 1 {
		t.Errorf("%+v", d)
	}
	_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "work", Partition: new(int32(1))})
	WantRefusal(t, err, refusal.Invalid, "no partition 1")
}

// Records of Kafka clients are found in all partitions: compressed, with times in any order, and without those of aborted transactions.
func TestFindInTopic(t *testing.T) { testbed.Simulate(t, testFindInTopic) }

func testFindInTopic(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel, Options{SearchTime: time.Nanosecond}) // one step for each request
	d := Declare{VHost: "/", Name: "log", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream", "x-partitions": int32(2)}}
	if _, err := s.DeclareQueue(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	store := func(index int32, b record.Batch) {
		t.Helper()
		key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "log").ID, Partition: index}
		testkit.Until(t, "a batch is stored", func() bool { return s.Store(t.Context(), key, b) == nil })
	}
	now, _ := s.Clock()
	first, second := record.Builder{Codec: record.CodecZstd}, record.Builder{}
	first.Add(now-5000, []byte("ann"), []byte("a"))
	first.Add(now-1000, []byte("bob"), []byte("b"), record.Header{Key: []byte("message_id"), Value: []byte("m")})
	first.Add(now-4000, []byte{}, []byte("c"))
	second.Add(now-3000, []byte("ann"), []byte("d"))
	second.Add(now-2000, nil, []byte("e"))
	aborted := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7}
	aborted.Add(now, []byte("ann"), []byte("aborted"))
	store(0, first.Build())
	store(1, second.Build())
	p, _ := s.Node.Partition(s.Node.Image().Queue("/", "log").ID, 1)
	if err := errors.Join(
		p.AppendTxn(aborted.Build(), -1, p.BeginTxnVerification(7, 0), Hangs).Result().Err,
		p.AppendMarker(t.Context(), partition.Marker{ProducerID: 7}, Hangs).Result().Err,
	); err != nil {
		t.Fatal(err)
	}

	for want, o := range map[string]Search{
		"a b c d e": {},
		"a d":       {Selection: Selection{Key: []byte("ann")}},
		"c":         {Selection: Selection{Key: []byte{}}},
		"b":         {Selection: Selection{MessageIDs: []string{"m"}}},
		"c d":       {Selection: Selection{Since: now - 4000, Until: now - 2000}},
		"d e":       {Partition: new(int32(1))},
		"":          {Selection: Selection{Since: now + 3_600_000}},
	} {
		o.Queue = "log"
		WantText(t, foundText(searched(t, s, o)), want)
	}
	_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "log", Trace: true})
	WantRefusal(t, err, refusal.Invalid, "is a stream")
}
