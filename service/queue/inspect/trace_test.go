package inspect_test

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/inspect"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// traced returns the history of the message at an offset; nil if the log does not have it.
func traced(t *testing.T, s *Service, queue string, offset int64) *inspect.History {
	t.Helper()
	found := searched(t, s, Search{Queue: queue, Offset: &offset, Trace: true})
	if len(found) == 0 {
		return nil
	}
	return found[0].History
}

// story is a history without times. A consumer stands behind an @.
func story(h *inspect.History) string {
	var words []string
	for _, e := range h.Events {
		word := strings.TrimSuffix(e.What+":"+e.Reason, ":")
		if c := e.Consumer; c != nil && (e.What == "delivered" || e.What == "repeated") && !c.Get {
			word += fmt.Sprintf("@%d/%s", c.Broker, c.Tag)
		}
		words = append(words, word)
	}
	if !h.Complete {
		words = append(words, "...")
	}
	return strings.Join(words, " ")
}

// tracedInTime is traced, but repeats a trace in which a stall of the machine may have cost the names of consumers: one that lacks
// names of the wanted story, and that took as long as a trace waits for names or found a broker silent.
func tracedInTime(t *testing.T, s *Service, queue string, offset int64, want string) (h *inspect.History) {
	t.Helper()
	names := regexp.MustCompile(`/\S*`)
	testkit.Until(t, "a trace with the names of "+want, func() bool {
		began, silent := time.Now(), map[int32]bool{}
		for id := range s.Node.Image().Brokers {
			silent[id] = !s.Node.Alive(id)
		}
		h = traced(t, s, queue, offset)
		if told := story(h); told == want || names.ReplaceAllString(told, "") != names.ReplaceAllString(want, "") {
			return true
		}
		return time.Since(began) < inspect.NamesTime && !slices.ContainsFunc(h.Events, func(e api.TraceEvent) bool {
			return e.Consumer != nil && (silent[e.Consumer.Broker] || !s.Node.Alive(e.Consumer.Broker))
		})
	})
	return h
}

// awaitStory waits until a story has the wanted length or more, because the leader does some things by itself. The first story of
// that length must be the wanted one.
func awaitStory(t *testing.T, s *Service, queue string, offset int64, want string) (h *inspect.History) {
	t.Helper()
	testkit.Until(t, "the story is "+want, func() bool {
		h = tracedInTime(t, s, queue, offset, want)
		return len(h.Events) >= len(strings.Fields(want))
	})
	WantText(t, story(h), want)
	return h
}

func tagged(t *testing.T, s *Service, queue, tag string) (Consumer, <-chan struct{}) {
	t.Helper()
	return SubscribeAs(consumer.WithClient(t.Context(), api.ConsumerInfo{Connection: "here -> there", User: "ann"}), t, s, Consume{Queue: queue, Prefetch: 1, Tag: tag})
}

// Each entry that ends a delivery also assigns the message again, to the same consumer: the trace has both.
func TestTraceOfRetries(t *testing.T) { testbed.Simulate(t, testTraceOfRetries) }

func testTraceOfRetries(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareWithDLQ(t, s, "work", fieldtable.Table{"x-delivery-limit": int32(2)})
	began := time.Now().UnixMilli()
	c, wake := tagged(t, s, "work", "first")
	PublishBodies(t, s, "work", "", "poison")
	c.Settle(Released, TakeOne(t, c, wake).Number)
	c.Settle(Modified, TakeOne(t, c, wake).Number)
	TakeOne(t, c, wake)
	c.Close()
	GetOne(t, s, "work", Modified)
	h := awaitStory(t, s, "work", 0, "stored delivered@1/first returned repeated@1/first failed repeated@1/first failed:consumer_gone repeated failed "+
		"dead:delivery_limit settled:dead_letter")
	if e := h.Events[5]; e.Delivery != 3 || e.Failures != 1 || e.Consumer.ConsumerInfo != (api.ConsumerInfo{Tag: "first", Connection: "here -> there", User: "ann"}) {
		t.Errorf("%+v to %+v", e, e.Consumer)
	}
	for _, e := range h.Events {
		if e.Time < began-host.ClockJitter || e.Time > time.Now().UnixMilli()+host.ClockJitter {
			t.Errorf("%+v has not happened since %d", e, began)
		}
	}
}

