package leader_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// setPolicy sets a policy for one queue.
func setPolicy(t *testing.T, s *Service, queue string, operator bool, definition map[string]any) {
	t.Helper()
	Succeeds(t, s.SetPolicy(t.Context(), Policy{
		VHost: "/", Name: queue, Pattern: "^" + queue + "$", Definition: definition, Operator: operator,
	}))
}

func wantDropped(t *testing.T, s *Service, queue, want string) {
	t.Helper()
	testkit.UntilOK(t, "the drops are counted", func() error {
		got := ""
		for _, e := range s.Drops.Of(drops.Owner{Kind: drops.Queue, VHost: "/", Name: queue}) {
			got += fmt.Sprintf("%s:%d ", e.Reason, e.Messages)
		}
		if got != want {
			return fmt.Errorf("%s has dropped %q, want %q", queue, got, want)
		}
		return nil
	})
}

func stored(outcomes []error) int {
	return len(slices.DeleteFunc(outcomes, func(err error) bool { return err != nil }))
}

func TestCrashLoopCostsOnlyTheFirstMessageItsPlace(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := &Broker{Service: OneBroker(t, meta.BalsaLevel)}
		DeclareDurable(t, b.Service, "work", fieldtable.Table{"x-queue-type": "quorum"})
		PublishNumbered(t, b.Service, "work", 1, 5, "")
		for crash := range 21 {
			c, wake := Subscribe(t, b, KeyOf(b.Service, "work"), 5)
			var numbers []uint64
			for range 5 {
				numbers = append(numbers, TakeOne(t, c, wake).Number)
			}
			if crash%2 == 0 { // some front ends report the deliveries themselves
				c.Settle(Abandoned, numbers...)
				Succeeds(t, c.Cancel(t.Context()))
			}
			c.Close()
			Succeeds(t, c.Flush(t.Context()))
		}

		LeadershipNamed(t, b.Service, "%DLQ%work")
		WantDeadLetter(t, GetOne(t, b.Service, "%DLQ%work", Acked), "1", "work", "delivery_limit")
		for range 4 {
			if d := GetOne(t, b.Service, "work", Acked); d.Failed != 0 {
				t.Errorf("message %s has failed %d times, want 0", d.Message.Body, d.Failed)
			}
		}
		wantDropped(t, b.Service, "work", "")
	})
}

func TestExplicitDeliveryLimitDropsAsInRabbitMQ(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := &Broker{Service: OneBroker(t, meta.BalsaLevel)}
		DeclareDurable(t, b.Service, "work", fieldtable.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)})
		PublishBodies(t, b.Service, "work", "", "a", "b")
		c, wake := Subscribe(t, b, KeyOf(b.Service, "work"), 2)
		TakeOne(t, c, wake)
		TakeOne(t, c, wake)
		c.Close()
		wantDropped(t, b.Service, "work", "delivery_limit:2 ")
	})
}

func TestRefusedDeadLetterIsKeptUnlessTheStrategySaysOtherwise(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "full", fieldtable.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"})
		for name, arguments := range map[string]fieldtable.Table{
			"refused":   {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"},
			"missing":   {"x-dead-letter-exchange": "none"},
			"once":      {"x-dead-letter-exchange": "none", "x-dead-letter-strategy": "at-most-once"},
			"%DLQ%last": {"x-dead-letter-exchange": "none"},
		} {
			DeclareDurable(t, s, name, arguments)
			PublishBodies(t, s, name, "", "m")
			GetOne(t, s, name, Rejected)
		}

		for _, name := range []string{"refused", "missing"} {
			LeadershipNamed(t, s, "%DLQ%"+name)
			WantDeadLetter(t, GetOne(t, s, "%DLQ%"+name, Acked), "m", name, "rejected")
		}
		wantDropped(t, s, "once", "dead_letter_refused:1 ")
		last := LeadershipNamed(t, s, "%DLQ%last")
		testkit.Until(t, "the dead letter of a %DLQ% queue waits", func() bool { return last.Report().Stalled != "" })
	})
}

func TestMessageKeepsTheTTLOfItsArrivalUnderANewLeader(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		s := brokers[0].Service
		DeclareWithDLQ(t, s, "work", fieldtable.Table{})
		setPolicy(t, s, "work", false, map[string]any{"message-ttl": 30_000})
		PublishBodies(t, s, "work", "", "brief")
		Succeeds(t, s.DeletePolicy(t.Context(), "/", "work"))
		PublishBodies(t, s, "work", "", "lasting")
		setPolicy(t, s, "work", false, map[string]any{"message-ttl": 1})

		old := LeaderOf(t, brokers, KeyOf(s, "work"))
		old.Kill()
		s = brokers[old.ID%3].Service
		time.Sleep(time.Minute)
		WantDeadLetter(t, GetOne(t, s, "dead", Acked), "brief", "work", "expired")
		WantEmpty(t, s, "dead")
		WantText(t, string(GetOne(t, s, "work", Acked).Message.Body), "lasting")
	})
}

