package cli

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/amqp/client"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// queueFollower prints what the broker pushes to a consumer.
type queueFollower struct {
	show func(*client.Delivery) error
	ack  bool
	done chan struct{} // closed when it has printed enough, or cannot print

	mu      sync.Mutex // guards the following
	client  *client.Client
	left    int    // messages to print; 0: it has ended
	unacked uint64 // the last delivery, if that is not acknowledged
	err     error
}

func (f *queueFollower) delivered(m *client.Delivery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unacked = m.Tag
	if f.left == 0 {
		return
	}
	f.left--
	if f.err = f.show(m); f.err != nil {
		f.left = 0
	} else if f.ack {
		f.client.Ack(m.Tag, false)
		f.unacked = 0
	}
	if f.left == 0 {
		close(f.done)
	}
}

// followQueue consumes until it has --count messages, or is interrupted. What it has not acknowledged returns to the queue.
func followQueue(c *cli.Context, queue string, show func(*client.Delivery) error) error {
	arguments, err := consumerArguments(c)
	if err != nil {
		return err
	}
	_, stream := arguments["x-stream-offset"] // there an ack removes nothing
	f := &queueFollower{show: show, ack: c.Bool("ack") || stream, done: make(chan struct{}), left: math.MaxInt}
	if c.IsSet("count") {
		f.left = c.Int("count")
	}
	prefetch := min(c.Int("prefetch"), f.left)
	switch {
	case c.Bool("all"):
		return usagef("--all ends when the queue is empty, and --follow waits: use one of them")
	case prefetch < 1 || prefetch > math.MaxUint16:
		return usagef("--prefetch is a number from 1 to 65535")
	case !f.ack && f.left > math.MaxUint16:
		return usagef("--follow without --ack holds all that it prints: add --ack, or a --count up to 65535")
	case !f.ack:
		prefetch = f.left
	}
	cl, err := connectAMQP(c, client.Options{Delivered: f.delivered})
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.client = cl
	f.mu.Unlock()
	err = f.run(c, cl, prefetch, &wire.BasicConsume{Queue: queue, ConsumerTag: "balsa-get", Arguments: arguments})
	return amqpError(errors.Join(err, closeAfter(cl, err)))
}

func (f *queueFollower) run(c *cli.Context, cl *client.Client, prefetch int, consume *wire.BasicConsume) error {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	if _, err := client.Call[*wire.BasicQosOk](ctx, cl, &wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	if _, err := client.Call[*wire.BasicConsumeOk](ctx, cl, consume); err != nil {
		return err
	}
	select {
	case <-f.done:
	case <-c.Context.Done(): // the usual end of --follow
	case <-cl.Ended():
		return cl.Err()
	}
	// Messages that a closing connection holds count as failed. So the consumer ends first, and then gives them back.
	ctx, cancel = context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()
	_, err := client.Call[*wire.BasicCancelOk](ctx, cl, &wire.BasicCancel{ConsumerTag: consume.ConsumerTag})
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.left = 0; f.unacked > 0 {
		cl.Nack(f.unacked, true)
	}
	return errors.Join(f.err, err)
}

// consumerArguments are those of --argument, as AMQP has them.
func consumerArguments(c *cli.Context) (wire.Table, error) {
	arguments, err := amqpArguments(c)
	for name, value := range arguments {
		if n, ok := value.(json.Number); ok {
			arguments[name] = n.String()
			if whole, err := n.Int64(); err == nil {
				arguments[name] = whole
			}
		}
	}
	return arguments, err
}