func TestTraceOfEachEnd(t *testing.T) { testbed.Simulate(t, testTraceOfEachEnd) }

func testTraceOfEachEnd(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for i, c := range []struct {
		arguments  fieldtable.Table
		properties wire.Properties
		do         func(queue string) error
		want       string
	}{
		{want: "stored"},
		{do: settles(t, s, Acked), want: "stored delivered settled"},
		{do: settles(t, s, Rejected), want: "stored delivered rejected dropped:rejected"},
		{arguments: fieldtable.Table{"x-delivery-limit": int32(0)}, do: settles(t, s, Modified), want: "stored delivered failed dropped:delivery_limit"},
		{arguments: fieldtable.Table{"x-max-length": int32(0)}, want: "stored dropped:maxlen"},
		{arguments: fieldtable.Table{"x-message-ttl": int32(1)}, want: "stored expired dropped:expired"},
		{arguments: fieldtable.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "amq.fanout"}, want: "stored expired dead:expired settled:dead_letter"},
		{
			arguments: fieldtable.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": int32(1)}, do: settles(t, s, Modified, Acked),
			want: "stored delivered failed delayed ready repeated settled",
		},
		{
			do: func(queue string) error {
				// Without retention, a purge deletes the message together with its history.
				testkit.Must(t, s.Node.Admin.AlterConfigs(t.Context(), admin.ResourceTopic, queue,
					map[string]*string{"retention.ms": new("3600000")}, false))
				testkit.Until(t, "the retention applies", func() bool {
					p, ok := s.Node.Partition(s.Node.Image().Queue("/", queue).ID, 0)
					return ok && p.Config().RetentionTime > 0
				})
				_, err := s.PurgeQueue(t.Context(), "/", queue, "")
				return err
			},
			want: "stored removed:purged",
		},
		{
			properties: wire.Properties{Headers: fieldtable.Table{"balsa-delay": int32(3_600_000)}}, want: "stored delayed removed:cancelled",
			do: func(queue string) error {
				awaitStory(t, s, queue, 0, "stored delayed")
				_, err := s.CancelDelayed(t.Context(), "/", queue, 0, 0, "")
				return err
			},
		},
	} {
		queue := fmt.Sprint("q", i)
		if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: queue, Durable: true, Arguments: c.arguments}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.RPC.Status(t.Context(), meta.PartitionKey{Topic: s.Node.Image().Queue("/", queue).ID}); err != nil {
			t.Fatal(err)
		}
		err := SendOne(t, s, "", queue, "m", c.properties)
		if err == nil && c.do != nil {
			err = c.do(queue)
		}
		if err != nil {
			t.Fatal(err)
		}
		awaitStory(t, s, queue, 0, c.want)
	}
}

// settles gets the first message of a queue once for each outcome.
func settles(t *testing.T, s *Service, outcomes ...Outcome) func(string) error {
	return func(queue string) error {
		for _, o := range outcomes {
			GetOne(t, s, queue, o)
		}
		return nil
	}
}

// A trace is the same when the log's first segments are gone, when another broker leads, and when all have restarted. It reads only the segments in
// which something happened to the message.
func TestTraceOutlivesSegmentsLeadersAndProcesses(t *testing.T) {
	testbed.Simulate(t, testTraceOutlivesSegmentsLeadersAndProcesses)
}

