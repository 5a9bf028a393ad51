package clitest

import (
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

func TestCommandsRefuseWhatBelongsToRocketMQClients(t *testing.T) {
	t.Parallel()
	nameServer := loopback.Fixed(t)
	address, _ := runBroker(t, map[string]string{
		"balsa.rocketmq.listen": "PLAINTEXT://" + nameServer, "balsa.rocketmq.gateway.port": "0",
	})
	c := commands{t, address}
	c.must("topic create orders")
	client := rocketmqtest.Dial(t, nameServer)
	client.Send("orders", 0, "half", "UNIQ_KEY", "A", "TRAN_MSG", "true")
	c.fails("queue commit %HALF%producers A", base.ExitFailed, "only a producer")
	c.fails("queue delete %HALF%producers --if-empty", base.ExitFailed, "'%HALF%producers' not empty")

	client.Must(wire.UpdateConsumerOffset, nil,
		rocketmqtest.QueueFields("g", "orders", 0, wire.Int("commitOffset", 0))...)
	client.Join("member", "g", wire.Subscription{Topic: "orders"})
	c.fails("group delete-offsets g --topic orders", base.ExitFailed, "orders: ")
}
