package main

import (
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// retry redelivers a failed message after 100, 200 and 400 ms, and then dead-letters it.
func retry(d *demo) {
	d.queue("hooks", amqp.Table{"x-retries": 3, "x-delayed-retry-min": 100})
	d.queue("%DLQ%hooks", nil) // the broker would otherwise declare it on first use
	sender := d.channel()
	began := time.Now()
	for _, body := range []string{"broken", "flaky", "fine"} {
		d.publish(sender, "", "hooks", text(body))
	}

	hooks := d.consume(d.channel(), "hooks", 10, nil)
	failures := map[string]int{"broken": 1000, "flaky": 2, "fine": 0}
	tries := map[string]int{}
	for range 4 + 3 + 1 {
		m := d.next(hooks)
		body := string(m.Body)
		tries[body]++
		if tries[body] <= failures[body] {
			check(m.Nack(false, true)) // retry later
		} else {
			check(m.Ack(false))
		}
	}
	expect("the tries", tries, "map[broken:4 fine:1 flaky:3]")
	expect("the dead letters", d.take(d.consume(d.channel(), "%DLQ%hooks", 10, nil), 1), "[broken]")
	expect("the retries have waited", time.Since(began) >= 690*time.Millisecond, "true")
}
