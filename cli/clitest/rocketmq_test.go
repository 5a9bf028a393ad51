package clitest

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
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

func TestGroupOfGRPCConsumersIsShownResetAndRedriven(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, map[string]string{
		"balsa.rocketmq.listen":       loopback.Any(t),
		"balsa.rocketmq.gateway.port": "0",
		"balsa.http.listen":           loopback.Any(t),
	})
	c, client := commands{t, b.Address}, rocketmqtest.DialGRPC(b.RocketMQGRPCAddress())
	defer client.Close()
	receive := func(count int) (all []*messaging.Message) {
		testkit.Until(t, "the messages arrive", func() bool {
			r := rocketmqtest.ReceiveRequest("billing", "orders", time.Hour, time.Second)
			r.BatchSize = int32(count - len(all))
			some, _ := client.Receive(t.Context(), r)
			all = append(all, some...)
			return len(all) == count
		})
		return all
	}
	c.must("topic create orders -p 1")
	c.feed("produce orders", "slow\ndead\ndone\nnew\n")

	// The oldest message keeps the committed offset at 0.
	messages := receive(3)
	testkit.Must(t, client.Ack(t.Context(), "billing", messages[2]))
	testkit.Must(t, client.Do(t.Context(), "ForwardMessageToDeadLetterQueue",
		&messaging.ForwardMessageToDeadLetterQueueRequest{
			Group: rocketmqtest.Name("billing"), Topic: messages[1].Topic,
			ReceiptHandle: messages[1].SystemProperties.ReceiptHandle,
		}))
	c.must("group list", "billing", "rocketmq")
	c.must("group describe billing", "invisible: 1 dead letters: 1 (queue %DLQ%billing)")
	c.must("group describe billing -o json", `"total_lag": 2`, `"invisible": 1`)
	response, err := http.Get("http://" + b.HTTPAddress() + "/console/group?group=billing")
	testkit.Must(t, err)
	defer response.Body.Close()
	page, _ := io.ReadAll(response.Body)
	if !regexp.MustCompile(`(?s)Invisible</dt><dd>1<.*Dead letters</dt><dd><a [^>]*>1<`).Match(page) {
		t.Errorf("the console does not show the counts:\n%s", page)
	}

	c.must("queue redrive %DLQ%billing")
	got := receive(2)
	if both := string(got[0].Body) + string(got[1].Body); both != "deadnew" && both != "newdead" {
		t.Errorf("received %q and %q after the redrive, want dead and new", got[0].Body, got[1].Body)
	}

	c.must("group reset-offsets billing --topic orders --to-start --execute")
	c.must("group describe billing -o json", `"lag": 4`)
	if first := receive(4)[0]; first.SystemProperties.DeliveryAttempt != 1 {
		t.Errorf("the attempt after a reset is %d, want 1", first.SystemProperties.DeliveryAttempt)
	}
}
