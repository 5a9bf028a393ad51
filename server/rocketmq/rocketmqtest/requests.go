package rocketmqtest

import (
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// ProducerGroup is the group of all sends.
const ProducerGroup = "producers"

// Properties encodes alternating names and values.
func Properties(pairs ...string) (p wire.Properties) {
	for i := 0; i+1 < len(pairs); i += 2 {
		p = wire.AppendProperty(p, pairs[i], pairs[i+1])
	}
	return p
}

// SendFields returns the fields of SendMessageV2 and SendBatchMessage. If a name is repeated, the last value applies,
// so callers may append to the result.
func SendFields(topic string, queue int, properties ...string) []wire.Field {
	return []wire.Field{
		wire.Text("a", ProducerGroup), wire.Text("b", topic), wire.Text("c", wire.DefaultTopic), wire.Int("d", 4),
		wire.Int("e", queue), wire.Int("f", 0), wire.Int("g", int64(1_700_000_000_000)), wire.Int("h", 0),
		wire.Text("i", string(Properties(properties...))), wire.Int("j", 0),
	}
}

// Send stores a message with the properties, given as alternating names and values, and returns the response.
func (c *Client) Send(topic string, queue int, body string, properties ...string) *wire.Command {
	c.t.Helper()
	return c.Must(wire.SendMessageV2, []byte(body), SendFields(topic, queue, properties...)...)
}

// QueueFields returns the fields that name a queue and a consumer group, followed by more.
func QueueFields(group, topic string, queue int, more ...wire.Field) []wire.Field {
	fields := []wire.Field{wire.Text("consumerGroup", group), wire.Text("topic", topic), wire.Int("queueId", queue)}
	return append(fields, more...)
}

// PullFields returns the fields of a pull that waits for messages, followed by more.
func PullFields(group, topic string, queue int, offset int64, more ...wire.Field) []wire.Field {
	return append(QueueFields(group, topic, queue, wire.Int("queueOffset", offset), wire.Int("maxMsgNums", 32),
		wire.Int("sysFlag", wire.PullWaits), wire.Int("suspendTimeoutMillis", 60_000)), more...)
}

// Pull waits for the next messages of a queue.
func (c *Client) Pull(group, topic string, queue int, offset int64) []wire.Message {
	c.t.Helper()
	return c.Messages(c.Must(wire.PullMessage, nil, PullFields(group, topic, queue, offset)...))
}

// Messages decodes the messages in the body of a command.
func (c *Client) Messages(command *wire.Command) (messages []wire.Message) {
	c.t.Helper()
	for rest := command.Body; len(rest) > 0; {
		m, after, err := wire.ReadMessage(rest)
		testkit.Must(c.t, err)
		messages, rest = append(messages, m), after
	}
	return messages
}

// Heartbeat returns the body of a heartbeat of a push consumer.
func Heartbeat(clientID, group string, subscriptions ...wire.Subscription) []byte {
	return wire.JSON(wire.Heartbeat{ClientID: clientID, Consumers: []wire.Consumer{{
		Group: group, ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING", From: "CONSUME_FROM_LAST_OFFSET",
		Subscriptions: subscriptions,
	}}})
}

// Join makes the connection a member of a consumer group, and of no other group.
func (c *Client) Join(clientID, group string, subscriptions ...wire.Subscription) {
	c.t.Helper()
	c.Must(wire.SendHeartbeat, Heartbeat(clientID, group, subscriptions...))
}
