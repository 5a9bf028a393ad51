package queue

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/refusal"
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

// configure changes a setting of a topic.
func configure(t *testing.T, s *Service, topic, name, value string) {
	t.Helper()
	if err := s.node.AlterConfigs(t.Context(), cluster.ResourceTopic, topic, map[string]*string{name: &value}, false); err != nil {
		t.Fatal(err)
	}
}

// A search tells how each message of a queue stands, and changes nothing.
func TestFindInQueue(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	numbered(t, s, "work", 0, 4, "")
	if err := send(t, s, "", "work", "later", wire.Properties{Headers: fieldtable.Table{"balsa-delay": int32(3_600_000)}}); err != nil {
		t.Fatal(err)
	}
	got(t, s, "work", Done)
	if d, _, _, err := s.Get(t.Context(), "/", "work", ""); d == nil {
		t.Fatal(err)
	}
	wantText(t, foundText(searched(t, s, Search{Queue: "work"})), "0:settled 1:held 2:ready 3:ready 4:ready later:delayed")
	wantText(t, foundText(searched(t, s, Search{Queue: "work", Limit: 2})), "0:settled 1:held")
	wantText(t, foundText(searched(t, s, Search{Queue: "work", Selection: Selection{MessageIDs: []string{"4", "0", "x"}}})), "0:settled 4:ready")
	wantText(t, foundText(searched(t, s, Search{Queue: "work", Selection: Selection{Condition: "n BETWEEN 2 AND 3"}})), "2:ready 3:ready")
	wantText(t, foundText(searched(t, s, Search{Queue: "work", Offset: new(int64(3))})), "3:ready")
	wantText(t, foundText(searched(t, s, Search{Queue: "work", Offset: new(int64(1<<63 - 1))})), "")
	if d := got(t, s, "work", Done); string(d.Message.Body) != "2" || d.Count != 1 {
		t.Errorf("%+v", d)
	}
	_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "work", Partition: new(int32(1))})
	refused(t, err, refusal.Invalid, "no partition 1")
}

// Records of Kafka clients are found in all partitions: compressed, with times in any order, and without those of aborted transactions.
func TestFindInTopic(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	s.lookups.time = 0 // one step for each request
	d := Declare{VHost: "/", Name: "log", Durable: true, Arguments: fieldtable.Table{"x-queue-type": "stream", "x-partitions": int32(2)}}
	if _, err := s.DeclareQueue(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	store := func(index int32, b record.Batch) {
		t.Helper()
		key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "log").ID, Partition: index}
		until(t, "a batch is stored", func() bool { return s.append(t.Context(), key, b) == appendDone })
	}
	now, _ := s.clock()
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
	p, _ := s.node.Partition(s.node.Image().Queue("/", "log").ID, 1)
	if err := errors.Join(
		p.AppendTxn(aborted.Build(), -1, p.BeginTxnVerification(7, 0), hangs).Result().Err,
		p.AppendMarker(t.Context(), partition.Marker{ProducerID: 7}, hangs).Result().Err,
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
		wantText(t, foundText(searched(t, s, o)), want)
	}
	_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "log", Trace: true})
	refused(t, err, refusal.Invalid, "is a stream")
}

// Older brokers do not know the call, so nobody is asked before all have this version.
func TestLookupsWaitForTheirLevel(t *testing.T) {
	s := oneBroker(t, meta.ShareLevel-1)
	declareQueues(t, s, "dead")
	_, err := s.Find(t.Context(), Search{VHost: "/", Queue: "dead", Limit: 1})
	refused(t, err, refusal.Invalid, "balsa.version 8")
	_, err = s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead"})
	refused(t, err, refusal.Invalid, "balsa.version 8")
}
