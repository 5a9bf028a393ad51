//go:build benchmarks

package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/Azure/go-amqp"
	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	publishRate = "Publish, 1 KiB"
	consumeRate = "Consume, 1 KiB"

	balsa091Name = "Balsa with AMQP 0-9-1"

	// The durations of publishing. Consuming lasts until the queue is empty.
	protocolRunSeconds    = 7
	rabbitMQWarmUpSeconds = 20
	balsaWarmUpSeconds    = 2
)

// queueClient puts the same load on a queue through either version of AMQP: one connection to the queue's leader,
// durable messages, and equal limits on the messages in flight. Each delivery is acknowledged separately, because
// go-amqp cannot settle a range.
type queueClient struct {
	suffix string // for the names of its figures
	// publish sends until it reaches the count or the time limit, and returns the number of messages stored.
	publish func(ctx context.Context, addr, queue string, count int, limit time.Duration) (int, error)
	consume func(ctx context.Context, addr, queue string, count int) error
}

var (
	amqp10Client  = queueClient{"", publish10, consume10}
	amqp091Client = queueClient{"", publish091, consume091}
)

// compareAMQP10 starts each product once, so that all of its runs follow one warm-up.
func compareAMQP10(r *Run) error {
	var samples []report.Figure
	var failure error
	for _, p := range r.balsaAndRabbitMQ() {
		err := p.run(func(c *comparison) error {
			c.ctx = r.timeout(10 * time.Minute)
			defer func() { samples = append(samples, c.samples...) }()
			return (&queueComparison{comparison: c}).protocolRounds(p.name)
		})
		if err != nil {
			failure = fmt.Errorf("%s: %w", p.name, err)
			break
		}
	}
	medians := report.Medians(samples)
	for _, f := range medians {
		r.record(f, nil)
	}
	if failure != nil {
		return failure
	}
	var targets []target
	for _, rate := range []string{publishRate, consumeRate, publishRate + batching, consumeRate + batching} {
		targets = append(targets, target{rate, rabbitMQName, 2}, target{rate, balsa091Name, 0.8})
	}
	return r.judge(medians, targets...)
}

// protocolRounds warms up a product and then measures it. On Balsa, the two protocols take turns.
func (c *queueComparison) protocolRounds(product string) error {
	round := func(title string, seconds int) error {
		for _, pair := range [][2]queueClient{{amqp10Client, amqp091Client}, {batching10Client, batching091Client}} {
			err := c.fillAndEmpty(title, product, pair[0], seconds)
			if err == nil && c.isBalsa {
				err = c.fillAndEmpty(title, balsa091Name, pair[1], seconds)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	warmUpSeconds := rabbitMQWarmUpSeconds
	if c.isBalsa {
		warmUpSeconds = balsaWarmUpSeconds
	}
	err := round("warm-up", warmUpSeconds)
	c.samples = nil
	for i := 0; err == nil && i < c.rounds(report.Runs, 1); i++ {
		err = round(fmt.Sprint("round ", i+1), protocolRunSeconds)
	}
	return err
}

// fillAndEmpty publishes to a new quorum queue, consumes all of its messages, and deletes it.
func (c *queueComparison) fillAndEmpty(title, product string, client queueClient, seconds int) error {
	progress("   %s: %s", title, product)
	c.product = product
	queue, leader, err := c.newQueue()
	if err != nil {
		return err
	}
	addr := c.brokers.Bootstrap()[leader]
	count, err := c.withCPUTime(publishRate+client.suffix, func() (int, error) {
		return client.publish(c.ctx, addr, queue, c.roomFor(2*queueMessages.size), c.length(seconds))
	})
	if err != nil {
		return err
	}
	_, err = c.withCPUTime(consumeRate+client.suffix, func() (int, error) {
		return count, client.consume(c.ctx, addr, queue, count)
	})
	if err != nil {
		return err
	}
	return withChannel(c.ctx, addr, func(ch *rabbit.Channel) error {
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	})
}

// withCPUTime runs a load that returns its number of messages. Beside the rate it reports the CPU time of the brokers
// and of this process, which shows whether the client was the bottleneck.
func (c *comparison) withCPUTime(name string, load func() (int, error)) (int, error) {
	c.settle(5 * time.Second)
	clientBefore := harness.CPUSeconds(os.Getpid())
	start, stop := time.Now(), c.observe()
	count, err := load()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	t := transfer{count: float64(count), seconds: time.Since(start).Seconds()}
	brokers, client := stop(), harness.CPUSeconds(os.Getpid())-clientBefore
	c.addFigure(t.figure(name, "messages"))
	c.add(name+", brokers' CPU time per message", "µs", brokers*1e6/t.count)
	c.add(name+", client's CPU time per message", "µs", client*1e6/t.count)
	return count, nil
}

func publish091(ctx context.Context, addr, queue string, count int, limit time.Duration) (stored int, err error) {
	err = withChannel(ctx, addr, func(ch *rabbit.Channel) error {
		confirmed, err := publish(ctx, ch, queue, queueMessages.size, count, math.Inf(1), limit)
		stored = len(confirmed)
		return err
	})
	return stored, err
}

func consume091(ctx context.Context, addr, queue string, count int) error {
	return withChannel(ctx, addr, func(ch *rabbit.Channel) error { return consume(ch, queue, count, 1) })
}

// withSession calls f with a session on a new AMQP 1.0 connection.
func withSession(ctx context.Context, addr string, f func(*amqp.Session) error) error {
	conn, err := amqp.Dial(ctx, "amqp://guest:guest@"+addr, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	return f(session)
}

func publish10(ctx context.Context, addr, queue string, count int, limit time.Duration) (stored int, err error) {
	message := amqp.NewMessage(randomBody())
	message.Header = &amqp.MessageHeader{Durable: true, Priority: 4} // 4 is the protocol's default
	err = withSession(ctx, addr, func(session *amqp.Session) error {
		sender, err := session.NewSender(ctx, "/queues/"+queue,
			&amqp.SenderOptions{SettlementMode: amqp.SenderSettleModeUnsettled.Ptr()})
		if err != nil {
			return err
		}
		unsettled := make([]amqp.SendReceipt, maxUnconfirmed) // a ring, indexed by the number of the message
		for sent, start := 0, time.Now(); ; stored++ {
			for ; sent < min(count, stored+maxUnconfirmed) && time.Since(start) < limit; sent++ {
				if unsettled[sent%maxUnconfirmed], err = sender.SendWithReceipt(ctx, message, nil); err != nil {
					return err
				}
			}
			if stored == sent {
				return nil
			}
			outcome, err := unsettled[stored%maxUnconfirmed].Wait(ctx)
			if err != nil {
				return err
			}
			if _, accepted := outcome.(*amqp.StateAccepted); !accepted {
				return fmt.Errorf("a message was not accepted: %v", outcome)
			}
		}
	})
	return stored, err
}

func consume10(ctx context.Context, addr, queue string, count int) error {
	return withSession(ctx, addr, func(session *amqp.Session) error {
		receiver, err := session.NewReceiver(ctx, "/queues/"+queue,
			&amqp.ReceiverOptions{Credit: prefetch, RequestedSenderSettleMode: amqp.SenderSettleModeUnsettled.Ptr()})
		if err != nil {
			return err
		}
		for range count {
			message, err := receiver.Receive(ctx, nil)
			if err != nil {
				return err
			}
			if err := receiver.AcceptMessage(ctx, message); err != nil {
				return err
			}
		}
		return nil
	})
}
