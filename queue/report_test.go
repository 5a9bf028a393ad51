package queue

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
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

func TestReports(t *testing.T) {
	b := testCluster(t, 1)[0]
	key, before := testQueue(t, b, "jobs"), time.Now().Truncate(time.Millisecond)
	until(t, "the queue is led", func() bool { return len(b.Reports()) == 1 })
	if r := b.Reports()[0]; r != (Report{Topic: "jobs"}) {
		t.Errorf("an empty queue: %+v", r)
	}
	heard := &confirms{}
	for tag := range uint64(3) {
		b.pipeTo(key, nil, &message.Message{Body: []byte("x")}, heard, tag)
	}
	until(t, "the messages are stored", func() bool { return heard.count() == 3 })
	c, _ := consume(t, b, key, 1)
	defer c.Close()
	until(t, "a message is held", func() bool { return b.Reports()[0].Held == 1 })
	r := b.Reports()[0]
	if r.Ready != 2 || r.Consumers != 1 || r.Oldest.Before(before) || r.Oldest.After(time.Now()) {
		t.Errorf("%+v", r)
	}
	peeked, led, err := b.Peek(key, 5)
	if err != nil || !led || len(peeked) != 2 || peeked[0].Offset != 1 || string(peeked[1].Message.Body) != "x" || b.Reports()[0].Ready != 2 {
		t.Errorf("peeked %+v, %v, %v", peeked, led, err)
	}
	until(t, "nothing waits to be stored", func() bool { n, longest := b.waiting(); return n == 0 && longest == 0 })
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

// Each message that waits to be stored counts once, in whichever batch it is.
func TestWaiting(t *testing.T) {
	s := New(Options{})
	s.pipes[meta.PartitionKey{}] = &pipe{running: true, sending: 1, full: []outgoing{{count: 10}, {count: 20}}, next: outgoing{count: 300}}
	if n, _ := s.waiting(); n != 331 {
		t.Errorf("%d messages wait, want 331", n)
	}
}

// A message that is meant to wait is not old: the alert about old messages would fire for each long delay.
func TestDelayedMessageIsNotTheOldest(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "jobs", nil)
	if err := send(t, s, "", "jobs", "late", wire.Properties{Headers: fieldtable.Table{"balsa-delay": never}}); err != nil {
		t.Fatal(err)
	}
	lacks(t, s, "jobs")
	l := leadNamed(t, s, "jobs")
	if r := l.report(); !r.Oldest.IsZero() {
		t.Errorf("the oldest message is from %v", r.Oldest)
	}
	first, _ := s.clock()
	until(t, "time has passed", func() bool { now, _ := s.clock(); return now > first })
	published(t, s, "jobs", "", "now")
	if r := l.report(); r.Oldest.UnixMilli() <= first {
		t.Errorf("the oldest message is from %v", r.Oldest)
	}
}
