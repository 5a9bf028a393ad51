package queue

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// prioritized publishes messages whose bodies are their priorities and numbers, and returns when they are confirmed.
func prioritized(t *testing.T, s *Service, queue string, priorities ...uint8) {
	t.Helper()
	var heard confirms
	for i, p := range priorities {
		properties := wire.Properties{Priority: p}
		m := message.Message{RoutingKey: queue, Properties: properties.Append(nil), Body: fmt.Appendf(nil, "%d.%d", p, i)}
		if routed, err := s.Publish("/", &m, &heard, uint64(i)); !routed || err != nil {
			t.Fatal(routed, err)
		}
	}
	until(t, "all are confirmed", func() bool { return heard.count() == len(priorities) })
}

// bodies takes n messages of a queue.
func bodies(t *testing.T, s *Service, queue string, n int) (list []string) {
	t.Helper()
	for range n {
		list = append(list, string(got(t, s, queue, Done).Message.Body))
	}
	return list
}

func TestPriorities(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{"x-max-priority": int32(5)})
	prioritized(t, s, "jobs", 0, 3, 9, 3, 5)
	if ready, _, err := s.counts(t.Context(), s.node.Image().Queue("/", "jobs")); ready != 5 || err != nil {
		t.Fatal(ready, err)
	}
	if list := bodies(t, s, "jobs", 5); !slices.Equal(list, []string{"9.2", "5.4", "3.1", "3.3", "0.0"}) { // 9 counts as 5
		t.Error(list)
	}

	// A message that returns takes its place among those of its priority.
	prioritized(t, s, "jobs", 1, 2, 2)
	got(t, s, "jobs", Returned)
	if list := bodies(t, s, "jobs", 3); !slices.Equal(list, []string{"2.1", "2.2", "1.0"}) {
		t.Error(list)
	}

	// A queue without priorities keeps the order.
	declared(t, s, "plain", fieldtable.Table{})
	prioritized(t, s, "plain", 1, 9)
	if list := bodies(t, s, "plain", 2); !slices.Equal(list, []string{"1.0", "9.1"}) {
		t.Error(list)
	}
}

// A queue that is too long drops the first message that it would deliver, as RabbitMQ does.
func TestPrioritiesWithLimits(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "short", fieldtable.Table{"x-max-priority": int32(5), "x-max-length": int32(2)})
	prioritized(t, s, "short", 1, 2, 3)
	died(t, got(t, s, "dead", Done), "3.2", "short", "maxlen")
	if list := bodies(t, s, "short", 2); !slices.Equal(list, []string{"2.1", "1.0"}) {
		t.Error(list)
	}

	declared(t, s, "brief", fieldtable.Table{"x-max-priority": int32(5), "x-message-ttl": int32(1)})
	prioritized(t, s, "brief", 1, 2)
	for _, body := range []string{"2.1", "1.0"} {
		died(t, got(t, s, "dead", Done), body, "brief", "expired")
	}
}

// Below their level, ledgers of older brokers would not understand what is new.
func TestNoPrioritiesBeforeTheirLevel(t *testing.T) {
	s, ctx := oneBroker(t, meta.PrioritiesLevel-1), t.Context()
	for _, arguments := range []fieldtable.Table{{"x-max-priority": int32(5)}, {"x-single-active-consumer": true}} {
		_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "jobs", Durable: true, Arguments: arguments})
		refused(t, err, refusal.Invalid, "`balsa feature upgrade`")
	}
	declared(t, s, "jobs", fieldtable.Table{})
	_, err := s.Consume(ctx, Consume{VHost: "/", Queue: "jobs", Arguments: fieldtable.Table{"x-priority": int32(1)}, Wake: func() {}})
	refused(t, err, refusal.Invalid, "`balsa feature upgrade`")
	c, err := s.Consume(ctx, Consume{VHost: "/", Queue: "jobs", Arguments: fieldtable.Table{"x-priority": int32(0)}, Wake: func() {}})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}

