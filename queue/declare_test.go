package queue

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/loopback"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// oneBroker starts a cluster of one broker, at a feature level.
func oneBroker(t testing.TB, level int16) *Service {
	t.Helper()
	s := New(Options{Logger: testLogger()})
	n, err := cluster.Start(t.Context(), cluster.Options{
		NodeID: 1, DataDir: t.TempDir(), ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), BootstrapExpect: 1, Logger: testLogger(),
		Features: map[string]meta.FeatureRange{meta.FeatureBalsa: {Max: level}},
		Machine: func(t *meta.Topic, p int32) partition.StateMachine {
			if t.HasLedger() {
				return s.Machine(t, p)
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start(n)
	t.Cleanup(func() {
		s.cancel()
		n.Kill()
		s.Close()
	})
	until(t, "the broker is ready", func() bool { return n.Ready() == nil && n.Image().Features.Epoch > 0 })
	return s
}

// refused checks that an error is a refusal with a code, whose text contains some words.
func refused(t *testing.T, err error, code refusal.Kind, words string) {
	t.Helper()
	var e *refusal.Error
	if !errors.As(err, &e) || e.Kind != code || !strings.Contains(e.Text, words) {
		t.Errorf("%v; want %d with %q", err, code, words)
	}
}

func TestDeclareQueue(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	first := Declare{VHost: "/", Name: "orders", Durable: true, Arguments: fieldtable.Table{"x-message-ttl": int32(5000), "x-queue-type": "quorum", "note": "mine"}}
	declare := func(change func(*Declare)) error {
		d := first
		change(&d)
		_, err := s.DeclareQueue(ctx, d)
		return err
	}
	refused(t, declare(func(d *Declare) { d.Passive = true }), refusal.NotFound, "no queue 'orders' in vhost '/'")
	if info, err := s.DeclareQueue(ctx, first); err != nil || info.Name != "orders" {
		t.Fatal(info, err)
	}
	topic := s.node.Image().Queue("/", "orders")
	if topic == nil || topic.Name != "orders" || !topic.HasLedger() || topic.Configs["message.timestamp.type"] != "LogAppendTime" {
		t.Fatalf("%+v", topic)
	}
	if _, led := s.node.Leader(topic.ID, 0); !led {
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
	refused(t, declare(func(d *Declare) { d.Durable = false }), refusal.Invalid, "inequivalent arg 'durable' for queue 'orders' in vhost '/': received 'false' but current is 'true'")
	refused(t, declare(func(d *Declare) { d.AutoDelete = true }), refusal.Invalid, "inequivalent arg 'auto_delete'")
	refused(t, declare(func(d *Declare) { d.Exclusive = true }), refusal.Locked, "cannot obtain exclusive access to locked queue 'orders'")
	refused(t, declare(func(d *Declare) { d.Arguments = nil }), refusal.Invalid, "inequivalent arg 'x-message-ttl' for queue 'orders' in vhost '/': received none but current is the value '5000'")
	refused(t, declare(func(d *Declare) { d.Arguments = fieldtable.Table{"x-message-ttl": []any{int32(1)}} }), refusal.Invalid, "inequivalent arg 'x-message-ttl'")
	refused(t, declare(func(d *Declare) { d.Arguments = fieldtable.Table{"x-queue-type": "stream"} }), refusal.Invalid, "inequivalent arg 'x-queue-type'")

	refused(t, declare(func(d *Declare) { d.Name = "amq.mine" }), refusal.Forbidden, "reserved prefix")
	refused(t, declare(func(d *Declare) { d.Name = "\xff" }), refusal.Invalid, "UTF-8")
	refused(t, declare(func(d *Declare) { d.Name, d.Arguments = "other", fieldtable.Table{"x-max-priority": int32(256)} }), refusal.Invalid, "arg 'x-max-priority' for queue 'other' in vhost '/': 256 is not possible, the most is 255")
	refused(t, declare(func(d *Declare) { d.Name, d.Arguments = "other", fieldtable.Table{"x-message-ttl": "5000"} }), refusal.Invalid, "5000 is not possible, a whole number is expected, but the value is a string")
	refused(t, declare(func(d *Declare) {
		d.Name, d.Arguments = "other", fieldtable.Table{"x": strings.Repeat("x", meta.MaxArguments)}
	}), refusal.Invalid, "the limit is 32768")

	made, err := s.DeclareQueue(ctx, Declare{VHost: "/", Exclusive: true, Owner: "me"})
	if err != nil || !strings.HasPrefix(made.Name, "amq.gen-") {
		t.Fatal(made, err)
	}
	_, err = s.DeclareQueue(ctx, Declare{VHost: "/", Name: made.Name, Passive: true, Owner: "you"})
	refused(t, err, refusal.Locked, made.Name)
	_, err = s.DeleteQueue(ctx, "/", made.Name, "you", false, false)
	refused(t, err, refusal.Locked, made.Name)

	for range 2 { // what does not exist is deleted
		if _, err := s.DeleteQueue(ctx, "/", "orders", "", false, false); err != nil {
			t.Fatal(err)
		}
	}
	if s.node.Image().Queue("/", "orders") != nil {
		t.Error("the queue is still there")
	}
}

// Each queue has a topic of its own, whatever its name is.
func TestQueueNames(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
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
		topic := s.node.Image().Queue(n.VHost, n.Name)
		if topic == nil || topic.Queue.Key() != n || topics[topic.Name] {
			t.Fatalf("%v: %+v", n, topic)
		}
		topics[topic.Name] = true
	}
	if !topics["a.b"] || !topics["app.b.c"] || topics["__consumer_offsets"] {
		t.Error(topics)
	}
}

func TestStreams(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	if _, errs := s.node.CreateTopics(ctx, []cluster.TopicSpec{{Name: "events", Partitions: 2, ReplicationFactor: 1, Configs: map[string]string{"retention.ms": "60000"}}}, false); errs[0] != nil {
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
	refused(t, declare("events", fieldtable.Table{"x-max-age": "7D"}), refusal.Invalid, "ask for retention.ms=604800000, but topic events has 60000")
	refused(t, declare("events", fieldtable.Table{"x-partitions": 3}), refusal.Invalid, "asks for 3 partitions")
	_, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: "events", Durable: true})
	refused(t, err, refusal.Invalid, "'events' in vhost '/' is already the Kafka topic events, so it cannot be a queue")

	if err := declare("log", fieldtable.Table{"x-max-length-bytes": int64(5 << 20), "x-stream-max-segment-size-bytes": int32(1 << 20)}); err != nil {
		t.Fatal(err)
	}
	if topic := s.node.Image().Queue("/", "log"); topic == nil || topic.HasLedger() || topic.Configs["retention.bytes"] != "5242880" || topic.Configs["segment.bytes"] != "1048576" || topic.Configs["retention.ms"] != "-1" {
		t.Fatalf("%+v", topic)
	}
	refused(t, declare("log", fieldtable.Table{}), refusal.Invalid, "inequivalent arg 'x-max-length-bytes'")
	refused(t, declare("short", fieldtable.Table{"x-message-ttl": int32(1)}), refusal.Invalid, "a stream does not have it")
	_, err = s.PurgeQueue(ctx, "/", "log", "")
	refused(t, err, refusal.Unsupported, "stream 'log'")
}

// Clients are told what to do in a cluster that was upgraded and is not raised yet.
func TestNoQueuesBeforeTheirLevel(t *testing.T) {
	s := oneBroker(t, meta.QueuesLevel-1)
	_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "q", Durable: true})
	refused(t, err, refusal.Invalid, "balsa feature upgrade")
	_, errs := s.node.CreateTopics(t.Context(), []cluster.TopicSpec{{Name: "q", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{
		meta.QueueConfig: `{"durable":true}`, "message.timestamp.type": "LogAppendTime", "cleanup.policy": "delete",
	}}}, false)
	if !errors.Is(errs[0], meta.ErrUnsupported) {
		t.Error(errs[0])
	}
}

