package queue

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

var aStream = fieldtable.Table{"x-queue-type": "stream"}

func bindAll(t *testing.T, s *Service, exchange string, queues ...string) {
	t.Helper()
	for _, queue := range queues {
		if err := s.Bind(t.Context(), Binding{VHost: "/", Source: exchange, Target: queue}, ""); err != nil {
			t.Fatal(err)
		}
	}
}

// storedIn returns all messages in the log of a queue or stream.
func storedIn(t *testing.T, s *Service, queue string) []Found {
	t.Helper()
	found, err := s.Find(t.Context(), Search{VHost: "/", Queue: queue, Limit: scanMessages, Body: -1})
	if err != nil {
		t.Fatal(err)
	}
	return found.Found
}

// The other targets of an exchange take a half message as a plain one.
func TestHalfMessageBesideOtherTargets(t *testing.T) {
	s := halfQueue(t, never, never, 15)
	declareDurable(t, s, "audit", aStream)
	declareDurable(t, s, "plain", nil)
	bindAll(t, s, "amq.fanout", "tx", "audit", "plain")
	if err := send(t, s, "amq.fanout", "", "paid", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a"}}); err != nil {
		t.Fatal(err)
	}
	if n := len(storedIn(t, s, "audit")); n != 1 {
		t.Errorf("the stream has %d messages", n)
	}
	leadNamed(t, s, "plain").view(func(book *ledger.Ledger) {
		if book.Setting(ledger.NeedsAdmission) != 0 {
			t.Error("the plain queue is screened")
		}
	})
	lacks(t, s, "orders")
}

// Half messages count for x-max-delayed, and decisions do not.
func TestFullHalfQueueTakesDecisions(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "orders", nil)
	declareDurable(t, s, "tx", fieldtable.Table{
		meta.ForwardExchange: "", meta.ForwardKey: "orders", meta.HalfCheck: "checks", "x-half-check-after": never, "x-max-delayed": int64(1),
	})
	sendHalf(t, s, "a", "first")
	leadNamed(t, s, "tx").awaitScreened(t.Context())
	heard, p := make(outcomeTo, 1), wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "b"}}
	if _, err := s.Publish("/", &message.Message{RoutingKey: "tx", Properties: p.Append(nil)}, heard, 0); err != nil {
		t.Fatal(err)
	}
	if <-heard == nil {
		t.Error("a full queue took a half message")
	}
	sendHalf(t, s, "a", "commit")
	got(t, s, "orders", Done)
}

// While one target is full, the others do not get the message again with each attempt.
func TestFullTargetDoublesNothing(t *testing.T) {
	for name, arguments := range map[string]fieldtable.Table{
		"forwarded":   {meta.ForwardExchange: "amq.fanout"},
		"dead letter": {"x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-least-once", "x-message-ttl": int64(0)},
	} {
		t.Run(name, func(t *testing.T) {
			s := oneBroker(t, meta.BalsaLevel)
			declareDurable(t, s, "source", arguments)
			declareDurable(t, s, "audit", aStream)
			declareDurable(t, s, "refusals", nil)
			declareDurable(t, s, "full", fieldtable.Table{
				"x-max-length": int64(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "refusals",
			})
			bindAll(t, s, "amq.fanout", "audit", "full")
			published(t, s, "full", "", "old")
			published(t, s, "source", "", "new")
			got(t, s, "refusals", Done)
			if list := bodies(t, s, "full", 2); !slices.Equal(list, []string{"old", "new"}) {
				t.Error(list)
			}
			drained(t, s, "source")
			if n := len(storedIn(t, s, "audit")); n != 1 {
				t.Errorf("the stream has the message %d times", n)
			}
		})
	}
}

// Messages that fit into their target are not refused because their batch does not.
func TestForwardToTopicWithSmallBatches(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "audit", aStream)
	configure(t, s, "audit", "max.message.bytes", "2000")
	declareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: "audit"})
	list := []string{strings.Repeat("x", 2000)}
	for i := range 500 {
		list = append(list, strconv.Itoa(i))
	}
	published(t, s, "later", "", list...)
	drained(t, s, "later")
	if n := len(storedIn(t, s, "audit")); n != 500 {
		t.Errorf("the stream has %d of 500 messages", n)
	}
	died(t, got(t, s, "%DLQ%later", Done), list[0], "later", "unroutable")
}

