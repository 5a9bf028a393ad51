package leader_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestDeletedQueueIsCountedOnceWithOrWithoutALeader(t *testing.T) {
	for _, c := range []struct{ asleep, leaderless bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		testbed.SimulateCase(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			brokers := Cluster(t, 3)
			s := brokers[0].Service
			DeclareDurable(t, s, "work", fieldtable.Table{"x-quorum-initial-group-size": int32(2)})
			key := KeyOf(s, "work")
			PublishBodies(t, s, "work", "", "a", "b", "c")
			if c.asleep {
				SetForCluster(t, s, "balsa.replica.sleep.ms", "1000")
				testkit.Until(t, "the queue sleeps", func() bool { return s.Node.Asleep(key.Topic, 0) })
			}
			if c.leaderless {
				old := LeaderOf(t, brokers, key)
				old.Kill()
				s = brokers[old.ID%3].Service
				time.Sleep(20 * time.Second)
			}

			Succeeds(t, s.Node.Admin.DeleteTopics(t.Context(), []meta.TopicID{key.Topic})...)
			time.Sleep(10 * time.Second)
			var counted int64
			for _, b := range brokers {
				counted += b.Drops.Total(drops.QueueDeleted)
			}
			if counted != 3 {
				t.Errorf("the brokers count %d messages of the deleted queue, want 3", counted)
			}
		})
	}
}

// The leader routes dead-lettered and forwarded messages in the virtual host of this name.
func TestDeletedQueueStaysInItsVirtualHost(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 1)
		s, want := brokers[0], meta.QueueName{VHost: "shop", Name: "work"}
		Succeeds(t, s.CreateVHost(t.Context(), want.VHost))
		_, err := s.DeclareQueue(t.Context(), Declare{VHost: want.VHost, Name: want.Name, Durable: true})
		testkit.Must(t, err)
		key := meta.PartitionKey{Topic: s.Node.Image().Queue(want.VHost, want.Name).ID}
		_, err = s.Route(want.VHost, &message.Message{RoutingKey: want.Name}, nil, make(ConfirmChan, 1), 0)
		testkit.Must(t, err)
		l := LeaderOf(t, brokers, key).LeadershipOf(key)

		Succeeds(t, s.Node.Admin.DeleteTopics(t.Context(), []meta.TopicID{key.Topic})...)
		if got := l.Name(); got != want {
			t.Errorf("after its deletion, the queue republishes as %v, want %v", got, want)
		}
	})
}

func TestLostReplyIsCountedInItsVirtualHost(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 2)
		client, server := brokers[0], brokers[1]
		Succeeds(t, client.CreateVHost(t.Context(), "shop"))
		c, err := client.Consume(t.Context(), Consume{VHost: "shop", Queue: ReplyTo, NoAck: true, Wake: func() {}})
		testkit.Must(t, err)
		reply := func() {
			confirmed := make(ConfirmChan, 1)
			_, err := server.Route("shop", &message.Message{RoutingKey: c.(*Mailbox).Name()}, nil, confirmed, 0)
			testkit.Must(t, err)
			testkit.Must(t, <-confirmed)
		}

		reply() // unread
		c.Close()
		reply() // late
		for _, b := range brokers {
			if got := b.Drops.List(); len(got) != 1 || got[0].VHost != "shop" || got[0].Messages != 1 {
				t.Errorf("broker %d has counted %+v, want one reply in shop", b.ID, got)
			}
		}
	})
}

func TestLengthLimitBoundsTheDeadLettersThatWaitInATemporaryQueue(t *testing.T) {
	for limit, value := range map[string]int32{"x-max-length": 3, "x-max-length-bytes": 6} {
		testbed.SimulateCase(t, limit, func(t *testing.T) {
			s := OneBroker(t, meta.BalsaLevel)
			arguments := fieldtable.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
			arguments[limit] = value
			_, err := s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "events", Arguments: arguments})
			testkit.Must(t, err)
			PublishNumbered(t, s, "events", 10, 29, "")
			wantDropped(t, s, "events", "dead_letter_refused:14 ")

			DeclareQueues(t, s, "dead")
			AwaitReady(t, s, "dead", 3)
			AwaitReady(t, s, "events", 3)
		})
	}
}

// A derived queue is never refused, but it keeps its place when its origin is deleted, so their number is bounded.
func TestDerivedQueueCountsAgainstMaxQueues(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		limit := meta.ParameterKey{Component: meta.VHostLimit, VHost: "/", Name: meta.MaxQueuesLimit}
		Succeeds(t, s.Node.Admin.SetParameters(t.Context(), meta.Parameter{ParameterKey: limit, Value: "1"}))
		DeclareDurable(t, s, "work", fieldtable.Table{"x-dead-letter-exchange": "missing"})
		PublishBodies(t, s, "work", "", "m")
		GetOne(t, s, "work", Rejected)
		AwaitDrained(t, s, "work")

		_, err := s.DeleteQueue(t.Context(), "/", "work", "", false, false)
		testkit.Must(t, err)
		_, err = s.DeclareQueue(t.Context(), Declare{VHost: "/", Name: "next", Durable: true})
		WantRefusal(t, err, refusal.Invalid, "queue limit")
	})
}