// Two clients that declare the same queue at once both succeed.
func TestDeclareAtOnce(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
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
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	s.closedLimit.Store(int64(50 * time.Millisecond))
	declareQueues(t, s, "q")
	if _, err := s.closeQueue(ctx, s.node.Image().Queue("/", "q"), false, false); err != nil {
		t.Fatal(err)
	}
	until(t, "the queue takes consumers", func() bool {
		c, err := s.Consume(ctx, Consume{VHost: "/", Queue: "q", Wake: func() {}})
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// The broker that wanted to delete a queue is killed, whether it leads the queue or not. Its successor opens the queue without a long wait.
func TestDeletionByKilledBroker(t *testing.T) {
	for name, leads := range map[string]bool{"leader": true, "another broker": false} {
		t.Run(name, func(t *testing.T) {
			brokers := testCluster(t, 3)
			for _, b := range brokers {
				b.closedLimit.Store(int64(time.Hour))
			}
			key := testQueue(t, brokers[0], "q")
			leader := leaderOf(t, brokers, key)
			at := slices.IndexFunc(brokers, func(b *testBroker) bool { return (b == leader) == leads })
			closer, other := brokers[at], brokers[(at+1)%3]
			for _, b := range brokers {
				until(t, "all know the closer's process", func() bool { return b.processOf(closer.id) != 0 })
			}
			if _, err := closer.closeQueue(t.Context(), closer.node.Image().TopicsByID[key.Topic], false, false); err != nil {
				t.Fatal(err)
			}
			closer.kill()
			until(t, "the queue takes consumers", func() bool {
				st, err := other.status(t.Context(), key)
				return err == nil && !st.closed
			})
		})
	}
}

// A basic.get is not told that a queue is empty which is being deleted, and has messages.
func TestGetWhileDeleted(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	published(t, s, "work", "", "1")
	topic := s.node.Image().Queue("/", "work")
	if _, err := s.closeQueue(t.Context(), topic, false, false); err != nil {
		t.Fatal(err)
	}
	d, _, _, err := s.Get(t.Context(), "/", "work", "")
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || refused.Kind != refusal.NotFound {
		t.Errorf("%+v, %v", d, err)
	}
	if err := s.reopen(t.Context(), topic); err != nil {
		t.Fatal(err)
	}
	got(t, s, "work", Done)
}
