package leader_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// gauges returns the values of the service's metrics.
func gauges(t *testing.T, s *Service) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(s.Collector())
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		values[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	return values
}

func TestReports(t *testing.T) { testbed.Simulate(t, testReports) }

func testReports(t *testing.T) {
	b := Cluster(t, 1)[0]
	key, before := NewQueue(t, b, "jobs"), time.Now().Truncate(time.Millisecond)
	testkit.Until(t, "the queue is led", func() bool { return len(b.Reports()) == 1 })
	if r := b.Reports()[0]; r != (Report{Topic: "jobs"}) {
		t.Errorf("an empty queue: %+v", r)
	}
	heard := &Confirms{}
	for tag := range uint64(3) {
		b.Enqueue(key, nil, &message.Message{Body: []byte("x")}, heard, tag)
	}
	testkit.Until(t, "the messages are stored", func() bool { return heard.Count() == 3 })
	c, _ := Subscribe(t, b, key, 1)
	defer c.Close()
	testkit.Until(t, "a message is held", func() bool { return b.Reports()[0].Held == 1 })
	r := b.Reports()[0]
	if r.Ready != 2 || r.Consumers != 1 || r.Oldest.Before(before) || r.Oldest.After(time.Now()) {
		t.Errorf("%+v", r)
	}
	peeked, led, err := b.Peek(key, leader.PeekLimit{Messages: 5, Bytes: 1 << 20})
	if err != nil || !led || len(peeked) != 2 || peeked[0].Offset != 1 || string(peeked[1].Message.Body) != "x" || b.Reports()[0].Ready != 2 {
		t.Errorf("peeked %+v, %v, %v", peeked, led, err)
	}
	testkit.Until(t, "nothing waits to be stored", func() bool { n, longest := b.Unconfirmed(); return n == 0 && longest == 0 })
	values := gauges(t, b.Service)
	for name, want := range map[string]float64{
		"balsa_queue_ready_messages": 2, "balsa_queue_held_messages": 1, "balsa_queue_delayed_messages": 0, "balsa_queue_dead_messages": 0,
		"balsa_queue_consumers": 1, "balsa_queue_unconfirmed_messages": 0, "balsa_queue_publish_wait_seconds": 0,
	} {
		if got, ok := values[name]; !ok || got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	if age := values["balsa_queue_oldest_message_seconds"]; age < 0 || age > time.Since(before).Seconds() {
		t.Errorf("the oldest message has waited for %v s", age)
	}
}

// A message that is meant to wait is not old: the alert about old messages would fire for each long delay.
func TestDelayedMessageIsNotTheOldest(t *testing.T) {
	testbed.Simulate(t, testDelayedMessageIsNotTheOldest)
}

func testDelayedMessageIsNotTheOldest(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "jobs", nil)
	if err := SendOne(t, s, "", "jobs", "late", wire.Properties{Headers: fieldtable.Table{"balsa-delay": Never}}); err != nil {
		t.Fatal(err)
	}
	WantEmpty(t, s, "jobs")
	l := LeadershipNamed(t, s, "jobs")
	if r := l.Report(); !r.Oldest.IsZero() {
		t.Errorf("the oldest message is from %v", r.Oldest)
	}
	first, _ := s.Clock()
	testkit.Until(t, "time has passed", func() bool { now, _ := s.Clock(); return now > first })
	PublishBodies(t, s, "jobs", "", "now")
	if r := l.Report(); r.Oldest.UnixMilli() <= first {
		t.Errorf("the oldest message is from %v", r.Oldest)
	}
}

// Messages that return count as delivered again, and only acknowledgements count as such.
func TestTraffic(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishBodies(t, s, "work", "", "a", "b", "c")
	GetOne(t, s, "work", Released)
	GetOne(t, s, "work", Acked)
	GetOne(t, s, "work", Rejected)
	key := meta.PartitionKey{Topic: s.Node.Image().Queue("/", "work").ID}
	if err := s.FlushAcks(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if r := s.LeadershipOf(key).Report(); r.Total != (Traffic{3, 3, 1, 1}) {
		t.Errorf("%+v", r)
	}
}
