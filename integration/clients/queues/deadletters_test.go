package queues

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// deaths returns the entries of a message's x-death header, or one that is empty.
func deaths(d amqp.Delivery) (out []amqp.Table) {
	list, _ := d.Headers["x-death"].([]any)
	for _, e := range list {
		entry, _ := e.(amqp.Table)
		out = append(out, entry)
	}
	if out == nil {
		out = append(out, amqp.Table{})
	}
	return out
}

// shown is what x-death must say, without the time.
func shown(d amqp.Delivery) (out string) {
	for _, e := range deaths(d) {
		out += fmt.Sprintf("%v %v %v %v; ", e["reason"], e["count"], e["exchange"], e["routing-keys"])
	}
	return out
}

// TestDeaths sends a message round a cycle: it is rejected, expires in another queue and comes back. x-death has one entry for each queue
// and reason, with a count, the newest first. The expiration moves into it.
func TestDeaths(t *testing.T) {
	t.Parallel()
	c := connect(t)
	name := unique(t) + "-retry"
	q := c.queue(amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name})
	_, err := c.QueueDeclare(name, true, false, false, false, amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": q, "x-message-ttl": int32(1),
	})
	testkit.Must(t, err)
	c.atEnd(func(ch *amqp.Channel) error { _, err := ch.QueueDelete(name, false, false, false); return err })
	got := c.consume(q, false)
	c.publish("", q, amqp.Publishing{Body: []byte("m"), Expiration: "3600000", Headers: amqp.Table{"mine": "kept"}})
	d := next(t, "the message", got)
	for round := 1; round <= 3; round++ {
		testkit.Must(t, d.Reject(false))
		d = next(t, "the message again", got)
		if want := fmt.Sprintf("expired %d  [%s]; rejected %d  [%s]; ", round, name, round, q); shown(d) != want {
			t.Errorf("x-death is %s, want %s", shown(d), want)
		}
		if d.Redelivered || d.Expiration != "" || d.Headers["mine"] != "kept" || d.RoutingKey != q {
			t.Errorf("redelivered %v, expiration %q, headers %v, key %q", d.Redelivered, d.Expiration, d.Headers, d.RoutingKey)
		}
	}
	if got := deaths(d)[1]["original-expiration"]; got != "3600000" {
		t.Errorf("original-expiration is %v", got)
	}
	for header, want := range map[string]any{"x-first-death-queue": q, "x-first-death-reason": "rejected", "x-first-death-exchange": ""} {
		if d.Headers[header] != want {
			t.Errorf("%s is %v, want %v", header, d.Headers[header], want)
		}
	}
}

// TestDeadLetterKeys: without a dead-letter key all the keys of the message count again, CC and BCC too. With one only that counts, and the
// header CC goes.
func TestDeadLetterKeys(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "dead"} {
		t.Run("key "+key, func(t *testing.T) {
			t.Parallel()
			c := connect(t)
			x := c.exchange("direct", nil)
			copies := map[string]string{}
			for _, k := range []string{"cc", "bcc", "dead"} {
				copies[k] = c.queue(nil)
				c.bind(copies[k], k, x, nil)
			}
			args := amqp.Table{"x-dead-letter-exchange": x}
			if key != "" {
				args["x-dead-letter-routing-key"] = key
			}
			q := c.queue(args)
			c.publish("", q, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"CC": []any{"cc"}, "BCC": []any{"bcc"}}})
			testkit.Must(t, c.take(q, "m").Reject(false))
			want := map[string]string{"cc": "m", "bcc": "m", "dead": ""}
			if key != "" {
				want = map[string]string{"cc": "", "bcc": "", "dead": "m"}
			}
			for k, body := range want {
				if body != "" {
					d := next(t, "the dead letter", c.sibling().consume(copies[k], true))
					if (d.Headers["CC"] != nil) != (key == "") || d.Headers["BCC"] != nil {
						t.Errorf("headers %v", d.Headers)
					}
				}
			}
			for k, body := range want {
				if body == "" {
					c.empty(copies[k])
				}
			}
		})
	}
}

