package main

import (
	"bytes"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// requestReply calls a service, and receives the reply without declaring a reply queue.
func requestReply(d *demo) {
	d.queue("shout", nil)
	d.serve("shout", func(channel *amqp.Channel, m amqp.Delivery) {
		d.publish(channel, "", m.ReplyTo, amqp.Publishing{CorrelationId: m.CorrelationId, Body: bytes.ToUpper(m.Body)})
	})

	client := d.channel()
	answers, err := client.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	check(err)
	for _, word := range []string{"tea", "milk"} {
		d.publish(client, "", "shout", amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to", CorrelationId: word, Expiration: "60000", Body: []byte(word)})
		answer := d.next(answers)
		expect("the answer to "+word, answer.CorrelationId+" "+string(answer.Body), word+" "+strings.ToUpper(word))
	}
}