func testTraceOutlivesSegmentsLeadersAndProcesses(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "work")
	Configure(t, brokers[0].Service, "work", "retention.ms", "-1")
	Configure(t, brokers[0].Service, "work", "segment.bytes", "524288")
	for _, b := range brokers {
		testkit.Until(t, "the settings count", func() bool {
			p, ok := b.Node.Partition(key.Topic, 0)
			return ok && p.Config().SegmentBytes == 524288
		})
	}
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	s := gateway.Service
	const each = 20 // messages of one call of fill: four segments
	fill := func() {
		for range each {
			PublishBodies(t, s, "work", "", strings.Repeat("x", 100<<10))
			GetOne(t, s, "work", Acked)
		}
	}
	// The consumer is attached in a segment that goes, so only a checkpoint knows of it.
	fill()
	c, wake := tagged(t, s, "work", "slow")
	PublishBodies(t, s, "work", "", "before")
	before := TakeOne(t, c, wake)
	fill()
	c.Settle(Acked, before.Number)
	PublishBodies(t, s, "work", "", "ours")
	const ours = 2*each + 1
	d := TakeOne(t, c, wake)
	fill()
	c.Settle(Modified, d.Number)
	d = TakeOne(t, c, wake)
	fill()
	c.Settle(Acked, d.Number)
	want := fmt.Sprintf("stored delivered@%d/slow failed repeated@%[1]d/slow settled", gateway.ID)
	first := awaitStory(t, brokers[gateway.ID%3].Service, "work", ours, want)
	c.Close()

	leader = LeaderOf(t, brokers, key)
	log, _ := leader.Node.Partition(key.Topic, key.Partition)
	testkit.Until(t, "the segments have checkpoints", func() bool { return len(log.Checkpoints()) > 12 })
	replayed := leader.Totals.Replayed.Load()
	traced(t, s, "work", ours)
	if n := leader.Totals.Replayed.Load() - replayed; n >= 2*each*3 { // each message between its first and last event has three entries or more
		t.Errorf("%d entries were replayed", n)
	}

	if _, err := log.DeleteRecords(t.Context(), ours); err != nil {
		t.Fatal(err)
	}
	for _, b := range brokers {
		p, _ := b.Node.Partition(key.Topic, 0)
		testkit.Until(t, "segments are deleted", func() bool { return p.Checkpoints()[0] > 3*each })
	}
	if h := traced(t, s, "work", ours-1); h != nil {
		t.Errorf("a deleted message has the history %+v", h)
	}
	same := func(when string, at *Broker) {
		t.Helper()
		if h := tracedInTime(t, at.Service, "work", ours, story(first)); !reflect.DeepEqual(h, first) {
			t.Errorf("%s: %s: %+v\nwant %+v", when, story(h), h, first)
		}
	}
	same("after retention", gateway)
	if leader != gateway {
		leader.Kill()
		same("with another leader", gateway)
		rejoin(t, leader, brokers)
	}
	for _, b := range brokers {
		b.Kill()
		rejoin(t, b, brokers)
	}
	for range each + 1 { // the IDs begin anew
		tagged(t, gateway.Service, "work", "new")
	}
	for _, e := range first.Events {
		if e.Consumer != nil {
			e.Consumer.ConsumerInfo = api.ConsumerInfo{}
		}
	}
	same("after restarts", gateway)
}

// rejoin starts a broker that was killed, and waits until it serves. Each start has new addresses.
func rejoin(t *testing.T, b *Broker, brokers []*Broker) {
	t.Helper()
	b.Join = nil
	for _, other := range brokers {
		if _, gossip := other.Node.Addresses(); other != b {
			b.Join = append(b.Join, gossip)
		}
	}
	b.Boot(t, 0)
	testkit.Until(t, "the broker is ready", func() bool { return b.Node.Ready() == nil && b.Node.Image().Queue("/", "work") != nil })
}

// The messages of a broker that dies come again, and the trace says why.
func TestTraceOfADeadBroker(t *testing.T) { testbed.Simulate(t, testTraceOfADeadBroker) }

func testTraceOfADeadBroker(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "work")
	leader := LeaderOf(t, brokers, key)
	gateway := brokers[leader.ID%3]
	PublishBodies(t, leader.Service, "work", "", "m")
	c, wake := tagged(t, gateway.Service, "work", "doomed")
	TakeOne(t, c, wake)
	gateway.Kill()
	rejoin(t, gateway, brokers)
	GetOne(t, leader.Service, "work", Acked)
	awaitStory(t, leader.Service, "work", 0, fmt.Sprintf("stored delivered@%d/ failed:broker_gone repeated settled", gateway.ID))
}