// expired returns when the expiration of a message that is published now has passed.
func expired(c *client, expiration string) {
	c.t.Helper()
	dead := c.queue(nil)
	clock := c.queue(amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	c.publish("", clock, amqp.Publishing{Expiration: expiration})
	next(c.t, "the clock's message", c.sibling().consume(dead, true))
}

// TestExpiry: a message expires when it is at the head of its queue. A return does not make it younger.
func TestExpiry(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	c.publish("", q, bodies("head")...)
	c.publish("", q, amqp.Publishing{Body: []byte("behind"), Expiration: "1"})
	c.publish("", q, bodies("last")...)
	expired(c, "1")
	if got, err := c.QueueInspect(q); err != nil || got.Messages != 3 {
		t.Errorf("behind another message it must stay: %+v, %v", got, err)
	}
	if got := c.drain(q); got != "head last" {
		t.Errorf("delivered are %s", got)
	}
	for ttl := 500 * time.Millisecond; ttl < patience; ttl *= 2 { // on a busy machine the message can expire before the get
		expiration := fmt.Sprint(ttl.Milliseconds())
		c.publish("", q, amqp.Publishing{Body: []byte("held"), Expiration: expiration})
		d, ok, err := c.Get(q, false)
		testkit.Must(t, err)
		if ok {
			if string(d.Body) != "held" {
				t.Fatalf("got %q, want held", d.Body)
			}
			expired(c, expiration)
			testkit.Must(t, d.Nack(false, true))
			c.empty(q)
			return
		}
	}
	t.Fatal("each message expired before it was delivered")
}

// TestQueueExpiry: x-message-ttl counts for every message; the shorter time wins.
func TestQueueExpiry(t *testing.T) {
	t.Parallel()
	c := connect(t)
	dead := c.queue(nil)
	q := c.queue(amqp.Table{"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	got := c.consume(dead, true)
	c.publish("", q, amqp.Publishing{Body: []byte("1"), Expiration: "3600000"}, amqp.Publishing{Body: []byte("2")})
	for _, want := range []string{"1", "2"} {
		if d := next(t, "an expired message", got); string(d.Body) != want {
			t.Errorf("%q expired, want %s", d.Body, want)
		}
	}
}

// TestExpiryZero: an expiration of 0 means: deliver it at once or not at all.
func TestExpiryZero(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	for end := time.Now().Add(patience); ; { // a broker that has just started lets nothing expire before it has compared the clocks
		c.publish("", q, amqp.Publishing{Body: []byte("nobody waits"), Expiration: "0"})
		if c.drain(q) == "" {
			break
		}
		if time.Now().After(end) {
			t.Fatal("a message expires never, though nobody waits for it")
		}
	}
	got := c.consume(q, true)
	c.publish("", q, amqp.Publishing{Body: []byte("m"), Expiration: "0"})
	if d := next(t, "a delivery", got); string(d.Body) != "m" {
		t.Errorf("got %q", d.Body)
	}
}

// TestMaxLength counts ready messages only. The oldest go, or with overflow=reject-publish the newest are refused.
func TestMaxLength(t *testing.T) {
	t.Parallel()
	c := connect(t)
	dead := c.queue(nil)
	q := c.queue(amqp.Table{"x-max-length": int32(2), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	c.publish("", q, bodies("1", "2")...)
	c.take(q, "1")
	c.publish("", q, bodies("3")...)
	if got, err := c.QueueInspect(q); err != nil || got.Messages != 2 {
		t.Errorf("%+v, %v: the held message must not count", got, err)
	}
	c.publish("", q, bodies("4")...)
	if d := next(t, "the dead letter", c.consume(dead, true)); string(d.Body) != "2" || deaths(d)[0]["reason"] != "maxlen" {
		t.Errorf("dropped is %q, %v", d.Body, deaths(d))
	}
	if got := c.drain(q); got != "3 4" {
		t.Errorf("left are %s", got)
	}
}

// TestRejectPublish: overflow=reject-publish answers with a nack.
func TestRejectPublish(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(amqp.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"})
	c.publish("", q, bodies("1", "2")...)
	nacked := false
	for range 100 { // what was in flight may go beyond the limit
		d, err := c.PublishWithDeferredConfirm("", q, false, false, bodies("3")[0])
		testkit.Must(t, err)
		if nacked = !d.Wait(); nacked {
			break
		}
	}
	if !nacked {
		t.Error("a full queue refuses nothing")
	}
	if d, ok, err := c.Get(q, true); err != nil || !ok || string(d.Body) != "1" {
		t.Errorf("the oldest is %q, %v", d.Body, err)
	}
}
