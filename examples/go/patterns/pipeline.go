package main

import (
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// pipeline passes each item through two stages. A stage acknowledges an item only after the next queue has confirmed
// the result, so a crash cannot lose an item.
func pipeline(d *demo) {
	for _, name := range []string{"to-wash", "to-dry", "clean"} {
		d.queue(name, nil)
	}
	stage := func(from, to, done string) {
		d.serve(from, func(channel *amqp.Channel, m amqp.Delivery) {
			d.publish(channel, "", to, amqp.Publishing{MessageId: m.MessageId, Body: fmt.Appendf(nil, "%s+%s", m.Body, done)})
		})
	}
	stage("to-wash", "to-dry", "washed")
	stage("to-wash", "to-dry", "washed") // a slow stage gets more workers
	stage("to-dry", "clean", "dried")

	source := d.channel()
	for _, item := range []string{"cup", "fork", "plate"} {
		d.publish(source, "", "to-wash", amqp.Publishing{MessageId: item, Body: []byte(item)})
	}
	results := d.take(d.consume(d.channel(), "clean", 10, nil), 3)
	slices.Sort(results) // two workers may overtake each other
	expect("the results", results, "[cup+washed+dried fork+washed+dried plate+washed+dried]")
}
