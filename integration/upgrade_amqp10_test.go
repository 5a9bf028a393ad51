//go:build integration

package integration

import (
	"fmt"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

const backlogQueue, backlogMessages = "backlog", 50

// fillBacklog fills a queue with AMQP 0-9-1, and leaves its first message unacknowledged.
func (u *upgrade) fillBacklog() {
	conn, err := rabbit.Dial("amqp://" + u.Nodes[0].KafkaAddr)
	testkit.Must(u.T, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(u.T, err)
	_, err = ch.QueueDeclare(backlogQueue, true, false, false, false, nil)
	testkit.Must(u.T, err)
	testkit.Must(u.T, ch.Confirm(false))
	for i := range backlogMessages {
		m := rabbit.Publishing{MessageId: fmt.Sprint(i), Body: fmt.Append(nil, i)}
		if confirm, err := ch.PublishWithDeferredConfirm("", backlogQueue, false, false, m); err != nil || !confirm.Wait() {
			u.Fatalf("message %d is not confirmed: %v", i, err)
		}
	}
	_, _, err = ch.Get(backlogQueue, false)
	testkit.Must(u.T, err)
}

// readBacklog reads the messages of fillBacklog with AMQP 1.0.
func (u *upgrade) readBacklog() {
	c, err := amqp10test.Dial(u.Nodes[1].KafkaAddr, amqp10test.Options{})
	testkit.Must(u.T, err)
	defer c.Close()
	link, err := c.Receiver(backlogQueue)
	testkit.Must(u.T, err)
	list, err := link.Drain(2 * backlogMessages)
	if err != nil || len(list) != backlogMessages {
		u.Fatalf("%d of %d messages have arrived: %v", len(list), backlogMessages, err)
	}
	for i, d := range list {
		body, id := d.Value().Text(), d.Properties[amqp10.MessageID].Text()
		if body != fmt.Sprint(i) || id != body || d.Redelivered != (i == 0) {
			u.Errorf("message %d has the body %q and the ID %q; redelivered: %v", i, body, id, d.Redelivered)
		}
	}
}
