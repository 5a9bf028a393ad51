package rocketmq_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

type route struct {
	BrokerDatas []struct{ BrokerAddrs map[string]string }
	QueueDatas  []struct {
		BrokerName                          string
		ReadQueueNums, WriteQueueNums, Perm int
	}
}

func fetchRoute(t testing.TB, c *rocketmqtest.Client, topic string) (r route) {
	t.Helper()
	testkit.Must(t, wire.ReadJSON(c.Must(wire.GetRoute, nil, wire.Text("topic", topic)).Body, &r))
	return r
}

// routeOf returns the name, the queues to read and to write, and the permissions of each broker in a route.
func routeOf(t testing.TB, c *rocketmqtest.Client, topic string) (brokers []string) {
	t.Helper()
	for _, q := range fetchRoute(t, c, topic).QueueDatas {
		brokers = append(brokers, fmt.Sprintf("%s %d %d %d", q.BrokerName, q.ReadQueueNums, q.WriteQueueNums, q.Perm))
	}
	return brokers
}

// placeTopic creates a topic whose partitions have these replicas.
func (b *broker) placeTopic(name string, replicas ...[]int32) {
	b.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for i, nodes := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: nodes})
	}
	request := &kmsg.CreateTopicsRequest{TimeoutMillis: 120_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	response, err := request.RequestWith(b.t.Context(), b.kafkaClient())
	testkit.Must(b.t, err)
	testkit.Must(b.t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

func awaitRouteOfSize(t *testing.T, c *rocketmqtest.Client, topic string, brokers int) (r route) {
	t.Helper()
	testkit.UntilOK(t, "the route lists the live brokers", func() error {
		if r = fetchRoute(t, c, topic); len(r.BrokerDatas) != brokers {
			return fmt.Errorf("it is %+v", r)
		}
		return nil
	})
	return r
}

func TestRuleR2QueuesToReadNeverChange(t *testing.T) {
	t.Parallel()
	brokers := start(t, 3)
	brokers[0].placeTopic("orders", []int32{1}, []int32{3})
	c := brokers[0].dial()
	for live := 3; live >= 2; live-- {
		r := awaitRouteOfSize(t, c, "orders", live)
		expectText(t, r.QueueDatas[0], "{balsa 2 2 6}")
		addresses := map[string]bool{}
		for i, q := range r.QueueDatas {
			if i > 0 {
				expectText(t, []int{q.ReadQueueNums, q.WriteQueueNums, q.Perm}, "[0 2 2]")
			}
			address := r.BrokerDatas[i].BrokerAddrs["0"]
			addresses[address] = true
			rocketmqtest.Dial(t, address).Send("orders", 0, "any gateway takes it")
		}
		expectText(t, len(addresses), fmt.Sprint(live))
		expectText(t, awaitRouteOfSize(t, brokers[1].dial(), "orders", live), fmt.Sprint(r))
		brokers[2].stop()
	}
}

func TestRuleR1SendIsAnsweredAfterItsCommit(t *testing.T) {
	t.Parallel()
	brokers := start(t, 3)
	brokers[0].placeTopic("orders", []int32{1}, []int32{3})
	c := brokers[0].dial()
	c.Send("orders", 0, "the gateway has its producer IDs")
	brokers[2].stop()
	pending := c.Start(wire.SendMessageV2, []byte("pending"), rocketmqtest.SendFields("orders", 1)...)
	c.Send("orders", 0, "another partition is not held up")
	if len(pending) > 0 {
		// A slow machine may have let the send time out.
		expectCode(t, <-pending, wire.ServiceNotAvailable, "may be stored later")
		return
	}
	brokers[2].launch()
	if response := c.Await(pending); response.Code != wire.Success {
		expectCode(t, response, wire.ServiceNotAvailable, "may be stored later")
	}
	testkit.Must(t, brokers[2].WaitReady(t.Context()))
	expectText(t, bodiesOf(c.Pull("g", "orders", 1, 0)), "[pending]")

	// The producer confirms the messages of a deleted topic without storing them.
	brokers[2].stop()
	pending = c.Start(wire.SendMessageV2, []byte("lost"), rocketmqtest.SendFields("orders", 1)...)
	c.Send("orders", 0, "the send before this one has started")
	_, err := brokers[0].admin().DeleteTopic(t.Context(), "orders")
	testkit.Must(t, err)
	if response := c.Await(pending); response.Code != wire.ServiceNotAvailable {
		expectCode(t, response, wire.TopicNotExist, "orders")
	}
}

func TestWaitingPullFollowsTheLeader(t *testing.T) {
	t.Parallel()
	brokers := start(t, 3)
	brokers[0].placeTopic("orders", []int32{3, 2, 1})
	c := brokers[0].dial()
	c.Send("orders", 0, "first")
	waiting := c.Start(wire.PullMessage, nil, rocketmqtest.PullFields("g", "orders", 0, 1)...)
	brokers[0].awaitMetric("balsa_rocketmq_waiting_pulls", 1)
	brokers[2].stop()
	brokers[1].dial().Send("orders", 0, "second")
	expectText(t, bodiesOf(c.Messages(c.Await(waiting))), "[second]")
}

func TestMembersAreTheUnionOfAllBrokers(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	a, b, both := brokers[0].dial(), brokers[1].dial(), []*rocketmqtest.Client{brokers[0].dial(), brokers[1].dial()}
	group := wire.Text("consumerGroup", "g")
	expectCode(t, a.Do(wire.GetConsumerList, nil, group), wire.SystemError, "no members")
	awaitMembers := func(want ...string) {
		t.Helper()
		testkit.UntilOK(t, "the group has its members", func() error {
			var list wire.ConsumerList
			if err := wire.ReadJSON(a.Must(wire.GetConsumerList, nil, group).Body, &list); !slices.Equal(list.ClientIDs,
				want) {
				return errors.Join(err, fmt.Errorf("they are %v", list.ClientIDs))
			}
			return nil
		})
	}
	notified := func() {
		t.Helper()
		request := a.Await(a.Requests)
		expectText(t, fmt.Sprint(request.Code, request.IsOneWay(), request.Text("consumerGroup") == "g"),
			"40 true true")
	}
	a.Join("a", "g")
	notified()
	b.Join("b", "g")
	both[0].Join("c", "g")
	both[1].Join("c", "g")
	notified()
	awaitMembers("a", "b", "c")
	both[1].Close()
	both[0].Must(wire.UnregisterClient, nil, group)
	notified()
	awaitMembers("a", "b")
}

func TestBrokerNameIsASetting(t *testing.T) {
	t.Parallel()
	c := start(t, 2, "balsa.rocketmq.broker.name=east@shop")[0].dial()
	c.Send("orders", 0, "tea")
	names := awaitRouteOfSize(t, c, "orders", 2).QueueDatas
	if names[0].BrokerName != "east@shop" || !strings.HasPrefix(names[1].BrokerName, "east@shop-") {
		t.Errorf("the route has %+v", names)
	}
	expectBody(t, c.Must(wire.GetTopicStats, nil, wire.Text("topic", "orders")), `"brokerName":"east@shop"`)
}
