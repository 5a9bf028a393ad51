package queue_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

func sendIdentified(t *testing.T, s *Service, id string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		p := wire.Properties{Headers: fieldtable.Table{message.HeaderDeduplication: id}}
		testkit.Must(t, SendOne(t, s, "", "orders", body, p))
	}
}

// delivers acknowledges all messages of the queue orders, and checks them.
func delivers(t *testing.T, s *Service, want ...string) {
	t.Helper()
	WantText(t, fmt.Sprint(GetBodies(t, s, "orders", len(want))), fmt.Sprint(want))
	WantEmpty(t, s, "orders")
}

// This is the meaning that the argument has in RabbitMQ's plugin.
func TestWithoutAWindowAnIDCountsWhileItsMessageIsQueued(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", fieldtable.Table{meta.Deduplication: true})
		sendIdentified(t, s, "7", "first", "duplicate")
		storeKeyed(t, s, "", "same message ID", "same message ID")
		delivers(t, s, "first", "same message ID", "same message ID")
		sendIdentified(t, s, "7", "again", "duplicate")
		delivers(t, s, "again")
	})
}

func TestRuleQ26WindowOutlastsLeadersAndGrowth(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		window := fieldtable.Table{meta.Deduplication: true, meta.CacheTTL: Never}
		DeclareDurable(t, brokers[0].Service, "orders", window)
		ids := []string{"a", "b", "c", "d", "e", "f"}
		storeKeyed(t, brokers[0].Service, "", ids...)
		delivers(t, brokers[0].Service, ids...)

		for _, partitions := range []int32{1, 2, 4} {
			victim := LeaderOf(t, brokers, KeyOf(brokers[0].Service, "orders"))
			victim.Kill()
			victim.Boot(t, 0)
			s := brokers[int(victim.ID)%3].Service
			grow(t, s, "orders", partitions)
			fresh := fmt.Sprint(partitions)
			storeKeyed(t, s, "", append(ids, fresh)...)
			for range StickyMessages { // without a key, they must not take turns
				storeKeyed(t, s, "", fresh)
			}
			delivers(t, s, fresh)
			ids = append(ids, fresh)
		}

		s := brokers[0].Service
		testkit.Must(t, s.Sleep(time.Hour))
		storeKeyed(t, s, "", "a")
		delivers(t, s, "a")
	})
}

func TestRuleQ26ReturningMessagesAreNoDuplicates(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		back := fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"}
		DeclareDurable(t, s, "dead", back)
		DeclareDurable(t, s, "orders", fieldtable.Table{
			meta.Deduplication: true, meta.CacheTTL: Never,
			"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
		})
		sendIdentified(t, s, "7", "job")
		GetOne(t, s, "orders", Rejected)
		GetOne(t, s, "dead", Rejected)
		GetOne(t, s, "orders", Rejected)

		AwaitReady(t, s, "dead", 1)
		always := func(string) bool { return true }
		_, err := s.Redrive(t.Context(), Redrive{VHost: "/", Queue: "dead", MayWrite: always})
		testkit.Must(t, err)
		delivers(t, s, "job")
	})
}

func TestIDsAreBoundedAndFreed(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", nil)
		testkit.Must(t, s.SetPolicy(t.Context(), Policy{
			VHost: "/", Name: "once", Pattern: "^orders", ApplyTo: "queues",
			Definition: map[string]any{"message-deduplication": true, "cache-ttl": Never, "cache-size": int64(1000)},
		}))
		ids := func() (n int) {
			LeadershipNamed(t, s, "orders").View(func(state *ledger.Ledger) { n = state.IDs() })
			return n
		}

		PublishNumbered(t, s, "orders", 1, 3000, "")
		PublishNumbered(t, s, "orders", 2001, 3000, "")
		AwaitReady(t, s, "orders", 3000)
		WantText(t, strconv.Itoa(ids()), "1000")
		testkit.Must(t, s.Sleep(time.Hour+time.Minute))
		WantText(t, strconv.Itoa(ids()), "0")
	})
}

func TestDeduplicationWaitsForItsFeatureLevel(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := ClusterAt(t, 1, meta.GrowthLevel-1)[0]
		DeclareDurable(t, b.Service, "orders", fieldtable.Table{meta.Deduplication: true})
		sendIdentified(t, b.Service, "7", "first", "second")
		delivers(t, b.Service, "first", "second")
		if err := b.GrowQueue(t.Context(), "/", "orders", "", 2, false); err == nil {
			t.Error("the queue has grown below the feature level")
		}

		b.Upgrade(t)
		testkit.Must(t, b.Sleep(time.Second))
		sendIdentified(t, b.Service, "7", "third", "duplicate")
		delivers(t, b.Service, "third")
	})
}

func TestConsumerCanAskForIDsThatSurviveARedelivery(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", nil)
		PublishBodies(t, s, "orders", "", "same", "same")
		storeKeyed(t, s, "", "own")
		c, wake := SubscribeAs(t.Context(), t, s, Consume{
			Queue: "orders", Prefetch: 1, Arguments: fieldtable.Table{options.AddIDs: true},
		})

		var ids []string
		for _, o := range []Outcome{Released, Acked, Acked, Acked} {
			d := TakeOne(t, c, wake)
			ids = append(ids, d.Message.DeduplicationID(true))
			c.Settle(o, d.Number)
		}
		if ids[0] == "" || ids[0] != ids[1] || ids[1] == ids[2] || ids[3] != "own" {
			t.Errorf("a message, its redelivery, its twin and a message with an ID have the IDs %q", ids)
		}
	})
}
