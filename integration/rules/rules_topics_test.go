//go:build integration

package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	rocket "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// registerSchema registers Avro's type string, and returns its ID.
func (c *cell) registerSchema(subject string) uint32 {
	var registered struct{ ID uint32 }
	path := "/registry/subjects/" + subject + "/versions"
	c.must(c.api(root, http.MethodPost, path, object{"schema": `"string"`}, &registered))
	return registered.ID
}

func schemaIsValidated(c *cell) {
	d := c.topic(1, "confluent.value.schema.validation=true")
	header := binary.BigEndian.AppendUint32([]byte{0}, c.registerSchema(d.name+"-value"))
	valid := message{body: string(header) + "\x04ok"}
	send := c.sender(ordinaryUser(c), d)

	c.succeeds("sending with a registered schema", send.of(valid))
	c.refused("sending without a schema", send.of(forbidden))
	c.expectStored(d, valid.body)
}

func compactedTopicNeedsKey(c *cell) {
	d := c.topic(1, "cleanup.policy=compact")
	keyed := c.routed(d, allowed.body)
	send := c.sender(ordinaryUser(c), d)

	c.succeeds("sending with a key", send.of(keyed))
	c.refused("sending without a key", send.of(forbidden))
	c.expectStored(d, keyed.body)
	if got := string(c.records(d)[0].Key); got != keyed.key {
		c.Fatalf("the stored key is %q, want %q", got, keyed.key)
	}
}

func topicCompresses(c *cell) {
	user := ordinaryUser(c)
	for setting, want := range map[string]kgo.CompressionCodecType{"producer": kgo.CodecNone, "zstd": kgo.CodecZstd} {
		d := c.topic(1, "compression.type="+setting)
		c.succeeds("sending without compression", c.sender(user, d).of(bulky))
		c.expectStored(d, bulky.body)
		if got := c.records(d)[0].Attrs.CompressionType(); got != uint8(want) {
			c.Errorf("with compression.type=%s, the stored batch has the codec %d, want %d", setting, got, want)
		}
	}
}

func sizeIsLimited(c *cell) {
	d := c.topic(1, fmt.Sprint("max.message.bytes=", len(bulky.body)-1))
	send := c.activeSender(ordinaryUser(c), d)

	c.refused("sending more than max.message.bytes", send.of(bulky))
	c.expectStored(d, allowed.body)
}

func declaredDestinationAccepts(sizeBytes int) check {
	return func(c *cell) {
		user := ordinaryUser(c)
		d := named(uniqueName("declared"))
		m := c.manager(user)
		c.succeeds("declaring", func() error { return m.declare(d.name, 1) })
		c.expectAccepts(user, d, sizeBytes)
	}
}

// implicitTopicAccepts checks a topic that the first send or `balsa zeromq bind` creates.
func implicitTopicAccepts(sizeBytes int) check {
	return func(c *cell) { c.expectAccepts(ordinaryUser(c), named(uniqueName("implicit")), sizeBytes) }
}

func (c *cell) expectAccepts(user login, d *destination, sizeBytes int) {
	send := c.activeSender(user, d)
	large := message{body: strings.Repeat("x", sizeBytes)}
	c.succeeds(fmt.Sprintf("sending %d bytes", sizeBytes), send.of(large))
	c.expectStored(d, allowed.body, large.body)
}

// closedToClients checks a destination to which not even a super user may write.
func closedToClients(find kind) check {
	return func(c *cell) {
		c.activeSender(root, topic(c))
		d := find(c)
		c.expectNothingForbidden(d) // This also waits until the topic exists.

		// Some of these topics are compacted, and would refuse any message without a key.
		c.refused("sending to "+d.name, c.sender(root, d).of(message{key: "key", body: forbidden.body}))
		c.expectNothingForbidden(d)
	}
}

func internalTopicGetsNoPort(c *cell) {
	c.activeSender(root, topic(c))
	d := internalTopic(c)
	c.refused("binding a port to "+d.name, func() error { return c.expose(d) })
}

func mirroredTopic(*cell) *destination { return named("mirrored") }

func registryTopic(c *cell) *destination {
	c.registerSchema(uniqueName("subject"))
	return named("_schemas")
}

func internalTopic(c *cell) *destination {
	_, err := c.admin.FetchOffsets(c.Context(), "any") // The first use of a group creates the topic.
	if !errors.Is(err, kerr.GroupIDNotFound) {
		c.must(err)
	}
	return named("__consumer_offsets")
}

// brokerOnlyQueue returns the queue for status checks that a RocketMQ group gets with its first half message.
func brokerOnlyQueue(c *cell) *destination {
	client, err := dialRocketMQ(c, root)
	c.must(err)
	client.Send(topic(c).name, 0, "half",
		"TRAN_MSG", "true", "PGROUP", rocketmqtest.ProducerGroup, rocket.PropertyID, uniqueName("id"))
	return c.derivedQueue(rocket.CheckPrefix + rocketmqtest.ProducerGroup)
}

// derivedQueue returns a queue that the broker has created, and whose topic has another name.
func (c *cell) derivedQueue(name string) *destination {
	var described struct{ Topic string }
	c.must(c.api(root, http.MethodGet, queuePath(name), nil, &described))
	return &destination{name: name, topic: described.Topic, isQueue: true}
}
