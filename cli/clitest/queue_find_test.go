package clitest

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A person looks for a message, and learns which client had it.
func TestFindAndTraceCommands(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare jobs")
	c.must("exchange bind amq.topic jobs --key #")
	c.feed("publish amq.topic --key ann --message-id order-7", "tea\x1b[2J\n")
	c.feed("publish amq.topic --key bob", "milk\n")

	conn, err := amqp.DialConfig("amqp://packer:x@"+address+"/", amqp.Config{Properties: amqp.Table{"connection_name": "line-3"}})
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Qos(1, 0, false)
	}
	testkit.Must(t, err)
	messages, err := ch.Consume("jobs", "worker-1", false, false, false, false, nil)
	testkit.Must(t, err)
	<-messages
	c.must("queue find jobs", `held ann order-7 7 tea\x1b[2J`, "ready bob - 4 milk")
	conn.Close()
	c.awaits("queue find jobs --key ann", "ready")
	c.must("get jobs --ack")
	c.awaits("queue find jobs --key ann", "settled")
	c.must("queue trace jobs --message-id order-7", "partition 0, offset 0, message ID order-7, key ann: settled",
		"delivered delivery 1 to consumer worker-1 at broker 1, user packer, from 127.0.0.1:", ", connection line-3",
		"failed failure 1, the consumer or its connection has ended", "repeated delivery 2 to basic.get at broker 1")
	c.must("queue trace jobs --offset 0 -o json", `"consumer_tag": "worker-1"`, `"complete": true`)
	c.must("queue find jobs --since 1h --count 1 -o json", `"message_id": "order-7"`)
	c.fails("queue find jobs --message-id order-8", base.ExitNotFound, "no such message in jobs, among 2 messages")
	c.fails("queue find jobs --since someday", base.ExitUsage, "--since")
	c.fails("queue trace nope", base.ExitNotFound, "there is no queue nope")

	c.must("topic create events --partitions 3")
	c.feed("produce events --key-separator :", "a:1\nb:2\na:3\n")
	c.must("queue find events --key a", "- a - 1 1", "- a - 1 3")
	c.fails("queue trace events", base.ExitFailed, "is a stream")
}
