package main

import (
	"context"
	"fmt"
	"log"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"
)

// demo has the helpers that all patterns share. An error ends the program, whereas a real application would reconnect.
type demo struct {
	ctx               context.Context
	connection        *amqp.Connection
	queues, exchanges []string // to delete at the end
	workers           sync.WaitGroup
	done              chan struct{} // closed to stop the workers
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// expect ends the program if a result is wrong.
func expect(what string, got any, want string) {
	if fmt.Sprint(got) != want {
		log.Fatalf("%s: %v, want %s", what, got, want)
	}
	fmt.Printf("  %s: %v\n", what, got)
}

// channel opens a channel with publisher confirms. Each publisher and consumer uses its own channel, as if it were a
// separate process.
func (d *demo) channel() *amqp.Channel {
	channel, err := d.connection.Channel()
	check(err)
	check(channel.Confirm(false))
	return channel
}

// queue declares a durable queue.
func (d *demo) queue(name string, arguments amqp.Table) {
	_, err := d.channel().QueueDeclare(name, true, false, false, false, arguments)
	check(err)
	d.queues = append(d.queues, name)
}

// exchange declares a durable exchange.
func (d *demo) exchange(name, kind string) {
	check(d.channel().ExchangeDeclare(name, kind, true, false, false, false, nil))
	d.exchanges = append(d.exchanges, name)
}

func (d *demo) bind(queue, key, exchange string) {
	check(d.channel().QueueBind(queue, key, exchange, false, nil))
}

// publish returns when the broker has stored the message.
func (d *demo) publish(channel *amqp.Channel, exchange, key string, m amqp.Publishing) {
	confirm, err := channel.PublishWithDeferredConfirmWithContext(d.ctx, exchange, key, false, false, m)
	check(err)
	if stored, err := confirm.WaitContext(d.ctx); !stored {
		log.Fatalf("%q was not confirmed: %v", m.Body, err)
	}
}

func text(body string) amqp.Publishing { return amqp.Publishing{Body: []byte(body)} }

// consume starts a consumer with the given prefetch.
func (d *demo) consume(channel *amqp.Channel, queue string, prefetch int, arguments amqp.Table) <-chan amqp.Delivery {
	check(channel.Qos(prefetch, 0, false))
	messages, err := channel.Consume(queue, "", false, false, false, false, arguments)
	check(err)
	return messages
}

// next waits for one message.
func (d *demo) next(messages <-chan amqp.Delivery) amqp.Delivery {
	select {
	case m, open := <-messages:
		if open {
			return m
		}
	case <-d.ctx.Done():
	}
	log.Fatal("no message has come")
	return amqp.Delivery{}
}

// take waits for n messages, acknowledges them, and returns their bodies.
func (d *demo) take(messages <-chan amqp.Delivery, n int) (bodies []string) {
	for range n {
		m := d.next(messages)
		bodies = append(bodies, string(m.Body))
		check(m.Ack(false))
	}
	return bodies
}

// serve processes each message of a queue and then acknowledges it, until the demo ends.
func (d *demo) serve(queue string, work func(channel *amqp.Channel, m amqp.Delivery)) {
	channel := d.channel()
	messages := d.consume(channel, queue, 10, nil)
	d.workers.Go(func() {
		for {
			select {
			case m, open := <-messages:
				if !open {
					return
				}
				work(channel, m)
				check(m.Ack(false))
			case <-d.done:
				return
			}
		}
	})
}

// close waits for the workers, and deletes the queues and exchanges.
func (d *demo) close() {
	close(d.done)
	d.workers.Wait()
	channel := d.channel()
	for _, name := range d.queues {
		_, err := channel.QueueDelete(name, false, false, false)
		check(err)
	}
	for _, name := range d.exchanges {
		check(channel.ExchangeDelete(name, false, false))
	}
	check(d.connection.Close())
}
