package topology_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

func TestDeclareQueue(t *testing.T) { testbed.Simulate(t, testDeclareQueue) }

func testDeclareQueue(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	first := Declare{VHost: "/", Name: "orders", Durable: true, Arguments: fieldtable.Table{"x-message-ttl": int32(5000), "x-queue-type": "quorum", "note": "mine"}}
	declare := func(change func(*Declare)) error {
		d := first
		change(&d)
		_, err := s.DeclareQueue(ctx, d)
		return err
	}
	WantRefusal(t, declare(func(d *Declare) { d.Passive = true }), refusal.NotFound, "no queue 'orders' in vhost '/'")
	if info, err := s.DeclareQueue(ctx, first); err != nil || info.Name != "orders" {
		t.Fatal(info, err)
	}
	topic := s.Node.Image().Queue("/", "orders")
	if topic == nil || topic.Name != "orders" || !topic.HasLedger() || topic.Configs["message.timestamp.type"] != "LogAppendTime" {
		t.Fatalf("%+v", topic)
	}
	if _, led := s.Node.Leader(topic.ID, 0); !led {
		t.Error("DeclareQueue returned before the queue was led")
	}
	for name, same := range map[string]func(*Declare){
		"the same again":             func(*Declare) {},
		"passive, all else differs":  func(d *Declare) { *d = Declare{VHost: "/", Name: "orders", Passive: true} },
		"another width of an number": func(d *Declare) { d.Arguments = fieldtable.Table{"x-message-ttl": int64(5000)} },
	} {
		if err := declare(same); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	WantRefusal(t, declare(func(d *Declare) { d.Durable = false }), refusal.Invalid, "inequivalent arg 'durable' for queue 'orders' in vhost '/': received 'false' but current is 'true'")
	WantRefusal(t, declare(func(d *Declare) { d.AutoDelete = true }), refusal.Invalid, "inequivalent arg 'auto_delete'")
	WantRefusal(t, declare(func(d *Declare) { d.Exclusive = true }), refusal.Locked, "cannot obtain exclusive access to locked queue 'orders'")
	WantRefusal(t, declare(func(d *Declare) { d.Arguments = nil }), refusal.Invalid, "inequivalent arg 'x-message-ttl' for queue 'orders' in vhost '/': received none but current is the value '5000'")
	WantRefusal(t, declare(func(d *Declare) { d.Arguments = fieldtable.Table{"x-message-ttl": []any{int32(1)}} }), refusal.Invalid, "inequivalent arg 'x-message-ttl'")
	WantRefusal(t, declare(func(d *Declare) { d.Arguments = fieldtable.Table{"x-queue-type": "stream"} }), refusal.Invalid, "inequivalent arg 'x-queue-type'")

	WantRefusal(t, declare(func(d *Declare) { d.Name = "amq.mine" }), refusal.Forbidden, "reserved prefix")
	WantRefusal(t, declare(func(d *Declare) { d.Name = "\xff" }), refusal.Invalid, "UTF-8")
	WantRefusal(t, declare(func(d *Declare) { d.Name, d.Arguments = "other", fieldtable.Table{"x-max-priority": int32(256)} }), refusal.Invalid, "arg 'x-max-priority' for queue 'other' in vhost '/': 256 is not possible, the most is 255")
	WantRefusal(t, declare(func(d *Declare) { d.Name, d.Arguments = "other", fieldtable.Table{"x-message-ttl": "5000"} }), refusal.Invalid, "5000 is not possible, a whole number is expected, but the value is a string")
	WantRefusal(t, declare(func(d *Declare) {
		d.Name, d.Arguments = "other", fieldtable.Table{"x": strings.Repeat("x", meta.MaxArguments)}
	}), refusal.Invalid, "the limit is 32768")

	made, err := s.DeclareQueue(ctx, Declare{VHost: "/", Exclusive: true, Owner: "me"})
	if err != nil || !strings.HasPrefix(made.Name, "amq.gen-") {
		t.Fatal(made, err)
	}
	_, err = s.DeclareQueue(ctx, Declare{VHost: "/", Name: made.Name, Passive: true, Owner: "you"})
	WantRefusal(t, err, refusal.Locked, made.Name)
	_, err = s.DeleteQueue(ctx, "/", made.Name, "you", false, false)
	WantRefusal(t, err, refusal.Locked, made.Name)

	for range 2 { // what does not exist is deleted
		if _, err := s.DeleteQueue(ctx, "/", "orders", "", false, false); err != nil {
			t.Fatal(err)
		}
	}
	if s.Node.Image().Queue("/", "orders") != nil {
		t.Error("the queue is still there")
	}
}

// Each queue has a topic of its own, whatever its name is.
func TestQueueNames(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	topics := map[string]bool{}
	names := []meta.QueueName{
		{VHost: "/", Name: "a.b"},
		{VHost: "/", Name: "a_b"},
		{VHost: "/", Name: "ein Name mit Umläuten"},
		{VHost: "/", Name: strings.Repeat("x", 255)},
		{VHost: "/", Name: "__consumer_offsets"},
		{VHost: "app", Name: "b.c"},
		{VHost: "app.b", Name: "c"},
		{VHost: "a/b", Name: "c"},
	}
	for _, n := range names {
		if err := s.CreateVHost(ctx, n.VHost); err != nil {
			t.Fatal(err)
		}
		if _, err := s.DeclareQueue(ctx, Declare{VHost: n.VHost, Name: n.Name, Durable: true}); err != nil {
			t.Fatal(n, err)
		}
	}
	for _, n := range names {
		topic := s.Node.Image().Queue(n.VHost, n.Name)
		if topic == nil || topic.Queue.Key() != n || topics[topic.Name] {
			t.Fatalf("%v: %+v", n, topic)
		}
		topics[topic.Name] = true
	}
	if !topics["a.b"] || !topics["app.b.c"] || topics["__consumer_offsets"] {
		t.Error(topics)
	}
}

func TestStreams(t *testing.T) { testbed.Simulate(t, testStreams) }

func testStreams(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	if _, errs := s.Node.Admin.CreateTopics(ctx,
		[]admin.TopicSpec{{
			Name:       "events",
			Partitions: 2, ReplicationFactor: 1, Configs: map[string]string{"retention.ms": "60000"},
		}}, false); errs[0] != nil {
		t.Fatal(errs)
	}
	declare := func(name string, args fieldtable.Table) error {
		args["x-queue-type"] = "stream"
		_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: name, Durable: true, Arguments: args})
		return err
	}
	for _, args := range []fieldtable.Table{{}, {"x-max-age": "1m"}, {"x-partitions": int32(2)}} {
		if err := declare("events", args); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
	WantRefusal(t, declare("events", fieldtable.Table{"x-max-age": "7D"}), refusal.Invalid, "ask for retention.ms=604800000, but topic events has 60000")
	WantRefusal(t, declare("events", fieldtable.Table{"x-partitions": 3}), refusal.Invalid, "asks for 3 partitions")
	_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "events", Durable: true})
	WantRefusal(t, err, refusal.Invalid, "'events' in vhost '/' is already the Kafka topic events, so it cannot be a queue")

	if err := declare("log", fieldtable.Table{"x-max-length-bytes": int64(5 << 20), "x-stream-max-segment-size-bytes": int32(1 << 20)}); err != nil {
		t.Fatal(err)
	}
	if topic := s.Node.Image().Queue("/", "log"); topic == nil || topic.HasLedger() || topic.Configs["retention.bytes"] != "5242880" || topic.Configs["segment.bytes"] != "1048576" || topic.Configs["retention.ms"] != "-1" {
		t.Fatalf("%+v", topic)
	}
	WantRefusal(t, declare("log", fieldtable.Table{}), refusal.Invalid, "inequivalent arg 'x-max-length-bytes'")
	WantRefusal(t, declare("short", fieldtable.Table{"x-message-ttl": int32(1)}), refusal.Invalid, "a stream does not have it")
	_, err = s.PurgeQueue(ctx, "/", "log", "")
	WantRefusal(t, err, refusal.Unsupported, "stream 'log'")
}

