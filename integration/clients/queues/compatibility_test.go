package queues

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestArgumentsWithoutEffect(t *testing.T) {
	c := connect(t)
	c.queue(amqp.Table{"x-ha-policy": "all"})
	c.queue(amqp.Table{"x-queue-type": "quorum", "x-max-in-memory-length": int32(0), "x-quorum-target-group-size": int32(3)})
	c.queue(amqp.Table{"x-queue-type": "stream", "x-stream-filter-size-bytes": int32(32), "x-stream-max-segment-size-bytes": int32(100)})
	c.exchange("fanout", amqp.Table{"x-expires": int32(60_000)})
}

func TestLineBreaksAreRemovedFromNames(t *testing.T) {
	c := connect(t)
	name, x := unique(t), c.exchange("direct", nil)
	q, err := c.QueueDeclare(name+"\r\n", true, false, false, false, nil)
	testkit.Must(t, err)
	if strings.TrimSpace(q.Name) != name {
		t.Errorf("the queue is called %q", q.Name)
	}
	_, err = c.QueueDeclarePassive(name, true, false, false, false, nil)
	testkit.Must(t, err)
	testkit.Must(t, c.ExchangeDeclarePassive(x+"\n", "direct", true, false, false, false, nil))
	c.bind(name+"\n", "key", x+"\r", nil)
	c.publish(x, "key", bodies("routed")...)
	if n, err := c.QueueDelete(name+"\n", false, false, false); n != 1 || err != nil {
		t.Errorf("%d messages were deleted; %v", n, err)
	}
}

// A program that spells a name with a line break everywhere works. On RabbitMQ its messages would be unroutable, and pika would wait
// forever for a declare-ok with the name that it sent.
func TestNameWithLineBreakWorksInEveryMethod(t *testing.T) {
	c := connect(t)
	name, x := unique(t)+"\nsecond line\r\n", c.exchange("direct", nil)+"\n"
	q, err := c.QueueDeclare(name, true, false, false, false, nil)
	testkit.Must(t, err)
	if q.Name != name {
		t.Errorf("declare-ok names %q", q.Name)
	}
	c.bind(name, "key", x, nil)
	c.publish("", name, bodies("direct")...)
	c.take(name, "direct")
	c.publish(x, "key", bodies("routed")...)
	if n, err := c.QueuePurge(name, false); n != 1 || err != nil {
		t.Errorf("%d messages were purged; %v", n, err)
	}
	c.consume(name, true)
	_, err = c.QueueDelete(name, false, false, false)
	testkit.Must(t, err)
}

func TestReplyToCanBeDeclared(t *testing.T) {
	c := connect(t)
	const name = "amq.rabbitmq.reply-to"
	if q, err := c.QueueDeclare(name, false, false, false, false, nil); err != nil || q.Name != name || q.Consumers != 1 {
		t.Fatalf("%+v, %v", q, err)
	}
	c.consume(name, true)
}

func TestExpirationOfSixtyDays(t *testing.T) {
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, amqp.Publishing{Body: []byte("coupon"), Expiration: "5184000000"})
	c.take(q, "coupon")
}

// RabbitMQ needs the plugin rabbitmq_consistent_hash_exchange for this test.
func TestConsistentHashExchange(t *testing.T) {
	c := connect(t)
	x := c.exchange("x-consistent-hash", amqp.Table{"hash-header": "customer"})
	queues := []string{c.queue(nil), c.queue(nil)}
	for _, q := range queues {
		c.bind(q, "1", x, nil)
	}
	var messages []amqp.Publishing
	for i := range 40 {
		messages = append(messages, amqp.Publishing{Body: fmt.Append(nil, i), Headers: amqp.Table{"customer": fmt.Sprint(i)}})
	}
	c.publish(x, "first", messages...)
	connect(t).publish(x, "second", messages...) // at another broker
	total := 0
	for _, q := range queues {
		got := strings.Fields(c.drain(q))
		half := len(got) / 2
		if half == 0 || fmt.Sprint(got[:half]) != fmt.Sprint(got[half:]) {
			t.Errorf("a queue got %v", got)
		}
		total += len(got)
	}
	if total != 2*len(messages) {
		t.Errorf("%d messages arrived", total)
	}
}
