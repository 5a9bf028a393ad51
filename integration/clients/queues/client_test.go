package queues

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// client is a channel of an AMQP connection, with what the server says when it closes them. One goroutine uses it.
type client struct {
	*amqp.Channel
	t      testing.TB
	conn   *amqp.Connection
	closed chan *amqp.Error // of the channel, also when the connection ends
	ended  chan *amqp.Error // of the connection
}

// connect opens a connection with one channel. Both are closed after the test.
func connect(t testing.TB) *client {
	t.Helper()
	return connectTo(t, server(t))
}

func connectTo(t testing.TB, url string) *client {
	t.Helper()
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return open(t, conn, conn.NotifyClose(make(chan *amqp.Error, 1)))
}

// sibling opens another channel of the same connection.
func (c *client) sibling() *client {
	c.t.Helper()
	return open(c.t, c.conn, c.ended)
}

func open(t testing.TB, conn *amqp.Connection, ended chan *amqp.Error) *client {
	t.Helper()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatalf("open a channel: %v", err)
	}
	return &client{Channel: ch, t: t, conn: conn, closed: ch.NotifyClose(make(chan *amqp.Error, 1)), ended: ended}
}

// unique makes a name that no other test has.
func unique(t testing.TB) string {
	name := strings.NewReplacer("/", "-", " ", "-", "#", "", "*", "").Replace(t.Name())
	return name + "-" + harness.UniqueSuffix(t.Name())[:6]
}

// queue declares a durable queue that is deleted after the test.
func (c *client) queue(args amqp.Table) string {
	c.t.Helper()
	name := unique(c.t)
	_, err := c.QueueDeclare(name, true, false, false, false, args)
	testkit.Must(c.t, err)
	c.atEnd(func(ch *amqp.Channel) error { _, err := ch.QueueDelete(name, false, false, false); return err })
	return name
}

// exchange declares a durable exchange that is deleted after the test.
func (c *client) exchange(kind string, args amqp.Table) string {
	c.t.Helper()
	name := unique(c.t)
	testkit.Must(c.t, c.ExchangeDeclare(name, kind, true, false, false, false, args))
	c.atEnd(func(ch *amqp.Channel) error { return ch.ExchangeDelete(name, false, false) })
	return name
}

// atEnd calls f after the test with a channel of its own, as the test's may be closed then.
func (c *client) atEnd(f func(*amqp.Channel) error) {
	c.t.Cleanup(func() {
		conn, err := amqp.Dial(server(c.t))
		if err != nil {
			c.t.Error(err)
			return
		}
		defer conn.Close()
		ch, err := conn.Channel()
		if err == nil {
			err = f(ch)
		}
		if err != nil {
			c.t.Errorf("clean up: %v", err)
		}
	})
}

// bind binds a queue to an exchange.
func (c *client) bind(queue, key, exchange string, args amqp.Table) {
	c.t.Helper()
	testkit.Must(c.t, c.QueueBind(queue, key, exchange, false, args))
}

// publish sends messages and returns when the server has confirmed them all.
func (c *client) publish(exchange, key string, messages ...amqp.Publishing) {
	c.t.Helper()
	testkit.Must(c.t, c.Confirm(false))
	var sent []*amqp.DeferredConfirmation
	for _, m := range messages {
		d, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
		testkit.Must(c.t, err)
		sent = append(sent, d)
	}
	c.confirmed(sent...)
}

// confirmed waits until the server has answered each message with an ack.
func (c *client) confirmed(sent ...*amqp.DeferredConfirmation) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for _, d := range sent {
		if ok, err := d.WaitContext(ctx); err != nil || !ok {
			c.t.Fatalf("message %d: ack %v, %v", d.DeliveryTag, ok, err)
		}
	}
}

// bodies makes one message of each text.
func bodies(texts ...string) (out []amqp.Publishing) {
	for _, s := range texts {
		out = append(out, amqp.Publishing{Body: []byte(s)})
	}
	return out
}

// take gets a message, which must be there, and leaves it unacknowledged.
func (c *client) take(queue, body string) amqp.Delivery {
	c.t.Helper()
	d, ok, err := c.Get(queue, false)
	testkit.Must(c.t, err)
	if !ok {
		c.t.Fatalf("%s is empty, want %q", queue, body)
	}
	if string(d.Body) != body {
		c.t.Fatalf("got %q, want %q", d.Body, body)
	}
	return d
}

// comes is take for a message that another connection gives back: the server may still be at it.
func (c *client) comes(queue, body string) amqp.Delivery {
	c.t.Helper()
	for end := time.Now().Add(patience); ; {
		d, ok, err := c.Get(queue, false)
		testkit.Must(c.t, err)
		if ok && string(d.Body) == body {
			return d
		}
		if ok || time.Now().After(end) {
			c.t.Fatalf("got %q, want %q", d.Body, body)
		}
	}
}

// ready waits until a queue has n ready messages. A nack has no reply, so another connection can be ahead of it.
func (c *client) ready(queue string, n int) {
	c.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
		q, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
		testkit.Must(c.t, err)
		if q.Messages == n {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("%s has %d ready messages, want %d", queue, q.Messages, n)
		}
	}
}

// empty says that a queue has no message that could be delivered now.
func (c *client) empty(queue string) {
	c.t.Helper()
	d, ok, err := c.Get(queue, false)
	testkit.Must(c.t, err)
	if ok {
		c.t.Fatalf("got %q, want nothing", d.Body)
	}
}

// drain gets all messages of a queue, acknowledges them and returns their bodies, with spaces between.
func (c *client) drain(queue string) string {
	c.t.Helper()
	var out []string
	for {
		d, ok, err := c.Get(queue, true)
		testkit.Must(c.t, err)
		if !ok {
			return strings.Join(out, " ")
		}
		out = append(out, string(d.Body))
	}
}

// consume begins to consume with the tag "c".
func (c *client) consume(queue string, autoAck bool) <-chan amqp.Delivery {
	c.t.Helper()
	d, err := c.Consume(queue, "c", autoAck, false, false, false, nil)
	testkit.Must(c.t, err)
	return d
}

// next waits for a value of a channel.
func next[T any](t testing.TB, what string, from <-chan T) T {
	t.Helper()
	select {
	case v, ok := <-from:
		if !ok {
			t.Fatalf("%s: the channel was closed", what)
		}
		return v
	case <-time.After(patience):
		t.Fatalf("%s: nothing came in %v", what, patience)
	}
	panic("unreachable")
}

// sync returns when the server has dealt with all that was sent on the channel before. The error says why it closed the channel or the
// connection meanwhile.
func (c *client) sync() error {
	if err := c.Qos(0, 0, false); err == nil {
		return nil
	}
	select {
	case err := <-c.closed:
		if err == nil {
			return errors.New("closed without a reason")
		}
		return err
	case <-time.After(patience):
		return errors.New("the channel neither answers nor ends")
	}
}
