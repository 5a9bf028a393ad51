package queues

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestRequeue: a returned message is the next one again at its old place, and says from then on that it was delivered before.
func TestRequeue(t *testing.T) {
	t.Parallel()
	for name, back := range map[string]func(d amqp.Delivery) error{
		"nack":   func(d amqp.Delivery) error { return d.Nack(false, true) },
		"reject": func(d amqp.Delivery) error { return d.Reject(true) },
	} {
		t.Run(name, func(t *testing.T) {
			c := connect(t)
			q := c.queue(nil)
			c.publish("", q, bodies("1", "2", "3", "4")...)
			first, second := c.take(q, "1"), c.take(q, "2")
			if first.Redelivered || first.Headers["x-delivery-count"] != nil {
				t.Errorf("first delivery: redelivered %v, headers %v", first.Redelivered, first.Headers)
			}
			testkit.Must(t, back(first))
			if again := c.take(q, "1"); !again.Redelivered {
				t.Error("second delivery: redelivered=false")
			}
			testkit.Must(t, back(second))
			c.take(q, "2")
			if third := c.take(q, "3"); third.Redelivered {
				t.Error("a message that was never delivered: redelivered=true")
			}
		})
	}
}

// TestReturnedTogether: messages that come back with one nack, or because their channel has ended, are in their old order.
func TestReturnedTogether(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("1", "2", "3", "4")...)
	for i, back := range []func(*client) error{
		func(c *client) error { return c.Nack(0, true, true) },
		func(c *client) error { return c.Recover(true) },
		func(c *client) error { return c.Close() },
		func(c *client) error { return c.conn.Close() },
	} {
		holder := connect(t)
		holder.comes(q, "1")
		holder.take(q, "2")
		holder.take(q, "3")
		if i == 0 { // a nack has no reply
			testkit.Must(t, back(holder))
			c.ready(q, 4)
		} else {
			c.readyAtReply(q, 4, func() error { return back(holder) })
		}
	}
	c.comes(q, "1")
	if got := c.drain(q); got != "2 3 4" {
		t.Errorf("the queue has %s", got)
	}
}

// TestDeliveryCount: rejects and lost channels count as failed deliveries, nacks do not.
func TestDeliveryCount(t *testing.T) {
	t.Parallel()
	differs(t, "it counts nacks too")
	c := connect(t)
	q := c.queue(amqp.Table{"x-queue-type": "quorum"})
	c.publish("", q, bodies("m")...)
	for i, back := range []struct {
		how   func(d amqp.Delivery, holder *client) error
		count int64
	}{
		{func(d amqp.Delivery, _ *client) error { return d.Reject(true) }, 1},
		{func(d amqp.Delivery, _ *client) error { return d.Nack(false, true) }, 1},
		{func(_ amqp.Delivery, holder *client) error { return holder.Recover(true) }, 1},
		{func(_ amqp.Delivery, holder *client) error { return holder.Close() }, 2},
		{func(_ amqp.Delivery, holder *client) error { return holder.conn.Close() }, 3},
	} {
		holder := connect(t)
		testkit.Must(t, back.how(holder.comes(q, "m"), holder))
		d := c.comes(q, "m")
		if got := d.Headers["x-delivery-count"]; got != back.count {
			t.Errorf("after return %d: x-delivery-count is %v (%T), want %d", i, got, got, back.count)
		}
		testkit.Must(t, d.Nack(false, true))
		testkit.Must(t, c.sync())
	}
}

// TestDeliveryLimit: a message that failed more often than the limit goes to the dead letters. The limit is 20 if the queue has none.
func TestDeliveryLimit(t *testing.T) {
	t.Parallel()
	differs(t, "there is no limit by default")
	for _, limit := range []int{2, 20} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			t.Parallel()
			c := connect(t)
			dead := c.queue(nil)
			args := amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
			if limit != 20 {
				args["x-delivery-limit"] = int32(limit)
			}
			q := c.queue(args)
			c.publish("", q, bodies("m")...)
			for range limit + 5 {
				testkit.Must(t, c.take(q, "m").Nack(false, true)) // these do not count
			}
			for range limit + 1 {
				testkit.Must(t, c.take(q, "m").Reject(true))
			}
			c.empty(q)
			if d := next(t, "the dead letter", c.consume(dead, true)); deaths(d)[0]["reason"] != "delivery_limit" {
				t.Errorf("the reason is %v", deaths(d))
			}
		})
	}
}

