//go:build benchmarks

package main

import (
	"cmp"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/retry"
)

var errClosed = errors.New("the channel was closed")

// durable declares a durable queue and returns its name.
func (s *shapeRun) durable(ch *rabbit.Channel, name string) (string, error) {
	q, err := ch.QueueDeclare(s.prefix+name, true, false, false, false, rabbit.Table{"x-queue-type": s.queueType})
	return q.Name, err
}

// dialQueue connects to the first broker and declares a durable queue there.
func (s *shapeRun) dialQueue() (*rabbit.Channel, string, error) {
	ch, err := s.dial(0)
	if err != nil {
		return nil, "", err
	}
	queue, err := s.durable(ch, "queue")
	return ch, queue, err
}

// temporary declares an exclusive queue and returns its name.
func temporary(ch *rabbit.Channel) (string, error) {
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	return q.Name, err
}

// subscribe declares an exclusive queue and consumes from it without acknowledgements. If the exchange is not empty, it
// binds the queue with the given key, or else with the queue's name.
func subscribe(ch *rabbit.Channel, exchange, key string) (queue string, deliveries <-chan rabbit.Delivery, err error) {
	if queue, err = temporary(ch); err == nil && exchange != "" {
		err = ch.QueueBind(queue, cmp.Or(key, queue), exchange, false, nil)
	}
	if err == nil {
		deliveries, err = ch.Consume(queue, "", true, false, false, false, nil)
	}
	return queue, deliveries, err
}

func receive(deliveries <-chan rabbit.Delivery) (rabbit.Delivery, error) {
	d, open := <-deliveries
	if !open {
		return d, errClosed
	}
	return d, nil
}

func persistent(size int) rabbit.Publishing {
	return rabbit.Publishing{Body: make([]byte, size), DeliveryMode: rabbit.Persistent}
}

// publishConfirmed publishes persistent messages and waits for their confirms. It publishes the next message only while
// at most window messages are unconfirmed. The channel must be in confirm mode.
func publishConfirmed(ch *rabbit.Channel, exchange, key string, count, size, window int) error {
	var unconfirmed []*rabbit.DeferredConfirmation
	for i := range count {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, persistent(size))
		if err != nil {
			return err
		}
		unconfirmed = append(unconfirmed, confirm)
		if i == count-1 {
			window = 0
		}
		for ; len(unconfirmed) > window; unconfirmed = unconfirmed[1:] {
			if !unconfirmed[0].Wait() {
				return errors.New("a message was rejected, or the channel was closed")
			}
		}
	}
	return nil
}

// filledQueue declares a durable queue and publishes s.size messages to it.
func (s *shapeRun) filledQueue() (*rabbit.Channel, string, error) {
	ch, queue, err := s.dialQueue()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		err = publishConfirmed(ch, "", queue, s.size, 100, 2000)
	}
	return ch, queue, err
}

// grow calls add for s.size items, and measures the rate and the resident memory that the brokers have gained.
func (s *shapeRun) grow(workers int, add func(worker, item int) error) (shapeResult, error) {
	before, start := rssMiB(s.nodes...), time.Now()
	if err := inParallel(workers, s.size, add); err != nil {
		return nil, err
	}
	rate := float64(s.size) / time.Since(start).Seconds()
	err := retry.Sleep(s.ctx, time.Duration(s.rounds(3, 0))*time.Second) // The brokers finish their background work.
	return shapeResult{perSecond: rate, addedMemory: rssMiB(s.nodes...) - before}, err
}

// manyQueues declares durable queues with eight clients.
func manyQueues(s *shapeRun) (shapeResult, error) {
	channels, err := s.dialAll(8)
	if err != nil {
		return nil, err
	}
	return s.grow(len(channels), func(worker, i int) error {
		_, err := s.durable(channels[worker], strconv.Itoa(i))
		return err
	})
}

// manyClients gives each client a connection, a temporary queue, a binding and a consumer.
func manyClients(s *shapeRun) (shapeResult, error) {
	return s.grow(32, func(_, i int) error {
		ch, err := s.dial(i)
		if err == nil {
			_, _, err = subscribe(ch, "amq.topic", "user."+strconv.Itoa(i))
		}
		return err
	})
}

// temporaryChurn has eight clients that each pass one message through a new temporary queue.
func temporaryChurn(s *shapeRun) (shapeResult, error) {
	channels, err := s.dialAll(8)
	if err != nil {
		return nil, err
	}
	return s.repeat(len(channels), func(worker int) error {
		ch := channels[worker]
		queue, deliveries, err := subscribe(ch, "amq.direct", "")
		if err == nil {
			err = ch.Publish("amq.direct", queue, false, false, rabbit.Publishing{})
		}
		if err == nil {
			_, err = receive(deliveries)
		}
		if err == nil {
			_, err = ch.QueueDelete(queue, false, false, false)
		}
		return err
	})
}

func addBindings(s *shapeRun) (shapeResult, error) {
	ch, queue, err := s.dialQueue()
	if err != nil {
		return nil, err
	}
	added := 0
	return s.repeat(1, func(int) error {
		added++
		return ch.QueueBind(queue, "user."+strconv.Itoa(added)+".*", "amq.topic", false, nil)
	})
}

func getMessages(s *shapeRun) (shapeResult, error) {
	ch, queue, err := s.filledQueue()
	if err != nil {
		return nil, err
	}
	return s.repeat(1, func(int) error {
		d, found, err := ch.Get(queue, false)
		if err != nil || !found {
			return cmp.Or(err, errExhausted)
		}
		return d.Ack(false)
	})
}

