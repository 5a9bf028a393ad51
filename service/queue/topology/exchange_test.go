package topology_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

func TestDeclareExchange(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	first := Exchange{VHost: "/", Name: "x", Type: "topic", Durable: true, Arguments: fieldtable.Table{"alternate-exchange": "lost", "note": int32(1)}}
	declare := func(change func(*Exchange)) error {
		x := first
		change(&x)
		return s.DeclareExchange(ctx, x)
	}
	WantRefusal(t, declare(func(x *Exchange) { x.Passive = true }), refusal.NotFound, "no exchange 'x' in vhost '/'")
	for range 2 {
		if err := s.DeclareExchange(ctx, first); err != nil {
			t.Fatal(err)
		}
	}
	for what, same := range map[string]func(*Exchange){
		"passive, all else differs": func(x *Exchange) { *x = Exchange{VHost: "/", Name: "x", Passive: true} },
		"other notes":               func(x *Exchange) { x.Arguments = fieldtable.Table{"alternate-exchange": "lost"} },
		"a predeclared one":         func(x *Exchange) { *x = Exchange{VHost: "/", Name: "amq.topic", Type: "topic", Durable: true} },
		"the default one, passive":  func(x *Exchange) { *x = Exchange{VHost: "/", Passive: true} },
	} {
		if err := declare(same); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	WantRefusal(t, declare(func(x *Exchange) { x.Type = "direct" }), refusal.Invalid, "inequivalent arg 'type' for exchange 'x' in vhost '/': received 'direct' but current is 'topic'")
	WantRefusal(t, declare(func(x *Exchange) { x.Durable = false }), refusal.Invalid, "inequivalent arg 'durable'")
	WantRefusal(t, declare(func(x *Exchange) { x.AutoDelete = true }), refusal.Invalid, "inequivalent arg 'auto_delete'")
	WantRefusal(t, declare(func(x *Exchange) { x.Internal = true }), refusal.Invalid, "inequivalent arg 'internal'")
	WantRefusal(t, declare(func(x *Exchange) { x.Arguments = nil }), refusal.Invalid, "inequivalent arg 'alternate-exchange'")
	WantRefusal(t, declare(func(x *Exchange) { x.Name = "" }), refusal.Forbidden, "default exchange")
	WantRefusal(t, declare(func(x *Exchange) { x.Name = "amq.new" }), refusal.Forbidden, "reserved prefix")
	WantRefusal(t, declare(func(x *Exchange) { x.Name, x.Type = "y", "x-random" }), refusal.Invalid, "unknown exchange type 'x-random'")
	WantRefusal(t, declare(func(x *Exchange) { x.Name, x.Arguments = "y", fieldtable.Table{"alternate-exchange": int32(1)} }), refusal.Invalid, "alternate-exchange")
	WantRefusal(t, declare(func(x *Exchange) { x.Name, x.VHost = "y", "none" }), refusal.NotFound, "no vhost 'none'")

	WantRefusal(t, s.DeleteExchange(ctx, "/", "", false), refusal.Forbidden, "default exchange")
	WantRefusal(t, s.DeleteExchange(ctx, "/", "amq.topic", false), refusal.Forbidden, "reserved prefix")
	DeclareQueues(t, s, "q")
	if err := s.Bind(ctx, Binding{VHost: "/", Source: "x", Target: "q", Key: "#"}, ""); err != nil {
		t.Fatal(err)
	}
	WantRefusal(t, s.DeleteExchange(ctx, "/", "x", true), refusal.Invalid, "exchange 'x' in vhost '/' in use")
	for range 2 {
		if err := s.DeleteExchange(ctx, "/", "x", false); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.Exchanges("/")) != 7 || len(s.Bindings("/")) != 0 {
		t.Errorf("%+v, %+v", s.Exchanges("/"), s.Bindings("/"))
	}
}

func TestBind(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareQueues(t, s, "q")
	mine, err := s.DeclareQueue(ctx, Declare{VHost: "/", Exclusive: true, Owner: "me"})
	if err != nil {
		t.Fatal(err)
	}
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "none", Target: "q"}, ""), refusal.NotFound, "no exchange 'none' in vhost '/'")
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "amq.topic", Target: "none"}, ""), refusal.NotFound, "no queue 'none' in vhost '/'")
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "amq.topic", Target: "none", ToExchange: true}, ""), refusal.NotFound, "no exchange 'none' in vhost '/'")
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Target: "q"}, ""), refusal.Forbidden, "default exchange")
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "amq.topic", Target: mine.Name}, "you"), refusal.Locked, mine.Name)
	WantRefusal(t, s.Bind(ctx, Binding{VHost: "/", Source: "amq.headers", Target: "q", Arguments: fieldtable.Table{"x-match": "most"}}, ""), refusal.Invalid, "x-match")
	bindings := []Binding{
		{VHost: "/", Source: "amq.direct", Target: "amq.topic", ToExchange: true, Key: "k"},
		{VHost: "/", Source: "amq.headers", Target: "q", Arguments: fieldtable.Table{"x-match": "any", "a": int64(1)}},
		{VHost: "/", Source: "amq.topic", Target: "q", Key: "a.*"},
	}
	for range 2 {
		for _, b := range bindings {
			if err := s.Bind(ctx, b, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := s.Bindings("/"); fmt.Sprint(got) != fmt.Sprint(bindings) {
		t.Errorf("%+v", got)
	}
	for range 2 {
		for _, b := range bindings {
			if err := s.Unbind(ctx, b, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, b := range []Binding{{VHost: "/", Source: "none", Target: "q"}, {VHost: "/", Source: "amq.topic", Target: "none"}} {
		if err := s.Unbind(ctx, b, ""); err != nil {
			t.Errorf("%+v: %v", b, err)
		}
	}
	if got := s.Bindings("/"); len(got) != 0 {
		t.Errorf("%+v", got)
	}
}

func TestSetPolicy(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareQueues(t, s, "q")
	p := Policy{VHost: "/", Name: "short", Pattern: "^q", Priority: 1, Definition: map[string]any{"max-length": 5}}
	if err := s.SetPolicy(ctx, p); err != nil {
		t.Fatal(err)
	}
	if q, ok := s.Queue("/", "q"); !ok || q.Policy != "short" || q.Type != "classic" {
		t.Errorf("%+v", q)
	}
	if l := options.ForQueue(s.Node.Image(), s.Node.Image().Queue("/", "q").ID); l.Ledger[ledger.MaxLength] != 5 {
		t.Errorf("the length of the queue is limited to %d", l.Ledger[ledger.MaxLength])
	}
	if got := s.Policies("/"); len(got) != 1 || got[0].ApplyTo != "all" || got[0].Definition["max-length"] != int64(5) {
		t.Errorf("%+v", got)
	}
	p.Definition = map[string]any{"key-of-a-plugin": "east"}
	WantRefusal(t, s.SetPolicy(ctx, p), refusal.Invalid, "key-of-a-plugin")
	if err := s.DeletePolicy(ctx, "/", "short"); err != nil {
		t.Fatal(err)
	}
	WantRefusal(t, s.DeletePolicy(ctx, "/", "short"), refusal.NotFound, "no policy 'short'")
}

// A message reaches each queue that its exchange chooses once, and is confirmed when all have it.
func TestPublishThroughExchanges(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	DeclareQueues(t, s, "a", "b", "c")
	for _, b := range []Binding{{Source: "amq.topic", Target: "a", Key: "k.*"}, {Source: "amq.topic", Target: "a", Key: "#"}, {Source: "amq.topic", Target: "b", Key: "k.#"}} {
		b.VHost = "/"
		if err := s.Bind(ctx, b, ""); err != nil {
			t.Fatal(err)
		}
	}
	var heard Confirms
	for tag := range uint64(100) {
		m := &message.Message{Exchange: "amq.topic", RoutingKey: "k.x", Body: []byte("m")}
		if routed, err := s.Route("/", m, nil, &heard, tag); err != nil || !routed {
			t.Fatal(routed, err)
		}
	}
	testkit.Until(t, "confirmed", func() bool { return heard.Count() == 100 })
	for queue, want := range map[string]int64{"a": 100, "b": 100, "c": 0} {
		testkit.Until(t, "queue "+queue+" has them", func() bool {
			info, err := s.DeclareQueue(ctx, Declare{VHost: "/", Name: queue, Passive: true})
			if err != nil {
				t.Fatal(err)
			}
			return info.Messages == want
		})
	}
	_, err := s.Route("/", &message.Message{Exchange: "none"}, nil, &heard, 1000)
	WantRefusal(t, err, refusal.NotFound, "no exchange 'none' in vhost '/'")
	m := &message.Message{Exchange: "amq.direct", RoutingKey: "k"}
	if routed, err := s.Route("/", m, nil, &heard, 1000); err != nil || routed {
		t.Error(routed, err)
	}
}

// bind-ok waits for all living brokers: a message that is published at another one right after it finds the queue.
func TestRuleQ9BindIsKnownEverywhere(t *testing.T) {
	testbed.Simulate(t, testRuleQ9BindIsKnownEverywhere)
}

func testRuleQ9BindIsKnownEverywhere(t *testing.T) {
	brokers := Cluster(t, 3)
	DeclareQueues(t, brokers[0].Service, "q")
	ctx, cancel := context.WithTimeout(t.Context(), Hangs)
	defer cancel()
	for i := range 20 {
		key := fmt.Sprint("key ", i)
		if err := brokers[i%3].Bind(ctx, Binding{VHost: "/", Source: "amq.direct", Target: "q", Key: key}, ""); err != nil {
			t.Fatal(err)
		}
		for _, b := range brokers {
			if err := b.AwaitLease(ctx); err != nil {
				t.Fatal(err)
			}
			if !slices.ContainsFunc(b.Bindings("/"), func(b Binding) bool { return b.Key == key }) {
				t.Fatalf("broker %d does not know the binding after bind-ok", b.ID)
			}
		}
	}
}

// Older versions had no limit for the cost of a filter, and programs repeat their declarations at each start.
func TestStoredExpensiveFilterCanBeDeclaredAgain(t *testing.T) {
	t.Parallel()
	s, ctx := OneBroker(t, meta.BalsaLevel), t.Context()
	arguments := fieldtable.Table{router.SQLArgument: strings.Repeat("a = 2 OR ", filter.MaxCost) + "a = 1"}
	d := Declare{VHost: "/", Name: "old", Durable: true, Arguments: arguments}
	_, err := s.DeclareQueue(ctx, d)
	WantRefusal(t, err, refusal.Invalid, "too expensive")
	q := &meta.Queue{VHost: "/", Name: "old", Durable: true, Arguments: options.PlainTable(arguments)}
	configs := q.TopicConfigs()
	name, value := q.Config()
	configs[name] = value
	Succeeds(t, topology.Change(s.Topology, ctx, meta.CreateTopic{ID: meta.TopicID{1, 2, 3}, Name: "old", Partitions: [][]int32{{1}}, Configs: configs}))
	_, err = s.DeclareQueue(ctx, d)
	Succeeds(t, err)

	b := Binding{VHost: "/", Source: "amq.fanout", Target: "old", Arguments: arguments}
	WantRefusal(t, s.Bind(ctx, b, ""), refusal.Invalid, "too expensive")
	stored, err := topology.StoredBinding(s.Topology, b, "")
	Succeeds(t, err, topology.Change(s.Topology, ctx, meta.Bind{Source: meta.QueueName{VHost: "/", Name: b.Source}, Binding: stored}))
	Succeeds(t, s.Bind(ctx, b, ""))
	b.Key = "new"
	WantRefusal(t, s.Bind(ctx, b, ""), refusal.Invalid, "too expensive")
}

func TestRabbitMQsFederationGetsAFanout(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	for _, kind := range []string{"x-federation-upstream", "x-federation-upstream", "fanout"} {
		x := Exchange{VHost: "/", Name: "federation: x", Type: kind, Internal: true}
		if err := s.DeclareExchange(t.Context(), x); err != nil {
			t.Errorf("declaring the exchange as %s has failed: %v", kind, err)
		}
	}
}
