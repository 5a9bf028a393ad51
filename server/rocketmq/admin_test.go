package rocketmq_test

import (
	"strings"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func expectBody(t *testing.T, response *wire.Command, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(string(response.Body), part) {
			t.Fatalf("code %d (%s), and %s lacks %s", response.Code, response.Remark, response.Body, part)
		}
	}
}

// mqadmin itself runs in integration/clients/rocketmq. Like mqadmin, this test sends each change to every broker.
func TestAdministration(t *testing.T) {
	t.Parallel()
	brokers := start(t, 2)
	clients := []*rocketmqtest.Client{brokers[0].dial(), brokers[1].dial()}
	c, topic, group := clients[0], wire.Text("topic", "orders"), wire.Text("consumerGroup", "g")
	everywhere := func(code wire.Code, fields ...wire.Field) (last *wire.Command) {
		for _, c := range clients {
			last = c.Must(code, nil, fields...)
		}
		return last
	}
	queues := func(n int, more ...wire.Field) []wire.Field {
		return append([]wire.Field{
			topic, wire.Int("readQueueNums", n), wire.Int("writeQueueNums", n),
			wire.Int("perm", 6),
		}, more...)
	}
	everywhere(wire.UpdateAndCreateTopic, queues(1)...)
	everywhere(wire.UpdateAndCreateTopic, queues(2, wire.Text("attributes", "+message.type=FIFO"))...)
	expectBody(t, c.Do(wire.GetTopicConfig, nil, topic), `"readQueueNums":2`)
	everywhere(wire.UpdateAndCreateTopic, queues(1, wire.Int("perm", 4))...)
	expectBody(t, c.Do(wire.GetTopicConfig, nil, topic), `"perm":4,"readQueueNums":2`, `"writeQueueNums":1`)
	expectCode(t, c.Do(wire.SendMessageV2, []byte("x"), rocketmqtest.SendFields("orders", 0)...), wire.NoPermission, "")
	everywhere(wire.UpdateAndCreateTopic, queues(2)...)
	for remark, fields := range map[string][]wire.Field{
		"must be from 1":   queues(2, wire.Int("readQueueNums", 0)),
		"perm must be":     queues(2, wire.Int("perm", 8)),
		"is not supported": queues(2, wire.Text("attributes", "+cleanup.policy=COMPACTION")),
	} {
		expectCode(t, c.Do(wire.UpdateAndCreateTopic, nil, fields...), wire.SystemError, remark)
	}
	expectCode(t, c.Do(wire.UpdateSubscriptionGroup, []byte(`{"groupName":"g"}`)), wire.Success, "")
	expectCode(t, c.Do(wire.UpdateSubscriptionGroup, []byte(`{"groupName":"g","consumeEnable":false}`)),
		wire.SystemError, "default")

	for range 3 {
		c.Send("orders", 1, "x")
	}
	c.Send("orders", 1, "later", "DELAY", "18")
	c.Must(wire.UpdateConsumerOffset, nil, rocketmqtest.QueueFields("g", "orders", 1, wire.Int("commitOffset", 2))...)
	const queue = `{"brokerName":"balsa","queueId":1,"topic":"orders"}:`
	expectBody(t, c.Do(wire.GetTopicStats, nil, topic), queue+`{"lastUpdateTimestamp":1`, `"maxOffset":3,"minOffset":0`)
	expectBody(t, c.Do(wire.GetConsumeStats, nil, group),
		queue+`{"brokerOffset":3,"consumerOffset":2,"lastTimestamp":1`)
	expectText(t, string(c.Must(wire.GetAllTopics, nil).Body), `{"topicList":["%RETRY%g","orders"]}`)
	expectText(t, string(c.Must(wire.QueryTopicConsumers, nil, topic).Body), `{"groupList":["g"]}`)
	expectCode(t, c.Do(wire.GetConsumerConnections, nil, group), wire.ConsumerNotOnline, "")

	member := brokers[1].dial()
	member.Join("member", "g", wire.Subscription{Topic: "orders", Expression: "a || b"})
	next := func() *wire.Command {
		for {
			if request := member.Await(member.Requests); request.Code != wire.NotifyConsumersChanged {
				return request
			}
		}
	}
	expectBody(t, c.Do(wire.GetConsumerConnections, nil, group), `"clientId":"member"`, `"tagsSet":["a","b"]`)

	reset := func(millis int, force string) *wire.Command {
		return everywhere(wire.InvokeResetOffset, topic, wire.Text("group", "g"), wire.Int("timestamp", millis),
			wire.Text("isForce", force))
	}
	expectBody(t, reset(-1, "false"), queue+"2")
	expectBody(t, reset(0, "true"), queue+"0")
	expectBody(t, next(), queue+"2")
	expectBody(t, next(), queue+"0")
	expectText(t, c.Must(wire.QueryConsumerOffset, nil, rocketmqtest.QueueFields("g", "orders", 1)...).Int("offset"),
		"0")

	status := c.Start(wire.GetConsumerRunningInfo, nil, group, wire.Text("clientId", "member"))
	asked := next()
	expectText(t, asked.Code, "307") // and not a repeated reset
	member.Answer(asked, wire.Success, []byte("running"))
	expectBody(t, c.Await(status), "running")
	expectCode(t, c.Do(wire.GetConsumerRunningInfo, nil, wire.Text("consumerGroup", "other"),
		wire.Text("clientId", "member")),
		wire.SystemError, "not connected")

	member.Must(wire.UnregisterClient, nil, group)
	everywhere(wire.DeleteSubscriptionGroup, wire.Text("groupName", "g"), wire.Text("cleanOffset", "true"))
	expectText(t, string(c.Must(wire.GetConsumeStats, nil, group).Body), `{"consumeTps":0,"offsetTable":{}}`)
	everywhere(wire.DeleteTopicInBroker, topic)
	expectCode(t, c.Do(wire.GetRoute, nil, topic), wire.TopicNotExist, "")
	c.Must(wire.GetRoute, nil, wire.Text("topic", "%DELAY%orders")) // As in every protocol, the delayed messages stay.
}
