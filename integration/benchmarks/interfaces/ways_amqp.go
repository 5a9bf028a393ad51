//go:build benchmarks

package interfaces

import (
	"context"
	"errors"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	amqpWay = "AMQP 0-9-1"
	// window is the number of messages that a client may have in flight.
	window = 1000
)

func (j *job) dialAMQP(ctx context.Context) (*amqp.Connection, *amqp.Channel, error) {
	socket, err := dial(ctx, j.broker().KafkaAddr, j.tls)
	if err != nil {
		return nil, nil, err
	}
	login := []amqp.Authentication{&amqp.PlainAuth{Username: j.user, Password: j.password}}
	conn, err := amqp.Open(socket, amqp.Config{SASL: login, Vhost: "/"})
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	return conn, ch, err
}

// amqp091 returns a way that uses a channel of amqp091-go.
func amqp091(do func(j *job, ch *amqp.Channel) error) way {
	return way{name: amqpWay, run: func(ctx context.Context, j *job) error {
		conn, ch, err := j.dialAMQP(ctx)
		if err != nil {
			return err
		}
		return errors.Join(do(j, ch), conn.Close())
	}}
}

// amqpEach returns a way that calls one method for each item.
func amqpEach(call func(j *job, ch *amqp.Channel, item string) error) way {
	w := amqp091(func(j *job, ch *amqp.Channel) error {
		return j.repeat(true, func(i int) error { return call(j, ch, j.item(i)) })
	})
	w.pace = RequestEach
	w.sample = requestSample
	return w
}

// publishConfirmed publishes the messages, and returns when all are confirmed.
func publishConfirmed(ch *amqp.Channel, exchange, key string, messages [][]byte, inFlight int) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, inFlight))
	send := func(i int) error {
		m := amqp.Publishing{Body: messages[i], DeliveryMode: amqp.Persistent}
		return ch.Publish(exchange, key, false, false, m)
	}
	return pipeline(len(messages), inFlight, send, func() error {
		if !(<-confirms).Ack {
			return errors.New("a message was not confirmed")
		}
		return nil
	})
}

// pipeline sends n requests, and awaits the answer to each.
func pipeline(n, inFlight int, send func(i int) error, await func() error) error {
	for i := range n + inFlight {
		if i >= inFlight {
			if err := await(); err != nil {
				return err
			}
		}
		if i < n {
			if err := send(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func amqpPublish(inFlight int) way {
	return amqp091(func(j *job, ch *amqp.Channel) error {
		return publishConfirmed(ch, "", j.name, j.messages, inFlight)
	})
}

func amqpConsume(arguments amqp.Table) way {
	return amqp091(func(j *job, ch *amqp.Channel) error {
		if err := ch.Qos(window, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(j.name, "", false, false, false, false, arguments)
		if err != nil {
			return err
		}
		return j.repeat(true, func(i int) error {
			d := <-deliveries // Without a connection, the acknowledgement fails.
			j.out.Write(d.Body)
			if i%(window/10) != 0 && i != j.n-1 {
				return nil
			}
			return d.Ack(true)
		})
	})
}

// answering runs a way while a worker returns each message of the job's queue to its sender.
func answering(w way) way {
	run := w.run
	w.run = func(ctx context.Context, j *job) error {
		_, ch, err := j.dialAMQP(ctx)
		if err != nil {
			return err
		}
		requests, err := ch.Consume(j.name, "", true, false, false, false, nil)
		if err != nil {
			return err
		}
		go func() {
			for r := range requests { // The sender notices a missing reply.
				reply := amqp.Publishing{Body: r.Body, CorrelationId: r.CorrelationId}
				_ = ch.Publish("", r.ReplyTo, false, false, reply)
			}
		}()
		return run(ctx, j)
	}
	return w
}

var amqpRequest = amqp091(func(j *job, ch *amqp.Channel) error {
	const direct = "amq.rabbitmq.reply-to"
	replies, err := ch.Consume(direct, "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	return j.repeat(true, func(i int) error {
		m := amqp.Publishing{Body: j.messages[i], ReplyTo: direct}
		if err := ch.Publish("", j.name, false, false, m); err != nil {
			return err
		}
		j.out.Write((<-replies).Body)
		return nil
	})
})