// Two clients that declare the same queue at once both succeed.
func TestDeclareAtOnce(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	errs := make(chan error, 20)
	for range cap(errs) {
		go func() {
			_, err := s.DeclareQueue(context.WithoutCancel(t.Context()), Declare{VHost: "/", Name: "same", Durable: true})
			errs <- err
		}()
	}
	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}

// A broker closes a queue to delete it, and fails. The queue opens again.
func TestRuleQ11AbandonedDeletion(t *testing.T) {
	testbed.Simulate(t, testRuleQ11AbandonedDeletion)
}

func testRuleQ11AbandonedDeletion(t *testing.T) {
	s, ctx := OneBroker(t, meta.BalsaLevel, Options{ReopenAfter: 50 * time.Millisecond}), t.Context()
	DeclareQueues(t, s, "q")
	if _, err := topology.CloseQueue(s.Topology, ctx, s.Node.Image().Queue("/", "q"), false, false); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the queue takes consumers", func() bool {
		c, err := s.Consume(ctx, Consume{VHost: "/", Queue: "q", Wake: func() {}})
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// A basic.get is not told that a queue is empty which is being deleted, and has messages.
func TestGetWhileDeleted(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{})
	PublishBodies(t, s, "work", "", "1")
	topic := s.Node.Image().Queue("/", "work")
	if _, err := topology.CloseQueue(s.Topology, t.Context(), topic, false, false); err != nil {
		t.Fatal(err)
	}
	d, _, _, err := s.Get(t.Context(), "/", "work", "")
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || refused.Kind != refusal.NotFound {
		t.Errorf("%+v, %v", d, err)
	}
	if err := topology.Reopen(s.Topology, t.Context(), topic); err != nil {
		t.Fatal(err)
	}
	GetOne(t, s, "work", Acked)
}