// consuming adds a consumer with arguments, which takes one message at a time.
func consuming(t *testing.T, s *Service, queue string, arguments fieldtable.Table) (*member, <-chan struct{}) {
	t.Helper()
	return consumingAs(t.Context(), t, s, Consume{Queue: queue, Arguments: arguments})
}

// consumingAs adds a consumer with a prefetch of 1.
func consumingAs(ctx context.Context, t *testing.T, s *Service, o Consume) (*member, <-chan struct{}) {
	t.Helper()
	wake := make(chan struct{}, 1)
	o.VHost, o.Prefetch = "/", 1
	o.Wake = func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
	c, err := s.Consume(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	return c.(*member), wake
}

func TestConsumerPriorities(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{})
	low, lowWake := consuming(t, s, "jobs", nil)
	high, highWake := consuming(t, s, "jobs", fieldtable.Table{"x-priority": int32(10)})
	published(t, s, "jobs", "", "first", "second")
	if d := takeOne(t, high, highWake); string(d.Message.Body) != "first" {
		t.Errorf("%s", d.Message.Body)
	}
	if d := takeOne(t, low, lowWake); string(d.Message.Body) != "second" { // the other one has its prefetch
		t.Errorf("%s", d.Message.Body)
	}
	_, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Arguments: fieldtable.Table{"x-priority": "high"}, Wake: func() {}})
	refused(t, err, refusal.Invalid, "x-priority")
}

func TestSingleActiveConsumer(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "jobs", fieldtable.Table{"x-single-active-consumer": true})
	first, firstWake := consuming(t, s, "jobs", nil)
	second, secondWake := consuming(t, s, "jobs", nil)
	published(t, s, "jobs", "", "1", "2", "3", "4")
	d := takeOne(t, first, firstWake)
	preferred, preferredWake := consuming(t, s, "jobs", fieldtable.Table{"x-priority": int32(1)})
	first.Settle(Done, d.Number) // it holds nothing, so the preferred one takes over
	d = takeOne(t, preferred, preferredWake)
	if string(d.Message.Body) != "2" {
		t.Errorf("%s", d.Message.Body)
	}
	preferred.Close()
	if d = takeOne(t, first, firstWake); string(d.Message.Body) != "2" || d.Count != 2 {
		t.Errorf("%s, delivery %d", d.Message.Body, d.Count)
	}
	first.Close()
	if d = takeOne(t, second, secondWake); string(d.Message.Body) != "2" {
		t.Errorf("%s", d.Message.Body)
	}
	_, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "jobs", Exclusive: true, Wake: func() {}})
	refused(t, err, refusal.Forbidden, "single active consumer")
}

// One batch has more messages with different priorities than a command of the ledger takes.
func TestLargeBatchIsScreenedInParts(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", fieldtable.Table{"x-max-priority": int32(1)})
	l := leadNamed(t, s, "jobs")
	var b record.Builder
	const count = ledger.MaxRanges + 1
	for i := range count {
		b.Add(0, nil, nil, record.Header{Key: []byte("priority"), Value: []byte{'0' + byte(i%2)}})
	}
	if outcome := s.append(t.Context(), l.key, b.Build()); outcome != appendDone {
		t.Fatal(outcome)
	}
	until(t, "all are admitted", func() (all bool) {
		l.view(func(book *ledger.Ledger) { all = admitted(book) == count })
		return all
	})
}

// An older leader would ignore the priorities, so the order would depend on which broker leads.
func TestScreenedQuorumQueueHasNoPrioritiesBeforeTheirLevel(t *testing.T) {
	s := oneBroker(t, meta.TrustLevel-1)
	declared(t, s, "jobs", fieldtable.Table{"x-queue-type": "quorum", "x-delayed": true})
	prioritized(t, s, "jobs", 1, 9)
	if list := bodies(t, s, "jobs", 2); !slices.Equal(list, []string{"1.0", "9.1"}) {
		t.Error(list)
	}
}
