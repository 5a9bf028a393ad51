package main

import (
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"
)

// database simulates the sender's database. It has one row for each transaction that has ended.
type database struct {
	mu   sync.Mutex
	rows map[string]string
}

// decide stores a decision for the ID unless one is already stored, and returns the stored decision. In a real database
// the ID is a unique key, and the sender inserts its decision in the transaction that stores the order.
func (db *database) decide(id, decision string) string {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.rows[id] == "" {
		db.rows[id] = decision
	}
	return db.rows[id]
}

// outbox publishes a message if and only if the sender's own transaction commits, no matter when the sender crashes.
func outbox(d *demo) {
	d.queue("shipping", nil)
	d.queue("questions", nil)
	d.queue("checkout", amqp.Table{"x-forward-exchange": "", "x-forward-routing-key": "shipping", "x-half-check": "questions", "x-half-check-after": 200})
	db := &database{rows: map[string]string{}}
	prepare := func(channel *amqp.Channel, id string) {
		d.publish(channel, "", "checkout", amqp.Publishing{Headers: amqp.Table{"balsa-half-id": id}, Body: []byte(id)})
	}
	tell := func(channel *amqp.Channel, id, decision string) {
		d.publish(channel, "", "checkout", amqp.Publishing{Headers: amqp.Table{"balsa-half-id": id, "balsa-half-decision": decision}})
	}

	sender := d.channel()
	prepare(sender, "paid")
	tell(sender, "paid", db.decide("paid", "commit"))
	prepare(sender, "declined")
	tell(sender, "declined", db.decide("declined", "rollback"))
	prepare(sender, "died-before-commit")
	prepare(sender, "died-after-commit")
	db.decide("died-after-commit", "commit")
	check(sender.Close())

	// Any sender process can answer the broker's status checks. It stores "rollback" if there is no decision yet, which
	// prevents a transaction that is still running from committing later.
	answering := d.channel()
	questions := d.consume(answering, "questions", 10, nil)
	for open := map[string]bool{"died-before-commit": true, "died-after-commit": true}; len(open) > 0; {
		question := d.next(questions)
		id := question.Headers["balsa-half-id"].(string)
		tell(answering, id, db.decide(id, "rollback"))
		check(question.Ack(false))
		delete(open, id)
	}

	prepare(answering, "last") // decisions take effect in order, so this is the last delivery
	tell(answering, "last", db.decide("last", "commit"))
	shipped := d.take(d.consume(d.channel(), "shipping", 10, nil), 3)
	slices.Sort(shipped)
	expect("shipped", shipped, "[died-after-commit last paid]")
}