// An exclusive queue goes with its connection, and what is not durable with its broker: when that one restarts, or when it is gone for good.
func TestQueuesGoWithTheirOwners(t *testing.T) { testbed.Simulate(t, testQueuesGoWithTheirOwners) }

func testQueuesGoWithTheirOwners(t *testing.T) {
	brokers := Cluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	declare := func(b *Broker, name string, d Declare) {
		t.Helper()
		d.VHost, d.Name = "/", name
		if _, err := b.DeclareQueue(ctx, d); err != nil {
			t.Fatal(err)
		}
	}
	topicAt := func(b *Broker, name string) *meta.Topic { return b.Node.Image().Queue("/", name) }
	declare(brokers[0], "durable", Declare{Durable: true})
	declare(brokers[0], "transient", Declare{})
	declare(brokers[0], "mine", Declare{Exclusive: true, Owner: "me"})
	declare(brokers[0], "yours", Declare{Exclusive: true, Owner: "you", Durable: true})
	for _, name := range []string{"transient", "mine", "yours"} {
		if r := topicAt(brokers[0], name).Partitions[0].Replicas; len(r) != 1 || r[0].Node != 1 {
			t.Errorf("queue %s has the replicas %v", name, r)
		}
	}
	brokers[0].ConnectionClosed("me")
	if topicAt(brokers[0], "mine") != nil {
		t.Fatal("the exclusive queue outlives its connection")
	}
	declare(brokers[0], "mine", Declare{Exclusive: true, Owner: "me again"})

	// The broker restarts before anybody gives it up. A client may declare the queue again at once.
	brokers[0].Kill()
	brokers[0].Boot(t, 3)
	testkit.Until(t, "the broker is back", func() bool { return brokers[0].Node.Ready() == nil })
	declare(brokers[0], "mine", Declare{Exclusive: true, Owner: "me once more"})
	testkit.Until(t, "the queues of its former process are gone", func() bool {
		return topicAt(brokers[0], "transient") == nil && topicAt(brokers[0], "yours") == nil
	})
	if topicAt(brokers[0], "mine") == nil || topicAt(brokers[0], "durable") == nil {
		t.Fatal("a queue of the new process or a durable one was deleted")
	}

	// It does not come back.
	brokers[0].Kill()
	testkit.Until(t, "the others delete its queue", func() bool { return topicAt(brokers[1], "mine") == nil })
	if topicAt(brokers[1], "durable") == nil {
		t.Fatal("a durable queue was deleted")
	}
	declare(brokers[1], "mine", Declare{Exclusive: true, Owner: "somebody else"})
}

// An auto-delete queue that was just left is gone: whoever declares it gets a new one, and can consume from it. Each round takes the leader less
// time than it needs to read the queue's settings.
func TestAutoDeleteAndDeclareAgain(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1)[0]
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	for round := range 30 {
		if _, err := b.DeclareQueue(ctx, Declare{VHost: "/", Name: "q", AutoDelete: true}); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		c, err := b.Consume(ctx, Consume{VHost: "/", Queue: "q", Exclusive: true, Wake: func() {}})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		c.Close()
		if err := c.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNamesWithLineBreaks(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "orders\r"})
	WantRefusal(t, err, refusal.Invalid, "line break")
	WantRefusal(t, s.DeclareExchange(ctx, Exchange{VHost: "/", Name: "orders\n", Type: "topic"}), refusal.Invalid, "line break")
	old := &meta.Queue{VHost: "/", Name: "old\n", Durable: true} // as an older version created it
	Succeeds(t, topology.Create(s.Topology, ctx, old, Declare{}))
	for name, want := range map[string]string{"or\r\nders\n": "orders", "old\n": "old\n"} {
		if got := s.CleanName("/", name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}

func TestRedeclarationMayOmitTheRetries(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "tasks", fieldtable.Table{"x-retries": int32(2), "x-delayed-retry-min": int32(1000)})
		DeclareDurable(t, s, "tasks", nil)
		if kept := s.Node.Image().Queue("/", "tasks").Queue.Arguments; len(kept) != 2 {
			t.Errorf("the queue has the arguments %v, want both of the first declaration", kept)
		}

		for _, name := range []string{"x-retries", "x-delayed-retry-min"} {
			other := Declare{VHost: "/", Name: "tasks", Durable: true, Arguments: fieldtable.Table{name: int32(3)}}
			_, err := s.DeclareQueue(t.Context(), other)
			WantRefusal(t, err, refusal.Invalid, "inequivalent arg")
		}
	})
}
