//go:build integration

package rules

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	rocket "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// poison is the body that a worker cannot process.
var poison = strings.Repeat("poison ", readerLimitBytes)

// redeliveries is the delivery limit, or the number of retries, of the queues that the checks declare.
const redeliveries = 2

func deliveryLimit(how failure) check {
	return func(c *cell) { c.expectDeadLetter(how, object{"x-delivery-limit": redeliveries}) }
}

func retriesEnd(how failure) check {
	return func(c *cell) { c.expectDeadLetter(how, object{"x-retries": redeliveries, "x-delayed-retry-min": 10}) }
}

func (c *cell) expectDeadLetter(how failure, arguments object) {
	dead := topic(c)
	arguments["x-dead-letter-exchange"] = ""
	arguments["x-dead-letter-routing-key"] = dead.name
	from := source{destination: c.declare(arguments), failure: how}

	const want = 1 + redeliveries
	if got := c.failUntil(from, want, func() bool { return len(c.stored(dead)) > 0 }); got != want {
		c.Errorf("the message was dead-lettered after %d deliveries, want %d", got, want)
	}
	c.expectStored(dead, poison)
}

// A queue that `balsa zeromq bind` creates must not let one request end workers forever.
func implicitQueueLimitsDeliveries(c *cell) {
	const deliveriesOfQuorumQueue = 21
	d := named(uniqueName("implicit"))
	d.isQueue = true
	c.failUntil(source{destination: d, failure: rejects}, deliveriesOfQuorumQueue, func() bool {
		var found struct{ Messages []struct{ State string } }
		c.must(c.api(root, http.MethodGet, queuePath(d.name)+"/find?offset=0", nil, &found))
		return len(found.Messages) == 0 || found.Messages[0].State == "settled"
	})
}

// failUntil stores poison, and lets a worker fail it until it is removed. The worker must then get the next message.
// failUntil returns the number of failed deliveries, which must not exceed limit.
func (c *cell) failUntil(from source, limit int64, removed func() bool) int64 {
	user := ordinaryUser(c)
	c.must(c.expose(from.destination))
	c.store(from.destination, 0, poison)

	var failures atomic.Int64
	result := make(chan error, 1)
	go func() { result <- c.work(user, from, func() bool { return failures.Add(1) <= limit }) }()
	c.until("the failing message leaves its queue", func() bool { return len(result) > 0 || removed() })

	c.store(from.destination, 0, allowed.body)
	c.succeeds(fmt.Sprintf("receiving the next message after at most %d failed deliveries", limit),
		func() error { return <-result })
	return failures.Load()
}

// work fails every delivery of poison while mayFail allows it, and returns nil at the first other message.
func (c *cell) work(user login, from source, mayFail func() bool) error {
	receive, err := drivers[c.frontEnd].reader(c, user, from)
	for err == nil {
		// A reader that has announced its size limit gets an error instead of the message.
		d, ended := receive()
		switch {
		case ended != nil && from.failure != limitsSize:
			return ended
		case d.body == allowed.body:
			return nil
		case !mayFail():
			return errors.New("the failing message was delivered once more")
		case d.fail != nil:
			err = d.fail()
		}

		// The worker keeps its connection if it can, because closing it would also count as a failure.
		if ended != nil || c.frontEnd == zeroMQ {
			receive, err = drivers[c.frontEnd].reader(c, user, from)
		}
	}
	return err
}

// A RocketMQ consumer sends a failed message back, and reads it again from its group's retry topic.
func sendBacksEnd(c *cell) {
	d := topic(c)
	c.store(d, 0, poison)
	client, err := dialRocketMQ(c, ordinaryUser(c))
	c.must(err)

	group := uniqueName("group")
	for _, name := range []string{d.name, rocket.RetryPrefix + group} {
		c.succeeds("failing the message of "+name, func() error {
			m, err := client.pull(group, name, 0, 0)
			if err != nil {
				return err
			}
			_, err = client.call(rocket.ConsumerSendBack, "", rocket.Text("group", group),
				rocket.Text("originTopic", d.name), rocket.Int("offset", m.Position),
				rocket.Int("delayLevel", 1), rocket.Int("maxReconsumeTimes", 1))
			return err
		})
	}
	c.expectStored(c.derivedQueue(rocket.DLQPrefix+group), poison)
}

// groupRetriesEnd checks that a POP consumer's message becomes a dead letter after the retries of its group.
func groupRetriesEnd(c *cell) {
	d := topic(c)
	c.must(c.balsa(c.Context(), "config", "set", "--group", grpcGroup(d), "balsa.rocketmq.retries=1"))
	c.store(d, 0, poison)
	receive := c.reader(ordinaryUser(c), source{destination: d})
	for range 2 {
		c.succeeds("failing the message", func() error {
			got, err := receive()
			if err != nil {
				return err
			}
			return got.fail()
		})
	}

	c.store(d, 0, allowed.body)
	c.expectDelivery(receive, allowed.body)
	c.expectStored(c.derivedQueue(rocket.DLQPrefix+grpcGroup(d)), poison)
}

func readerSeesKey(c *cell) {
	d := topic(c)
	receive := c.reader(ordinaryUser(c), source{destination: d})

	m := c.routed(d, "from AMQP")
	c.produce(&kgo.Record{Topic: d.topic, Key: []byte(m.key), Value: []byte("from Kafka")})
	c.publish(root, d, m)

	for _, body := range []string{"from Kafka", m.body} {
		if got := c.expectDelivery(receive, body).key; got != m.key {
			c.Errorf("the message %s arrived with the key %q, want %q", body, got, m.key)
		}
	}
}

// unevenTopic returns a topic whose reader has stopped at offset 2 of partition 0, and at offset 1 of partition 1.
func (c *cell) unevenTopic() *destination {
	d := c.topic(2)
	c.store(d, 0, "read", "read", "next of 0", "last of 0")
	c.store(d, 1, "read", "next of 1", "last of 1")
	return d
}

func resumesEachPartition(c *cell) {
	user := ordinaryUser(c)
	d := c.unevenTopic()
	for partition, offset := range []int64{2, 1} {
		receive := c.reader(user, source{destination: d, resumes: true, partition: int32(partition), offset: offset})
		c.expectDelivery(receive, fmt.Sprint("next of ", partition))
		c.expectDelivery(receive, fmt.Sprint("last of ", partition))

		// A reader that ignores the partition would get the other one's backlog before this message.
		c.store(d, int32(partition), "new")
		c.expectDelivery(receive, "new")
	}
}

// A reader that remembers only its highest offset must be refused, or miss nothing.
func oneOffsetSkipsNothing(c *cell) {
	user := ordinaryUser(c)
	single := topic(c)
	c.store(single, 0, "read", "next")
	from := source{destination: single, resumes: true, partition: allPartitions, offset: 1}
	c.expectDelivery(c.reader(user, from), "next")

	from.destination = c.unevenTopic()
	from.offset = 2
	var got []string
	err := c.await("resuming two partitions at one offset", func() error {
		receive, err := drivers[c.frontEnd].reader(c, user, from)
		for err == nil && !slices.Contains(got, "last of 1") {
			var d delivery
			if d, err = receive.next(); err == nil {
				got = append(got, d.body)
			}
		}
		return err
	})
	if len(got) > 0 && !slices.Contains(got, "next of 1") {
		c.Fatalf(`after resuming, received %q and the error %v, want a refusal or also "next of 1"`, got, err)
	}
}
