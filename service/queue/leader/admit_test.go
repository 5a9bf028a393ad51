package leader_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// prioritized publishes messages whose bodies are their priorities and numbers, and returns when they are confirmed.
func prioritized(t *testing.T, s *Service, queue string, priorities ...uint8) {
	t.Helper()
	var heard Confirms
	for i, p := range priorities {
		properties := wire.Properties{Priority: p}
		m := message.Message{RoutingKey: queue, Properties: properties.Append(nil), Body: fmt.Appendf(nil, "%d.%d", p, i)}
		if routed, err := s.Route("/", &m, nil, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	testkit.Until(t, "all are confirmed", func() bool { return heard.Count() == len(priorities) })
}

func TestPriorities(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{"x-max-priority": int32(5)})
	prioritized(t, s, "jobs", 0, 3, 9, 3, 5)
	if ready, err := CountReady(t, s, "jobs"); ready != 5 || err != nil {
		t.Fatal(ready, err)
	}
	if list := GetBodies(t, s, "jobs", 5); !slices.Equal(list, []string{"9.2", "5.4", "3.1", "3.3", "0.0"}) { // 9 counts as 5
		t.Error(list)
	}

	// A message that returns takes its place among those of its priority.
	prioritized(t, s, "jobs", 1, 2, 2)
	GetOne(t, s, "jobs", Released)
	if list := GetBodies(t, s, "jobs", 3); !slices.Equal(list, []string{"2.1", "2.2", "1.0"}) {
		t.Error(list)
	}

	// A queue without priorities keeps the order.
	DeclareWithDLQ(t, s, "plain", fieldtable.Table{})
	prioritized(t, s, "plain", 1, 9)
	if list := GetBodies(t, s, "plain", 2); !slices.Equal(list, []string{"1.0", "9.1"}) {
		t.Error(list)
	}
}

// A queue that is too long drops the first message that it would deliver, as RabbitMQ does.
func TestPrioritiesWithLimits(t *testing.T) { testbed.Simulate(t, testPrioritiesWithLimits) }

func testPrioritiesWithLimits(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "short", fieldtable.Table{"x-max-priority": int32(5), "x-max-length": int32(2)})
	prioritized(t, s, "short", 1, 2, 3)
	WantDeadLetter(t, GetOne(t, s, "dead", Acked), "3.2", "short", "maxlen")
	if list := GetBodies(t, s, "short", 2); !slices.Equal(list, []string{"2.1", "1.0"}) {
		t.Error(list)
	}

	DeclareWithDLQ(t, s, "brief", fieldtable.Table{"x-max-priority": int32(5), "x-message-ttl": int32(1)})
	prioritized(t, s, "brief", 1, 2)
	for _, body := range []string{"2.1", "1.0"} {
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), body, "brief", "expired")
	}
}

// consuming adds a consumer with arguments, which takes one message at a time.
func consuming(t *testing.T, s *Service, queue string, arguments fieldtable.Table) (Consumer, <-chan struct{}) {
	t.Helper()
	return SubscribeAs(t.Context(), t, s, Consume{Queue: queue, Prefetch: 1, Arguments: arguments})
}

func TestConsumerPriorities(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{})
	low, lowWake := consuming(t, s, "jobs", nil)
	high, highWake := consuming(t, s, "jobs", fieldtable.Table{"x-priority": int32(10)})
	PublishBodies(t, s, "jobs", "", "first", "second")
	if d := TakeOne(t, high, highWake); string(d.Message.Body) != "first" {
		t.Errorf("%s", d.Message.Body)
	}
	if d := TakeOne(t, low, lowWake); string(d.Message.Body) != "second" { // the other one has its prefetch
		t.Errorf("%s", d.Message.Body)
	}
	_, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Arguments: fieldtable.Table{"x-priority": "high"}, Wake: func() {}})
	WantRefusal(t, err, refusal.Invalid, "x-priority")
}

func TestSingleActiveConsumer(t *testing.T) { testbed.Simulate(t, testSingleActiveConsumer) }

func testSingleActiveConsumer(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "jobs", fieldtable.Table{"x-single-active-consumer": true})
	first, firstWake := consuming(t, s, "jobs", nil)
	second, secondWake := consuming(t, s, "jobs", nil)
	PublishBodies(t, s, "jobs", "", "1", "2", "3", "4")
	d := TakeOne(t, first, firstWake)
	preferred, preferredWake := consuming(t, s, "jobs", fieldtable.Table{"x-priority": int32(1)})
	first.Settle(Acked, d.Number) // it holds nothing, so the preferred one takes over
	d = TakeOne(t, preferred, preferredWake)
	if string(d.Message.Body) != "2" {
		t.Errorf("%s", d.Message.Body)
	}
	preferred.Close()
	if d = TakeOne(t, first, firstWake); string(d.Message.Body) != "2" || d.Count != 2 {
		t.Errorf("%s, delivery %d", d.Message.Body, d.Count)
	}
	first.Close()
	if d = TakeOne(t, second, secondWake); string(d.Message.Body) != "2" {
		t.Errorf("%s", d.Message.Body)
	}
	_, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Exclusive: true, Wake: func() {}})
	WantRefusal(t, err, refusal.Forbidden, "single active consumer")
}

// One batch has more messages with different priorities than a command of the ledger takes.
func TestLargeBatchIsScreenedInParts(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", fieldtable.Table{"x-max-priority": int32(1)})
	l := LeadershipNamed(t, s, "jobs")
	var b record.Builder
	const count = ledger.MaxRanges + 1
	for i := range count {
		b.Add(0, nil, nil, record.Header{Key: []byte("priority"), Value: []byte{'0' + byte(i%2)}})
	}
	if err := s.Store(t.Context(), l.Key(), b.Build()); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "all are admitted", func() (all bool) {
		l.View(func(state *ledger.Ledger) { all = leader.Admitted(state) == count })
		return all
	})
}