// TestMultiple: multiple=true settles all up to the tag, and with tag 0 all that the channel holds.
func TestMultiple(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("1", "2", "3", "4", "5", "6")...)
	for _, body := range []string{"1", "2", "3", "4", "5"} {
		c.take(q, body)
	}
	testkit.Must(t, c.Ack(2, true))
	testkit.Must(t, c.Ack(4, false))
	other := c.sibling()
	other.take(q, "6")
	testkit.Must(t, c.Ack(0, true)) // 3 and 5, but not what another channel holds
	testkit.Must(t, c.sync())
	testkit.Must(t, c.Ack(0, true)) // nothing is left: no error
	next := connect(t)
	next.readyAtReply(q, 1, c.conn.Close)
	if got := next.drain(q); got != "6" {
		t.Errorf("left are %q, want 6", got)
	}
}

// readyAtReply checks that a queue has n ready messages as soon as giveBack has received its reply. The broker waits for the
// commit of returned messages for one second at most, so after a reply that took that long, the messages may still be on their way.
func (c *client) readyAtReply(queue string, n int, giveBack func() error) {
	c.t.Helper()
	began := time.Now()
	testkit.Must(c.t, giveBack())
	if time.Since(began) >= time.Second {
		c.ready(queue, n)
	}
	q, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
	testkit.Must(c.t, err)
	if q.Messages != n {
		c.t.Fatalf("%s has %d ready messages after the reply, want %d", queue, q.Messages, n)
	}
}

// TestCancel: what a consumer holds stays with its channel when the consumer is cancelled.
func TestCancel(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	q := c.queue(nil)
	testkit.Must(t, c.Qos(2, 0, false))
	got := c.consume(q, false)
	other.publish("", q, bodies("1", "2", "3")...)
	first, second := next(t, "a delivery", got), next(t, "a delivery", got)
	testkit.Must(t, c.Cancel("c", false))
	if d, open := <-got; open {
		t.Errorf("%q came although the prefetch was 2", d.Body)
	}
	other.take(q, "3")
	other.empty(q)
	testkit.Must(t, first.Ack(false))
	testkit.Must(t, second.Reject(true))
	if d := next(t, "the returned message", other.consume(q, true)); string(d.Body) != "2" {
		t.Errorf("got %q", d.Body)
	}
}

// TestCancelledByServer: a client that can hear it is told when the queue of its consumer is deleted.
func TestCancelledByServer(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	q := c.queue(nil)
	cancelled := c.NotifyCancel(make(chan string, 1))
	got := c.consume(q, false)
	other.publish("", q, bodies("m")...)
	d := next(t, "a delivery", got)
	testkit.Must(t, remove(other, q, false, false))
	if tag := next(t, "basic.cancel", cancelled); tag != "c" {
		t.Errorf("cancelled is %q", tag)
	}
	testkit.Must(t, d.Ack(false)) // the message is gone, and its tag is still good
	testkit.Must(t, c.sync())
}

// TestQos: each later consumer of the channel gets as much as basic.qos said before it began. Neither basic.get nor consumers without
// acks are limited.
func TestQos(t *testing.T) {
	t.Parallel()
	c := connect(t)
	queues := []string{c.queue(nil), c.queue(nil)}
	var got []<-chan amqp.Delivery
	for i, q := range queues {
		c.publish("", q, bodies("1", "2", "3", "4", "5")...)
		testkit.Must(t, c.Qos(i+1, 0, false))
		d, err := c.Consume(q, q, false, false, false, false, nil)
		testkit.Must(t, err)
		got = append(got, d)
	}
	for i, q := range queues {
		for n := range i + 1 {
			if d := next(t, "a delivery", got[i]); string(d.Body) != fmt.Sprint(n+1) {
				t.Errorf("queue %d delivers %q", i, d.Body)
			}
		}
		c.take(q, fmt.Sprint(i+2)) // get goes beyond the prefetch
		testkit.Must(t, c.Cancel(q, false))
		if d, open := <-got[i]; open {
			t.Errorf("%q came beyond a prefetch of %d", d.Body, i+1)
		}
	}
	free := c.consume(queues[0], true)
	for _, want := range []string{"3", "4", "5"} {
		if d := next(t, "a delivery without acks", free); string(d.Body) != want {
			t.Errorf("got %q, want %s", d.Body, want)
		}
	}
}

