package queues

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// stream declares a stream with five messages: 0 to 4.
func (c *client) stream() string {
	c.t.Helper()
	q := c.queue(amqp.Table{"x-queue-type": "stream"})
	c.publish("", q, bodies("0", "1", "2", "3", "4")...)
	return q
}

// readFrom consumes a stream from an offset. from nil is the default.
func (c *client) readFrom(stream string, from any) (<-chan amqp.Delivery, error) {
	if err := c.Qos(2, 0, false); err != nil {
		return nil, err
	}
	args := amqp.Table{}
	if from != nil {
		args["x-stream-offset"] = from
	}
	return c.Consume(stream, "", false, false, false, false, args)
}

// TestStreamOffsets reads a stream from every kind of place. Reading removes nothing, and an ack only makes room in the prefetch.
func TestStreamOffsets(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.stream()
	for _, place := range []struct {
		from  any
		first int
	}{
		{"first", 0},
		{int64(0), 0},
		{int64(3), 3},
		{int32(4), 4},
		{"1h", 0},
		{time.Now().Add(-time.Hour), 0},
	} {
		r := connect(t)
		got, err := r.readFrom(q, place.from)
		testkit.Must(t, err)
		for offset := place.first; offset < 5; offset++ {
			d := next(t, fmt.Sprintf("message %d from %v", offset, place.from), got)
			if string(d.Body) != fmt.Sprint(offset) || d.Headers["x-stream-offset"] != int64(offset) || d.Redelivered {
				t.Errorf("from %v: %q, %v, redelivered %v; want %d", place.from, d.Body, d.Headers, d.Redelivered, offset)
			}
			testkit.Must(t, d.Ack(false))
		}
		testkit.Must(t, r.conn.Close())
	}
}

// TestStreamNext: without an offset a consumer gets what comes from now on, and all consumers get everything.
func TestStreamNext(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.stream()
	var readers []<-chan amqp.Delivery
	for _, from := range []any{nil, "next"} {
		got, err := connect(t).readFrom(q, from)
		testkit.Must(t, err)
		readers = append(readers, got)
	}
	c.publish("", q, bodies("new")...)
	for _, got := range readers {
		if d := next(t, "the new message", got); string(d.Body) != "new" {
			t.Errorf("got %q", d.Body)
		}
	}
}

var streamAnswers = []answer{
	{about: "stream", what: "consume without a prefetch", code: 406, do: func(c *client) error { return consumeAs(c, c.stream(), "", false) }},
	{about: "stream", what: "consume without acks", code: 540, do: func(c *client) error {
		q := c.stream()
		testkit.Must(c.t, c.Qos(1, 0, false))
		_, err := c.Consume(q, "", true, false, false, false, nil)
		return err
	}},
	{about: "stream", what: "get", code: 540, do: func(c *client) error {
		_, _, err := c.Get(c.stream(), false)
		return err
	}},
	{about: "stream", what: "purge", code: 540, do: func(c *client) error {
		_, err := c.QueuePurge(c.stream(), false)
		return err
	}},
	{about: "stream", what: "a malformed offset", code: 406, differs: "it answers with an internal error", do: func(c *client) error {
		_, err := c.readFrom(c.stream(), "soon")
		return err
	}},
	{about: "stream", what: "not durable", code: 406, do: func(c *client) error {
		return declare(c, unique(c.t), false, false, amqp.Table{"x-queue-type": "stream"})
	}},
	{about: "stream", what: "declared as a queue", code: 406, do: func(c *client) error { return declare(c, c.stream(), true, false, nil) }},
}

// TestStreamConsumerLeaves: messages that a consumer had are there for others, and for itself.
func TestStreamConsumerLeaves(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.stream()
	for range 2 {
		r := connect(t)
		got, err := r.readFrom(q, "first")
		testkit.Must(t, err)
		first, second := next(t, "a message", got), next(t, "a message", got)
		testkit.Must(t, errors.Join(first.Ack(false), second.Ack(false)))
		if third := next(t, "a message", got); string(third.Body) != "2" {
			t.Errorf("got %q", third.Body)
		}
		testkit.Must(t, r.conn.Close())
	}
}
