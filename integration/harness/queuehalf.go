package harness

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// decideFor publishes the commit and rollback decisions for a queue's half messages, and answers the broker's
// transaction checks, until the load ends.
func (l *QueueLoad) decideFor(q *loadedQueue) {
	for l.consume.Err() == nil {
		l.unexpected(l.decideOnce(q))
	}
}

// decideOnce does the work of decideFor on one connection. It needs no publisher confirms, because the broker asks
// again if a decision is lost.
func (l *QueueLoad) decideOnce(q *loadedQueue) error {
	answers := make(chan []byte, 10_000)
	c, _ := l.connect(l.consume,
		amqpclient.Options{Name: "sender of " + q.name, Delivered: func(d *amqpclient.Delivery) {
			if answer := q.history.Answer(d.Body); answer != nil && len(answers) < cap(answers) {
				answers <- answer
			}
		}})
	if c == nil {
		return nil
	}
	defer func() {
		bye, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_ = c.Close(bye)
	}()
	begin, cancel := context.WithTimeout(l.consume, 20*time.Second)
	_, err := amqpclient.Call[*wire.BasicConsumeOk](begin, c, &wire.BasicConsume{Queue: q.Questions, NoAck: true})
	cancel()
	for err == nil {
		var properties []byte
		select {
		case properties = <-answers:
		case properties = <-q.history.Decisions():
		case <-c.Ended():
			return c.Err()
		case <-l.consume.Done():
			return nil
		}
		_, err = c.Publish(q.Exchange, q.Key, false, properties, nil)
	}
	return err
}