// requestReply has a caller with a reply queue, and a server at another broker. The messages are transient and are not
// acknowledged.
func requestReply(s *shapeRun) (shapeResult, error) {
	server, queue, err := s.dialQueue()
	if err != nil {
		return nil, err
	}
	requests, err := server.Consume(queue, "", true, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	go func() {
		for request := range requests {
			// The caller times out.
			_ = server.Publish("", request.ReplyTo, false, false, rabbit.Publishing{Body: request.Body})
		}
	}()
	caller, err := s.dial(1)
	if err != nil {
		return nil, err
	}
	replyTo, replies, err := subscribe(caller, "", "")
	if err != nil {
		return nil, err
	}
	return s.repeat(1, func(int) error {
		err := caller.Publish("", queue, false, false, rabbit.Publishing{ReplyTo: replyTo, Body: make([]byte, 100)})
		if err == nil {
			_, err = receive(replies)
		}
		return err
	})
}

func fanoutDurable(s *shapeRun) (shapeResult, error) {
	messages := s.rounds(1000, 20)
	if s.queueType == quorum {
		messages = 20 // Only the latency of quorum queues is compared, and their rate is low.
	}
	return s.fanout(messages, func(ch *rabbit.Channel, i int) (string, error) { return s.durable(ch, strconv.Itoa(i)) })
}

func fanoutTemporary(s *shapeRun) (shapeResult, error) {
	result, err := s.fanout(s.rounds(100, 5), func(ch *rabbit.Channel, _ int) (string, error) { return temporary(ch) })
	delete(result, amplification)
	return result, err
}

// fanout sends messages of 1 KiB through a fanout exchange to s.size queues, which ten clients consume. It first sends
// 30 messages one at a time, and then the given number as fast as possible.
func (s *shapeRun) fanout(messages int, declare func(*rabbit.Channel, int) (string, error)) (shapeResult, error) {
	const size = 1024
	channels, err := s.dialAll(11)
	if err != nil {
		return nil, err
	}
	publisher, consumers, exchange := channels[0], channels[1:], s.prefix+"exchange"
	if err := publisher.ExchangeDeclare(exchange, "fanout", false, false, false, false, nil); err != nil {
		return nil, err
	}
	var missing atomic.Int64
	arrived := make(chan error, s.size+1)
	err = inParallel(len(consumers), s.size, func(worker, i int) error {
		ch := consumers[worker]
		queue, err := declare(ch, i)
		if err == nil {
			err = ch.QueueBind(queue, "", exchange, false, nil)
		}
		if err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		if err != nil {
			return err
		}
		go func() {
			for range deliveries {
				if missing.Add(-1) == 0 {
					arrived <- nil
				}
			}
			arrived <- errClosed
		}()
		return nil
	})
	var latencies []float64
	for err == nil && len(latencies) < 30 {
		missing.Store(int64(s.size))
		start := time.Now()
		if err = publisher.Publish(exchange, "", false, false, persistent(size)); err == nil {
			err = <-arrived
		}
		latencies = append(latencies, float64(time.Since(start))/1e6)
	}
	if err := cmp.Or(err, publisher.Confirm(false)); err != nil {
		return nil, err
	}
	missing.Store(int64(s.size * messages))
	before, start := writtenBytes(s.nodes), time.Now()
	if err = publishConfirmed(publisher, exchange, "", messages, size, 100); err == nil {
		err = <-arrived
	}
	return shapeResult{
		fanoutLatency: median(latencies), perSecond: float64(s.size*messages) / time.Since(start).Seconds(),
		amplification: (writtenBytes(s.nodes) - before) / float64(messages*size),
	}, err
}

// writtenBytes returns the total number of bytes that the processes have written to disk.
func writtenBytes(processes []process) (sum float64) {
	for _, p := range processes {
		sum += ioBytes(p, "write_bytes")
	}
	return sum
}

func syncPublish(s *shapeRun) (shapeResult, error) {
	ch, queue, err := s.dialQueue()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return nil, err
	}
	return s.repeat(1, func(int) error { return publishConfirmed(ch, "", queue, 1, 100, 0) })
}

func prefetchOne(s *shapeRun) (shapeResult, error) {
	ch, queue, err := s.filledQueue()
	if err == nil {
		err = ch.Qos(1, 0, false)
	}
	if err != nil {
		return nil, err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	left := s.size
	return s.repeat(1, func(int) error {
		if left == 0 {
			return errExhausted
		}
		left--
		d, err := receive(deliveries)
		if err != nil {
			return err
		}
		return d.Ack(false)
	})
}

// transient passes s.size messages through one temporary queue, without confirms and acknowledgements.
func transient(s *shapeRun) (shapeResult, error) {
	consumer, err := s.dial(0)
	if err != nil {
		return nil, err
	}
	queue, deliveries, err := subscribe(consumer, "", "")
	if err != nil {
		return nil, err
	}
	publisher, err := s.dial(0)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	err = inParallel(2, 2*s.size, func(worker, _ int) error {
		if worker == 0 {
			return publisher.Publish("", queue, false, false, rabbit.Publishing{Body: make([]byte, 100)})
		}
		_, err := receive(deliveries)
		return err
	})
	return shapeResult{perSecond: float64(s.size) / time.Since(start).Seconds()}, err
}

// connectOnce has eight clients that each behave like a script: connect, publish one message with a confirm, and close.
func connectOnce(s *shapeRun) (shapeResult, error) {
	_, queue, err := s.dialQueue()
	if err != nil {
		return nil, err
	}
	return s.repeat(8, func(worker int) error {
		return withChannel(s.ctx, s.brokers.Nodes[worker%len(s.nodes)].KafkaAddr, func(ch *rabbit.Channel) error {
			if err := ch.Confirm(false); err != nil {
				return err
			}
			return publishConfirmed(ch, "", queue, 1, 100, 0)
		})
	})
}