// TestQosGlobal: with global=true all consumers of the channel share the prefetch.
func TestQosGlobal(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("1", "2", "3", "4", "5", "6")...)
	testkit.Must(t, c.Qos(3, 0, true))
	both := make(chan amqp.Delivery)
	for _, tag := range []string{"a", "b"} {
		got, err := c.Consume(q, tag, false, false, false, false, nil)
		testkit.Must(t, err)
		go func() {
			for d := range got {
				both <- d
			}
			both <- amqp.Delivery{}
		}()
	}
	for range 2 {
		var last amqp.Delivery
		for range 3 {
			last = next(t, "a delivery", both)
		}
		testkit.Must(t, c.ExchangeDeclarePassive("amq.direct", "direct", true, false, false, false, nil)) // what was under way has come
		select {
		case d := <-both:
			t.Fatalf("%q came beyond the prefetch", d.Body)
		default:
		}
		testkit.Must(t, last.Ack(true))
	}
	testkit.Must(t, errors.Join(c.Cancel("a", false), c.Cancel("b", false)))
}

// TestNoLocal: a consumer gets what its own connection publishes, whatever no_local says.
func TestNoLocal(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	got, err := c.Consume(q, "", true, false, true, false, nil)
	testkit.Must(t, err)
	c.publish("", q, bodies("m")...)
	next(t, "a delivery", got)
}

// TestExclusiveQueue: an exclusive queue goes with its connection.
func TestExclusiveQueue(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	q, err := c.QueueDeclare(unique(t), false, false, true, false, nil)
	testkit.Must(t, err)
	other.publish("", q.Name, bodies("m")...) // everybody may publish
	c.take(q.Name, "m")
	testkit.Must(t, c.conn.Close())
	gone(t, q.Name)
}

// gone waits until a queue does not exist any more.
func gone(t *testing.T, queue string) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		_, err := connect(t).QueueDeclarePassive(queue, false, false, false, false, nil)
		if refused, ok := errors.AsType[*amqp.Error](err); ok && refused.Code == 404 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the queue is still there: %v", err)
		}
	}
}

// TestAutoDelete: an auto-delete queue goes with its last consumer, and stays while it never had one.
func TestAutoDelete(t *testing.T) {
	t.Parallel()
	c := connect(t)
	name := unique(t)
	testkit.Must(t, declare(c, name, true, true, nil))
	c.publish("", name, bodies("m")...)
	a, b := c.sibling(), c.sibling()
	testkit.Must(t, errors.Join(consumeAs(a, name, "a", false), consumeAs(b, name, "b", false)))
	testkit.Must(t, a.Cancel("a", false))
	if q, err := c.QueueInspect(name); err != nil || q.Consumers != 1 {
		t.Fatalf("%+v, %v", q, err)
	}
	testkit.Must(t, b.Cancel("b", false))
	gone(t, name)
}

// TestDeclared tells how many messages are ready and how many consumers there are; purge and delete tell how many messages went.
func TestDeclared(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("1", "2", "3", "4")...)
	c.take(q, "1")
	counts := func(messages, consumers int) {
		t.Helper()
		if got, err := c.QueueInspect(q); err != nil || got.Messages != messages || got.Consumers != consumers {
			t.Errorf("%+v, %v; want %d messages, %d consumers", got, err, messages, consumers)
		}
	}
	counts(3, 0)
	if n, err := c.QueuePurge(q, false); err != nil || n != 3 {
		t.Errorf("purged %d, %v", n, err)
	}
	counts(0, 0)
	testkit.Must(t, c.Nack(0, true, true)) // what was held is not purged
	testkit.Must(t, c.sync())
	counts(1, 0)
	if n, err := c.QueueDelete(q, false, false, false); err != nil || n != 1 {
		t.Errorf("deleted with %d messages, %v", n, err)
	}
}

// TestLastDeclared: "" is the queue that the channel declared last, also as the routing key of a binding.
func TestLastDeclared(t *testing.T) {
	t.Parallel()
	c := connect(t)
	c.queue(nil)
	q := c.queue(nil)
	c.bind("", "", "amq.direct", nil)
	c.publish("amq.direct", q, bodies("m")...)
	d, ok, err := c.Get("", true)
	if err != nil || !ok || string(d.Body) != "m" {
		t.Errorf("%q, %v, %v", d.Body, ok, err)
	}
	named, err := c.QueueDeclare("", false, false, true, false, nil)
	if err != nil || len(named.Name) <= len("amq.gen-") || named.Name[:8] != "amq.gen-" {
		t.Errorf("the server names a queue %q, %v", named.Name, err)
	}
}