// A message that only expires does not go round for ever through queues that forward.
func TestForwardEndsCycles(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	for from, to := range map[string]string{"a": "b", "b": "a"} {
		declareDurable(t, s, from, fieldtable.Table{"x-message-ttl": int64(0), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "to-" + to})
		declareDurable(t, s, "to-"+to, fieldtable.Table{meta.ForwardExchange: "", meta.ForwardKey: to})
	}
	published(t, s, "a", "", "round")
	until(t, "the message is a dead letter", func() bool {
		if n := s.forwarded.Load(); n > 1 {
			t.Fatalf("it was forwarded %d times", n)
		}
		return s.node.Image().Queue("/", "%DLQ%to-a") != nil
	})
	died(t, got(t, s, "%DLQ%to-a", Done), "round", "to-a", "unroutable")
}

// Dead letters that their exchange does not take must not keep a committed message from its target.
func TestLettersWithoutRouteDoNotStopForwarding(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "orders", nil)
	declareDurable(t, s, "later", fieldtable.Table{meta.ForwardExchange: "amq.direct", "x-dead-letter-exchange": "amq.fanout"})
	if err := s.Bind(t.Context(), Binding{VHost: "/", Source: "amq.direct", Target: "orders", Key: "good"}, ""); err != nil {
		t.Fatal(err)
	}
	bindAll(t, s, "amq.headers", "later")
	numbered(t, s, "later", 1, lettersInHand, "")
	if err := send(t, s, "amq.headers", "good", "paid", wire.Properties{}); err != nil {
		t.Fatal(err)
	}
	got(t, s, "orders", Done)
	awaitReady(t, s, "%DLQ%later", lettersInHand)
}

// Decided half messages take no memory, also while an older one waits.
func TestDecidedHalvesAreForgotten(t *testing.T) {
	x := &halves{byID: map[string][]*half{}}
	for i := range int64(100) {
		x.wait(&half{offset: i}, strconv.FormatInt(i, 10), time.Unix(i*37%100, 0))
	}
	for i := 1; i < 100; i++ {
		x.decide(&half{offset: 100}, strconv.Itoa(i), message.Commit)
	}
	if len(x.schedule) != 1 || x.schedule[0].offset != 0 {
		t.Errorf("%d half messages are kept", len(x.schedule))
	}
}

// A leader that cannot trust the clocks leaves the delay of a committed message to the target.
func TestCommittedDelayWithWrongClock(t *testing.T) {
	brokers := testClusterWith(t, 2, func() time.Time { return time.Now().Add(2 * time.Hour) })
	tx := declareHalfQueue(t, brokers[0].Service, never, never, 15).node.Image().Queue("/", "tx")
	s := leaderOf(t, brokers, meta.PartitionKey{Topic: tx.ID}).Service
	if err := send(t, s, "", "tx", "later", wire.Properties{Headers: fieldtable.Table{message.HeaderHalfID: "a", message.HeaderDelay: never}}); err != nil {
		t.Fatal(err)
	}
	sendHalf(t, s, "a", "commit")
	drained(t, s, "tx")
	lacks(t, s, "orders")
}

// A delayed message for a stream has its key again when it is moved back from the dead letters.
func TestRedriveKeepsKeyOfDelayedMessage(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "audit", aStream)
	bindAll(t, s, "amq.fanout", "audit")
	key := formerKey(s.node.Image(), "/", "%DELAY%audit", &message.Message{Exchange: "amq.fanout", RoutingKey: "ann"})
	if string(key) != "ann" {
		t.Errorf("the key is %q", key)
	}
}