func TestUpgradeKeepsTheTTLOfABacklogAndStartsToKeepFailedMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := ClusterAt(t, 1, meta.KeptLevel-1)[0]
		DeclareWithDLQ(t, b.Service, "wait", fieldtable.Table{})
		DeclareDurable(t, b.Service, "work", fieldtable.Table{"x-queue-type": "quorum"})
		setPolicy(t, b.Service, "wait", false, map[string]any{"message-ttl": 120_000})
		PublishBodies(t, b.Service, "wait", "", "old")
		PublishBodies(t, b.Service, "work", "", "poison")

		b.Upgrade(t)
		time.Sleep(5 * time.Second)
		Succeeds(t, b.DeletePolicy(t.Context(), "/", "wait"))
		for range 21 {
			GetOne(t, b.Service, "work", Modified)
		}
		time.Sleep(2 * time.Minute)
		WantDeadLetter(t, GetOne(t, b.Service, "dead", Acked), "old", "wait", "expired")
		WantDeadLetter(t, GetOne(t, b.Service, "%DLQ%work", Acked), "poison", "work", "delivery_limit")
	})
}

func TestBacklogKeepsItsTTLIfItsLeaderMissesTheUpgrade(t *testing.T) {
	for _, restored := range []bool{false, true} {
		t.Run(fmt.Sprint("restored=", restored), func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) { testBacklogKeepsItsTTL(t, restored) })
		})
	}
}

func testBacklogKeepsItsTTL(t *testing.T, restored bool) {
	brokers := ClusterAt(t, 3, meta.KeptLevel-1)
	for _, b := range brokers {
		b.RestartUpgraded(t, len(brokers))
	}
	s := brokers[0].Service
	DeclareWithDLQ(t, s, "wait", fieldtable.Table{})
	setPolicy(t, s, "wait", false, map[string]any{"message-ttl": 120_000})
	PublishBodies(t, s, "wait", "", "old")
	if restored {
		Configure(t, s, "wait", config.RestoreHold, config.HoldExpiry)
	}

	// The leader's queue engine stops before the upgrade, and its successor is elected afterward.
	old := LeaderOf(t, brokers, KeyOf(s, "wait"))
	other := brokers[old.ID%3]
	time.Sleep(time.Second)
	old.Stop()
	other.RaiseLevel(t)
	if restored { // a restored cluster has not seen the policies of the backup's version
		policy := meta.QueuePolicy{Pattern: "^none$", ApplyTo: "all", Definition: `{"max-length":1}`}
		set := meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "unrelated"}, Policy: policy}
		Succeeds(t, other.Node.Metadata.Change(t.Context(), set)...)
	}
	old.Kill()

	time.Sleep(time.Minute)
	if restored {
		Configure(t, other.Service, "wait", config.RestoreHold, config.HoldNone)
	}
	time.Sleep(2 * time.Minute)
	WantDeadLetter(t, GetOne(t, other.Service, "dead", Acked), "old", "wait", "expired")
}

func TestTemporaryQueueLeavesNoQueueBehindWhenItsPolicyIsDeleted(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "replies", Exclusive: true, Owner: "client"})
		testkit.Must(t, err)
		setPolicy(t, s, "replies", false, map[string]any{"message-ttl": 1, "dead-letter-exchange": "none"})
		PublishBodies(t, s, "replies", "", "m")
		l := LeadershipNamed(t, s, "replies")
		testkit.Until(t, "the dead letter waits", func() bool { return l.Report().Stalled != "" })

		Succeeds(t, s.DeletePolicy(t.Context(), "/", "replies"))
		time.Sleep(5 * time.Second)
		if s.Node.Image().Queue("/", "%DLQ%replies") != nil {
			t.Fatal("the temporary queue has got a durable dead-letter queue")
		}
		wantDropped(t, s, "replies", "dead_letter_refused:1 ")
	})
}

func TestExpiresCountsFromTheChangeOfPolicy(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareQueues(t, s, "nightly")
		PublishBodies(t, s, "nightly", "", "a", "b")
		time.Sleep(time.Minute)

		setPolicy(t, s, "nightly", false, map[string]any{"expires": 30_000})
		time.Sleep(29 * time.Second)
		if s.Node.Image().Queue("/", "nightly") == nil {
			t.Fatal("the queue was deleted less than 30 s after its policy was set")
		}
		wantDropped(t, s, "nightly", "queue_deleted:2 ")
	})
}

func TestDeletedTemporaryQueueCountsItsMessages(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "replies", Exclusive: true, Owner: "client"})
		testkit.Must(t, err)
		PublishBodies(t, s, "replies", "", "a", "b", "c")
		s.ConnectionClosed("client")
		wantDropped(t, s, "replies", "queue_deleted:3 ")
	})
}

