//go:build linux

package simulation

import (
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// rocketMQGroup consumes a new topic with a new group, on a new connection.
func (u *tenant) rocketMQGroup(name string) {
	conn, err := u.host.Dial(u.t.Context(), u.broker.rocketMQAddress())
	u.must(err)
	c := rocketmqtest.New(withoutCleanup{u.t}, conn)
	defer c.Close()
	u.newTopic(name)
	u.produce(name)
	c.Send(name, 0, "body", "KEYS", name, "TAGS", name)
	c.Join(name, name, wire.Subscription{Topic: name, Type: "TAG", Expression: name})
	queues := []wire.MessageQueue{{BrokerName: "balsa", Topic: name}}
	c.Must(wire.LockBatch, wire.JSON(wire.LockRequest{Group: name, ClientID: name, Queues: queues}))
	c.Pull(name, name, 0, 1)
	c.Must(wire.UpdateConsumerOffset, nil, rocketmqtest.QueueFields(name, name, 0, wire.Int("commitOffset", 2))...)
	c.Start(wire.PullMessage, nil, rocketmqtest.PullFields(name, name, 0, 2)...) // It waits until the end.
	c.Must(wire.DeleteSubscriptionGroup, nil, wire.Text("groupName", name), wire.Text("cleanOffset", "true"))
	c.Must(wire.DeleteTopicInBroker, nil, wire.Text("topic", name))
}

// withoutCleanup keeps the test from holding on to closed clients.
type withoutCleanup struct{ testing.TB }

func (withoutCleanup) Cleanup(func()) {}
