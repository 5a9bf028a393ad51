//go:build integration

package objectstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestDeletedTopicAndQueueComeBack restores a tiered topic and a queue into the cluster that has deleted them. Another
// topic keeps the records that it received after the backup.
func TestDeletedTopicAndQueueComeBack(t *testing.T) {
	t.Parallel()
	c := start(t, directoryStore(t).options(3))
	orders := c.tieredTopic("orders", "local.retention.bytes", "1")
	other := c.tieredTopic("other")
	orders.write(3 * perSegment)
	orders.awaitEviction(perSegment)
	// This transaction is open during the backup, so the restore must abort it.
	open := orders.producer(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	testkit.Must(t, open.BeginTransaction())
	orders.writeWith(open, 3, true)
	orders.write(5)

	// Of ten messages, three are acknowledged and two are unacknowledged during the backup.
	channel := c.channel()
	_, err := channel.QueueDeclare("jobs", true, false, false, false, amqp.Table{"x-max-priority": 3})
	testkit.Must(t, err)
	for i := range 10 {
		publish(t, channel, "jobs", fmt.Sprint(i), 0)
	}
	for i := range 5 {
		d, _, err := channel.Get("jobs", false)
		testkit.Must(t, err)
		if i < 3 {
			testkit.Must(t, d.Ack(false))
		}
	}
	until(t, "the acknowledgements are logged", func(ctx context.Context) error {
		return c.queueHas(ctx, "jobs", 5, 2)
	})

	c.backUp()
	other.write(5)
	if _, err := c.try(deadline(t), "backup", "restore", "--topic", "orders"); err == nil {
		t.Fatal("a restore has replaced an existing topic")
	}
	c.run("topic", "delete", "orders", "--yes")
	c.run("queue", "delete", "jobs", "--yes")
	c.backUp() // A restore must find the newest backup that has the topic.

	c.run("backup", "restore", "--topic", "orders", "--wait")
	c.run("backup", "restore", "--queue", "jobs", "--wait")
	c.run("backup", "restore", "--topic", "orders", "--as", "orders-old", "--wait")
	testkit.Must(t, c.WaitMetadata(deadline(t)))

	copied := *orders
	copied.name, copied.written = "orders-old", slices.Clone(orders.written)
	for _, x := range []*topic{orders, &copied} {
		x.plain = x.producer() // The topic has a new ID.
		x.write(3 * perSegment)
		x.awaitEviction(len(x.written) - 2*perSegment)
		x.expect("start", 0)
	}
	other.expect("start", 0)

	channel = c.channel()
	publish(t, channel, "jobs", "urgent", 3)
	until(t, "the unacknowledged messages are ready again", func(ctx context.Context) error {
		return c.queueHas(ctx, "jobs", 8, 0)
	})
	var got []string
	for range 8 {
		d, _, err := channel.Get("jobs", true)
		testkit.Must(t, err)
		got = append(got, string(d.Body))
		if body := string(d.Body); (body == "3" || body == "4") && !d.Redelivered {
			t.Errorf("message %s was delivered before the backup, and is not marked as redelivered", body)
		}
	}
	if want := []string{"urgent", "3", "4", "5", "6", "7", "8", "9"}; !slices.Equal(got, want) {
		t.Errorf("the queue has %q, want %q", got, want)
	}
}

// channel opens an AMQP channel in confirm mode.
func (c cluster) channel() *amqp.Channel {
	c.t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+c.Bootstrap()[0], amqp.Config{Heartbeat: testkit.Timeout})
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	testkit.Must(c.t, err)
	testkit.Must(c.t, channel.Confirm(false))
	return channel
}

func publish(t *testing.T, channel *amqp.Channel, queue, body string, priority uint8) {
	t.Helper()
	confirm, err := channel.PublishWithDeferredConfirm("", queue, false, false,
		amqp.Publishing{Body: []byte(body), Priority: priority})
	testkit.Must(t, err)
	if ok, err := confirm.WaitContext(deadline(t)); !ok {
		t.Fatalf("message %q is not confirmed: %v", body, err)
	}
}

// queueHas returns an error unless a queue has the given numbers of ready and unacknowledged messages.
func (c cluster) queueHas(ctx context.Context, name string, ready, unacknowledged int) error {
	out, err := c.try(ctx, "queue", "describe", name, "-o", "json")
	var q []struct {
		Ready          int `json:"messages_ready"`
		Unacknowledged int `json:"messages_unacknowledged"`
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &q)); err != nil {
		return err
	}
	if q[0].Ready != ready || q[0].Unacknowledged != unacknowledged {
		return fmt.Errorf("queue %s has %+v", name, q)
	}
	return nil
}
