package main

import amqp "github.com/rabbitmq/amqp091-go"

// publishSubscribe gives each subscriber its own copy of the events that it wants.
func publishSubscribe(d *demo) {
	d.exchange("news", "topic")
	d.queue("billing", nil) // keeps its events while the subscriber is offline
	d.bind("billing", "order.*", "news")
	d.queue("archive", amqp.Table{"x-queue-type": "stream"}) // keeps events for later subscribers
	d.bind("archive", "#", "news")

	screen := d.channel()
	live, err := screen.QueueDeclare("", false, false, true, false, nil) // deleted when the connection closes
	check(err)
	d.bind(live.Name, "*.failed", "news")

	publisher := d.channel()
	for _, event := range []string{"order.paid", "login.failed", "order.failed"} {
		d.publish(publisher, "news", event, text(event))
	}

	expect("billing", d.take(d.consume(d.channel(), "billing", 10, nil), 2), "[order.paid order.failed]")
	expect("the screen", d.take(d.consume(screen, live.Name, 10, nil), 2), "[login.failed order.failed]")
	for _, reader := range []string{"a late reader", "another one"} {
		all := d.consume(d.channel(), "archive", 10, amqp.Table{"x-stream-offset": "first"})
		expect(reader, d.take(all, 3), "[order.paid login.failed order.failed]")
	}
}