func TestOperatorPolicyHolds(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		for name, arguments := range map[string]fieldtable.Table{
			"wide":     {"x-partitions": int32(4)},
			"dropping": {"x-queue-type": "quorum", "x-overflow": "drop-head"},
			"waiting": {
				"x-message-ttl": int32(1), "x-dead-letter-exchange": "none", "x-dead-letter-strategy": "at-least-once",
			},
		} {
			DeclareDurable(t, s, name, arguments)
			setPolicy(t, s, name, true, map[string]any{"max-length": 8, "overflow": "reject-publish"})
			accepted := 0
			for range 4 * StickyMessages / 8 {
				accepted += stored(publishMany(t, s, name, make([]wire.Properties, 8)...))
				time.Sleep(50 * time.Millisecond)
			}
			if accepted >= 16 {
				t.Errorf("the queue %s has accepted %d messages, want about 8", name, accepted)
			}
		}

		DeclareDurable(t, s, "retried", fieldtable.Table{"x-queue-type": "quorum", "x-retries": int32(9)})
		setPolicy(t, s, "retried", true, map[string]any{"delivery-limit": 0})
		PublishBodies(t, s, "retried", "", "m")
		GetOne(t, s, "retried", Modified)
		LeadershipNamed(t, s, "%DLQ%retried")
	})
}

func TestFullLedgersRefuseHalfMessagesButNotTheirDecisions(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareQueues(t, s, "paid", "checks")
		DeclareDurable(t, s, "pending", fieldtable.Table{
			meta.ForwardExchange: "", meta.ForwardKey: "paid", meta.HalfCheck: "checks", "x-half-check-after": Never,
		})
		half := wire.Properties{Headers: fieldtable.Table{"balsa-half-id": "7"}}
		fillLedger(t, s, "pending", half)
		testkit.Until(t, "the index is counted", func() bool { return s.Memory.Stored() > 200*largeLedger })

		s.Memory.AddStored(s.Memory.StoredLimit())
		commit := wire.Properties{Headers: fieldtable.Table{"balsa-half-id": "7", "balsa-half-decision": "commit"}}
		got, want := publishMany(t, s, "pending", half, commit), []error{rpc.ErrLedgersFull, nil}
		if !slices.Equal(got, want) {
			t.Errorf("a half message and a decision got %v, want %v", got, want)
		}
	})
}

func TestConsumerWithoutAPrefetchPausesWhileLedgersAreFull(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const backlog = 5000
		b := &Broker{Service: OneBroker(t, meta.BalsaLevel)}
		key := NewQueue(t, b, "work")
		PublishAll(t, b, key, make([][]byte, backlog)...)
		room := b.Memory.StoredLimit()
		b.Memory.AddStored(room)

		c, _ := Subscribe(t, b, key, 0)
		taken := 0
		for range 50 {
			taken += len(c.Take(backlog))
			time.Sleep(100 * time.Millisecond)
		}
		if taken == 0 || taken > backlog/2 || b.Memory.StoredLevel() != memory.StoredFull {
			t.Errorf("the consumer has taken %d of %d messages, want only its first window", taken, backlog)
		}

		b.Memory.AddStored(-room)
		testkit.Until(t, "the consumer continues", func() bool {
			taken += len(c.Take(backlog))
			return taken == backlog
		})
		c.Close()
		_, err := b.PurgeQueue(t.Context(), "/", "work", "")
		testkit.Must(t, err)
		AwaitDrained(t, b.Service, "work")
		testkit.Until(t, "the memory is released", func() bool { return b.Memory.Stored() == 0 })
	})
}

func TestAnyQueueDelaysTheRecordOfAKafkaProducer(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		b := &Broker{Service: OneBroker(t, meta.BalsaLevel)}
		key := NewQueue(t, b, "work")
		if !b.ExpectAdmission(key) {
			t.Fatal("the queue is not ready for a delayed record")
		}
		Succeeds(t, b.Store(t.Context(), key, KafkaBatch("later", message.HeaderDelay, "300000")))
		Succeeds(t, b.Store(t.Context(), key, KafkaBatch("now", message.HeaderXDelay, "300000")))
		WantText(t, string(GetOne(t, b.Service, "work", Acked).Message.Body), "now")
		WantEmpty(t, b.Service, "work")
	})
}

func TestDefaultDeliveryLimitDropsNothingThroughARetryQueue(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "work", fieldtable.Table{
			"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "wait",
		})
		DeclareDurable(t, s, "wait", fieldtable.Table{
			"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work",
		})
		PublishBodies(t, s, "work", "", "poison")
		for range 21 {
			GetOne(t, s, "work", Modified)
		}
		LeadershipNamed(t, s, "%DLQ%wait")
		WantDeadLetter(t, GetOne(t, s, "%DLQ%wait", Acked), "poison", "wait", "expired")
	})
}

func TestReplyToAClientThatIsGoneIsCounted(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		c, _ := SubscribeAs(t.Context(), t, s, Consume{Queue: ReplyTo, NoAck: true})
		name := c.(*Mailbox).Name()
		PublishBodies(t, s, name, "", "unread")
		c.Close()
		PublishBodies(t, s, name, "", "late")
		wantDropped(t, s, ReplyTo, "reply_lost:2 ")
	})
}
