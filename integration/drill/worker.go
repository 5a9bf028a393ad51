package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// message identifies a message. Each lane numbers its messages from 1.
type message struct{ lane, number int }

const (
	// backlog is the number of messages that a publisher keeps in its inbox. It makes workers move messages during a
	// backup that were confirmed before the backup began.
	backlog  = 200
	prefetch = 4
)

func inbox(lane int) string  { return fmt.Sprint("inbox-", lane) }
func outbox(lane int) string { return fmt.Sprint("outbox-", lane) }

// queueClient is an AMQP connection in confirm mode. It belongs to one goroutine.
type queueClient struct {
	*amqpclient.Client
	confirms   chan bool
	deliveries chan delivery
}

type delivery struct {
	tag  uint64
	body string
}

// withQueues runs f on a new connection to a random broker, with the given prefetch count.
func withQueues(ctx context.Context, c Cluster, rng *rand.Rand, prefetch int, f func(*queueClient) error) error {
	opening, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	conn, err := c.Dial(opening, 1+rng.Int32N(int32(c.Brokers)))
	if err != nil {
		return err
	}
	defer conn.Close()
	closed := make(chan struct{})
	defer close(closed)
	q := &queueClient{confirms: make(chan bool, backlog), deliveries: make(chan delivery, prefetch)}
	q.Client, err = amqpclient.New(opening, conn, amqpclient.Options{
		Confirmed: func(_ uint64, ok bool) { q.confirms <- ok },
		Delivered: func(d *amqpclient.Delivery) {
			select {
			case q.deliveries <- delivery{d.Tag, string(d.Body)}:
			case <-closed:
			}
		},
	})
	if err != nil {
		return err
	}
	if err := q.Confirm(opening); err != nil {
		return err
	}
	_, err = amqpclient.Call[*wire.BasicQosOk](opening, q.Client, &wire.BasicQos{PrefetchCount: uint16(prefetch)})
	if err != nil {
		return err
	}
	return f(q)
}

// publish sends up to backlog messages, and waits until all are confirmed.
func (q *queueClient) publish(ctx context.Context, queue string, bodies ...string) error {
	for _, body := range bodies {
		if _, err := q.Publish("", queue, false, nil, []byte(body)); err != nil {
			return err
		}
	}
	for range bodies {
		select {
		case ok := <-q.confirms:
			if !ok {
				return errors.New("a message was refused")
			}
		case <-q.Ended():
			return q.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (q *queueClient) consume(ctx context.Context, queue string) error {
	_, err := amqpclient.Call[*wire.BasicConsumeOk](ctx, q.Client, &wire.BasicConsume{Queue: queue})
	return err
}

func (q *queueClient) next(ctx context.Context) (delivery, error) {
	select {
	case d := <-q.deliveries:
		return d, nil
	case <-q.Ended():
		return delivery{}, q.Err()
	case <-ctx.Done():
		return delivery{}, ctx.Err()
	}
}

func (d *Drill) declareQueues(ctx context.Context, c Cluster) error {
	rng := d.random(300)
	return until(ctx, func() error {
		return withQueues(ctx, c, rng, 1, func(q *queueClient) error {
			for i := range 2 * lanes {
				name := []string{inbox(i / 2), outbox(i / 2)}[i%2]
				declare := &wire.QueueDeclare{Queue: name, Durable: true}
				if _, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, q.Client, declare); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// runPublisher refills the inbox of a lane until ctx ends.
func (d *Drill) runPublisher(ctx context.Context, c Cluster, lane int) {
	rng, number := d.random(400+lane), 0
	refill := func(q *queueClient) error {
		var bodies []string
		d.mu.Lock()
		if d.backlog[lane] < backlog*9/10 {
			for range backlog - max(d.backlog[lane], 0) {
				number++
				d.confirmed[message{lane, number}] = false
				bodies = append(bodies, fmt.Sprint(lane, number))
			}
		}
		d.mu.Unlock()
		if err := q.publish(ctx, inbox(lane), bodies...); err != nil {
			return err
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		for i := range bodies {
			d.confirmed[message{lane, number - i}] = true
		}
		d.backlog[lane] += len(bodies)
		return nil
	}
	d.runOnQueues(ctx, c, rng, func(q *queueClient) (err error) {
		for err == nil && d.pause(ctx, rng) {
			err = refill(q)
		}
		return err
	})
}

// runWorker moves the messages of a lane until ctx ends.
func (d *Drill) runWorker(ctx context.Context, c Cluster, lane int) {
	rng := d.random(500 + lane)
	d.runOnQueues(ctx, c, rng, func(q *queueClient) error {
		if err := q.consume(ctx, inbox(lane)); err != nil {
			return err
		}
		for d.pause(ctx, rng) {
			m, err := q.next(ctx)
			if err != nil {
				return err
			}
			if err := q.publish(ctx, outbox(lane), m.body); err != nil {
				return err
			}
			q.Ack(m.tag, false)
			d.mu.Lock()
			d.backlog[lane]--
			d.moved++
			d.mu.Unlock()
		}
		return nil
	})
}

// runOnQueues runs a client, and connects it again after each error until ctx ends.
func (d *Drill) runOnQueues(ctx context.Context, c Cluster, rng *rand.Rand, run func(*queueClient) error) {
	_ = until(ctx, func() error { return withQueues(ctx, c, rng, prefetch, run) })
}
