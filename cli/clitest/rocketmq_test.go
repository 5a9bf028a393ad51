package clitest

import (
	"strings"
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

func TestEachKeyOfARocketMQMessageIsFound(t *testing.T) {
	t.Parallel()
	nameServer := loopback.Fixed(t)
	address, _ := runBroker(t, map[string]string{
		"balsa.rocketmq.listen": "PLAINTEXT://" + nameServer, "balsa.rocketmq.gateway.port": "0",
	})
	c := commands{t, address}
	c.must("topic create orders -p 1")
	client := rocketmqtest.Dial(t, nameServer)
	client.Send("orders", 0, "tea", "KEYS", "k1 k2")
	client.Send("orders", 0, "salt", "KEYS", "k22")
	c.feed("produce orders --key-separator :", "k1 k2:milk\n") // A Kafka key is one value.

	for _, line := range []string{"consume orders --key k2", "queue find orders --key k2"} {
		if out := c.must(line, "tea"); strings.Contains(out, "salt") || strings.Contains(out, "milk") {
			t.Errorf("balsa %s finds too much:\n%s", line, out)
		}
	}
}
