package main

import (
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// routerDealer has clients send many requests without waiting. A queue distributes them to the workers, and a direct exchange routes each answer to its
// client by name. Unsolicited messages reach a client in the same way.
func routerDealer(d *demo) {
	d.queue("requests", nil)        // the dealer
	d.exchange("clients", "direct") // the router
	for range 2 {
		d.serve("requests", func(channel *amqp.Channel, m amqp.Delivery) {
			d.publish(channel, "clients", m.ReplyTo, amqp.Publishing{CorrelationId: m.CorrelationId, Body: append(m.Body, '!')})
		})
	}

	inboxes := map[string]<-chan amqp.Delivery{}
	for _, name := range []string{"ann", "bob"} {
		d.queue("inbox-"+name, amqp.Table{"x-expires": 3_600_000}) // answers wait for an hour while the client is offline
		d.bind("inbox-"+name, name, "clients")
		channel := d.channel()
		inboxes[name] = d.consume(channel, "inbox-"+name, 10, nil)
		for _, id := range []string{"1", "2", "3"} {
			d.publish(channel, "", "requests", amqp.Publishing{ReplyTo: name, CorrelationId: id, Body: []byte(name + id)})
		}
	}
	d.publish(d.channel(), "clients", "bob", text("hello"))

	expect("ann has", slices.Sorted(slices.Values(d.take(inboxes["ann"], 3))), "[ann1! ann2! ann3!]")
	expect("bob has", slices.Sorted(slices.Values(d.take(inboxes["bob"], 4))), "[bob1! bob2! bob3! hello]")
}
