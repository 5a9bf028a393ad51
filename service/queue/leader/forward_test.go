package leader_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// storedIn returns all messages in the log of a queue or stream.
func storedIn(t *testing.T, s *Service, queue string) []Found {
	t.Helper()
	found, err := s.Find(t.Context(), Search{VHost: "/", Queue: queue, Limit: 1000, Body: -1})
	if err != nil {
		t.Fatal(err)
	}
	return found.Found
}

// The other targets of an exchange take a half message as a plain one.
func TestHalfMessageBesideOtherTargets(t *testing.T) {
	testbed.Simulate(t, testHalfMessageBesideOtherTargets)
}

func testHalfMessageBesideOtherTargets(t *testing.T) {
	s := halfQueue(t, Never, Never, 15)
	DeclareDurable(t, s, "audit", StreamType)
	DeclareDurable(t, s, "plain", nil)
	BindAll(t, s, "amq.fanout", "tx", "audit", "plain")
	if err := SendOne(t, s, "amq.fanout", "", "paid", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a"}}); err != nil {
		t.Fatal(err)
	}
	if n := len(storedIn(t, s, "audit")); n != 1 {
		t.Errorf("the stream has %d messages", n)
	}
	LeadershipNamed(t, s, "plain").View(func(state *ledger.Ledger) {
		if state.Setting(ledger.NeedsAdmission) != 0 {
			t.Error("the plain queue is screened")
		}
	})
	WantEmpty(t, s, "orders")
}

// Half messages count for x-max-delayed, and decisions do not.
func TestFullHalfQueueTakesDecisions(t *testing.T) {
	testbed.Simulate(t, testFullHalfQueueTakesDecisions)
}

func testFullHalfQueueTakesDecisions(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "orders", nil)
	DeclareDurable(t, s, "tx", fieldtable.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "orders", meta.HalfCheck: "checks", "x-half-check-after": Never, "x-max-delayed": int64(1),
	})
	sendHalf(t, s, "a", "first")
	LeadershipNamed(t, s, "tx").AwaitAdmitted(t.Context())
	heard, p := make(ConfirmChan, 1), wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "b"}}
	m := &message.Message{RoutingKey: "tx", Properties: p.Append(nil)}
	if _, err := s.Route("/", m, nil, heard, 0); err != nil {
		t.Fatal(err)
	}
	if <-heard == nil {
		t.Error("a full queue took a half message")
	}
	sendHalf(t, s, "a", "commit")
	GetOne(t, s, "orders", Acked)
}

// While one target is full, the others do not get the message again with each attempt.
func TestFullTargetDoublesNothing(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]fieldtable.Table{
		"forwarded":   {meta.ForwardExchange: "amq.fanout"},
		"dead letter": {"x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-least-once", "x-message-ttl": int64(0)},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			DeclareDurable(t, s, "source", arguments)
			DeclareDurable(t, s, "audit", StreamType)
			DeclareDurable(t, s, "refusals", nil)
			DeclareDurable(t, s, "full", fieldtable.Table{
				"x-max-length": int64(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "refusals",
			})
			BindAll(t, s, "amq.fanout", "audit", "full")
			PublishBodies(t, s, "full", "", "old")
			PublishBodies(t, s, "source", "", "new")
			GetOne(t, s, "refusals", Acked)
			if list := GetBodies(t, s, "full", 2); !slices.Equal(list, []string{"old", "new"}) {
				t.Error(list)
			}
			AwaitDrained(t, s, "source")
			if n := len(storedIn(t, s, "audit")); n != 1 {
				t.Errorf("the stream has the message %d times", n)
			}
		})
	}
}

// Messages that fit into their target are not refused because their batch does not.
func TestForwardToTopicWithSmallBatches(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "audit", StreamType)
	Configure(t, s, "audit", "max.message.bytes", "2000")
	DeclareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "audit"})
	list := []string{strings.Repeat("x", 2000)}
	for i := range 500 {
		list = append(list, strconv.Itoa(i))
	}
	PublishBodies(t, s, "later", "", list...)
	AwaitDrained(t, s, "later")
	if n := len(storedIn(t, s, "audit")); n != 500 {
		t.Errorf("the stream has %d of 500 messages", n)
	}
	WantDeadLetter(t, GetOne(t, s, "%DLQ%later", Acked), list[0], "later", "unroutable")
}

// A message that only expires does not go round for ever through queues that forward.
func TestForwardEndsCycles(t *testing.T) { testbed.Simulate(t, testForwardEndsCycles) }

func testForwardEndsCycles(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	for from, to := range map[string]string{"a": "b", "b": "a"} {
		DeclareDurable(t, s, from, fieldtable.Table{"x-message-ttl": int64(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "to-" + to})
		DeclareDurable(t, s, "to-"+to, fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: to})
	}
	PublishBodies(t, s, "a", "", "round")
	testkit.Until(t, "the message is a dead letter", func() bool {
		if n := s.Counters.Forwarded.Load(); n > 1 {
			t.Fatalf("it was forwarded %d times", n)
		}
		return s.Node.Image().Queue("/", "%DLQ%to-a") != nil
	})
	WantDeadLetter(t, GetOne(t, s, "%DLQ%to-a", Acked), "round", "to-a", "unroutable")
}

// Dead letters that their exchange does not take must not keep a committed message from its target.
func TestLettersWithoutRouteDoNotStopForwarding(t *testing.T) {
	t.Parallel()
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "orders", nil)
	DeclareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "amq.direct", "x-dead-letter-exchange": "amq.fanout"})
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "amq.direct", Target: "orders", Key: "good"}, ""); err != nil {
		t.Fatal(err)
	}
	BindAll(t, s, "amq.headers", "later")
	PublishNumbered(t, s, "later", 1, leader.MaxInFlight, "")
	if err := SendOne(t, s, "amq.headers", "good", "paid", wire.Properties{}); err != nil {
		t.Fatal(err)
	}
	GetOne(t, s, "orders", Acked)
	AwaitReady(t, s, "%DLQ%later", leader.MaxInFlight)
}

// A leader that cannot trust the clocks leaves the delay of a committed message to the target.
func TestCommittedDelayWithWrongClock(t *testing.T) {
	testbed.Simulate(t, testCommittedDelayWithWrongClock)
}

func testCommittedDelayWithWrongClock(t *testing.T) {
	brokers := ClusterWith(t, 2, func() time.Time { return time.Now().Add(2 * time.Hour) })
	tx := declareHalfQueue(t, brokers[0].Service, Never, Never, 15).Node.Image().Queue("/", "tx")
	s := LeaderOf(t, brokers, meta.PartitionKey{Topic: tx.ID}).Service
	if err := SendOne(t, s, "", "tx", "later", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a", message.HeaderDelay: Never}}); err != nil {
		t.Fatal(err)
	}
	sendHalf(t, s, "a", "commit")
	AwaitDrained(t, s, "tx")
	WantEmpty(t, s, "orders")
}