// A message that comes back without end has a trace that ends.
func TestTraceHasALimit(t *testing.T) { testbed.Simulate(t, testTraceHasALimit) }

func testTraceHasALimit(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "work"}); err != nil { // not durable: its log is not synced
		t.Fatal(err)
	}
	PublishBodies(t, s, "work", "", "m")
	c, wake := tagged(t, s, "work", "c")
	for range inspect.MaxEvents/2 + 10 {
		c.Settle(Released, TakeOne(t, c, wake).Number)
	}
	if h := traced(t, s, "work", 0); h.Complete || len(h.Events) != inspect.MaxEvents {
		t.Errorf("%d events, complete: %v", len(h.Events), h.Complete)
	}
}

// A half message whose sender is silent dies. A redrive makes it a half message again, which can be committed.
func TestTraceOfHalfMessages(t *testing.T) { testbed.Simulate(t, testTraceOfHalfMessages) }

func testTraceOfHalfMessages(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareQueues(t, s, "orders", "questions")
	half := fieldtable.Table{"x-forward-exchange": "", "x-forward-routing-key": "orders", "x-half-check": "questions"}
	half["x-half-check-after"] = int32(3_600_000)
	DeclareWithDLQ(t, s, "patient", maps.Clone(half))
	maps.Copy(half, fieldtable.Table{"x-half-check-after": int32(100), "x-half-check-interval": int32(100), "x-half-check-limit": int32(2)})
	DeclareWithDLQ(t, s, "hasty", half)
	tell := func(queue string, headers fieldtable.Table) {
		t.Helper()
		if err := SendOne(t, s, "", queue, "m", wire.Properties{Headers: headers}); err != nil {
			t.Fatal(err)
		}
	}
	tell("hasty", fieldtable.Table{"balsa-half-id": "a"})
	awaitStory(t, s, "hasty", 0, "stored waiting:decision asked asked dead:unanswered settled:dead_letter")
	tell("dead", nil)
	WantText(t, redriven(t, s, Redrive{To: "patient"}), "map[patient:1] [{patient refused 1}] 0")
	tell("patient", fieldtable.Table{"balsa-half-id": "a", "balsa-half-decision": "commit"})
	GetOne(t, s, "orders", Acked)
	awaitStory(t, s, "patient", 0, "stored waiting:decision ready:committed forwarded")
	tell("patient", fieldtable.Table{"balsa-half-id": "b"})
	tell("patient", fieldtable.Table{"balsa-half-id": "b", "balsa-half-decision": "rollback"})
	awaitStory(t, s, "patient", 2, "stored waiting:decision removed:decided")
}

// A message goes through its retries to the queue's own dead letters. After a redrive it has all its retries again.
func TestTraceOfARedrive(t *testing.T) { testbed.Simulate(t, testTraceOfARedrive) }

func testTraceOfARedrive(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	arguments := fieldtable.Table{"x-retries": int32(1), "x-delayed-retry-min": int32(1), "x-filter-sql": "n IS NULL"}
	if _, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "work", Durable: true, Arguments: arguments}); err != nil {
		t.Fatal(err)
	}
	PublishNumbered(t, s, "work", 0, 0, "")
	awaitStory(t, s, "work", 0, "stored removed:filtered")
	PublishBodies(t, s, "work", "", "m")
	for round := range int64(2) {
		GetOne(t, s, "work", Modified)
		GetOne(t, s, "work", Modified)
		awaitStory(t, s, "work", 1+round, "stored delivered failed delayed ready repeated failed dead:delivery_limit settled:dead_letter")
		done, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "%DLQ%work", MayWrite: func(string) bool { return true }})
		if err != nil || done.Targets["work"] != 1 {
			t.Fatal(done, err)
		}
		awaitStory(t, s, "%DLQ%work", round, "stored removed:purged")
	}
}
