//go:build benchmarks

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/openloop"
)

const (
	maxUnconfirmed = 2048
	prefetch       = 2000
	ackEvery       = 500
)

const rabbitMQName = "RabbitMQ"

var queueMessages = workload{
	write: "Publish with confirms, 1 KiB", read: "Consume with acknowledgements, 1 KiB",
	noun: "messages", size: 1024, withCosts: true,
}

// balsaAndRabbitMQ start a new cluster for each trial. Erlang compiles its code when it loads it.
func (r *Run) balsaAndRabbitMQ() []product {
	return []product{r.currentBalsa(), {rabbitMQName, func(t trial) error {
		dir, err := os.MkdirTemp(r.dir, "rabbitmq-")
		if err != nil {
			return err
		}
		defer removeData(dir)
		return r.comparePeer(func() (*peers.Cluster, error) {
			o := peers.RabbitMQOptions{Dir: dir, Launcher: r.launcher}
			rabbitMQ, err := peers.NewRabbitMQ(r.timeout(10*time.Minute), o)
			if err != nil {
				return nil, err
			}
			return rabbitMQ.Cluster, nil
		}, t)
	}}}
}

func compareQueues(r *Run) error { return r.alternate(r.balsaAndRabbitMQ(), oneQueue) }

// queueComparison measures a product through AMQP, with amqp091-go as the client.
type queueComparison struct {
	*comparison
	created int // a counter for queue names
}

func oneQueue(turn *comparison) error {
	c := &queueComparison{comparison: turn}
	if err := c.publishAndConsume(queueMessages); err != nil {
		return err
	}
	c.settle(5 * time.Second)
	queue, leader, err := c.newQueue()
	if err != nil {
		return err
	}
	lightLoad := func(node, rate, seconds int) (latencies []float64, err error) {
		err = withChannel(c.ctx, c.brokers.Bootstrap()[node], func(ch *rabbit.Channel) error {
			latencies, err = publish(c.ctx, ch, queue, 1024, rate*seconds, float64(rate), time.Hour)
			return err
		})
		return latencies, err
	}
	publisher, _ := c.clientNodes(leader)

	// The first message creates the queue's files, and waits for the disk to free those of the previous run.
	if _, err := lightLoad(publisher, latencyRate, c.rounds(2, 1)); err != nil {
		return err
	}
	latencies, err := lightLoad(publisher, latencyRate, c.rounds(latencySeconds, 1))
	if err != nil {
		return err
	}
	c.add("Confirm latency, median", "ms", median(latencies))
	c.add("Confirm latency, 99th percentile", "ms", percentile(latencies, 0.99))
	return c.failover(leader, func(seconds int) ([]float64, error) {
		return lightLoad((leader+1)%len(c.nodes), failoverRate, seconds)
	})
}

// withChannel calls f with a channel on a new connection. The connection is closed if ctx ends first.
func withChannel(ctx context.Context, addr string, f func(*rabbit.Channel) error) error {
	conn, err := rabbit.Dial("amqp://guest:guest@" + addr + "/")
	if err != nil {
		return err
	}
	disconnect := func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) }
	defer disconnect()
	defer context.AfterFunc(ctx, disconnect)()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(ch)
}

func declareQueue(ch *rabbit.Channel, name string) error {
	_, err := ch.QueueDeclare(name, true, false, false, false, rabbit.Table{"x-queue-type": "quorum"})
	return err
}

// newQueue declares a queue, and returns its name and the index of the node that leads it.
func (c *queueComparison) newQueue() (string, int, error) {
	if !c.emulated() {
		return c.declareAt(0)
	}

	// Balsa chooses the leader by itself. The queues with another leader stay empty, so they cause no work.
	const wanted, attempts = emulatedLeader - 1, 50
	for range attempts {
		queue, leader, err := c.declareAt(wanted)
		if err != nil || leader == wanted {
			return queue, leader, err
		}
	}
	return "", 0, fmt.Errorf("broker %d leads none of %d new queues", emulatedLeader, attempts)
}

// declareAt is like newQueue, but uses the given node and accepts any leader.
func (c *queueComparison) declareAt(node int) (string, int, error) {
	c.created++
	queue := fmt.Sprint("compare-", c.created)
	addr := c.brokers.Bootstrap()[node]
	err := withChannel(c.ctx, addr, func(ch *rabbit.Channel) error { return declareQueue(ch, queue) })
	if err != nil || !c.isBalsa {
		return queue, node, err // RabbitMQ places the leader on the node at which the queue is declared.
	}
	id, err := c.brokers.Leader(c.ctx, queue, 0)
	return queue, int(id) - 1, err
}

// clientNodes returns the indexes of the nodes to which a queue's clients connect. Under the cloud profile, these are
// the two followers, because most clients behind a load balancer do not reach the leader.
func (c *queueComparison) clientNodes(leader int) (publisher, consumer int) {
	if !c.emulated() {
		return leader, leader
	}
	return (leader + 1) % len(c.nodes), (leader + 2) % len(c.nodes)
}

func (c *queueComparison) publishAndConsume(w workload) error {
	queue, leader, err := c.newQueue()
	if err != nil {
		return err
	}
	publisher, consumer := c.clientNodes(leader)
	addrs := c.brokers.Bootstrap()

	// Each direction has its own connection, which is opened before the time begins.
	var written, read transfer
	write := func(ch *rabbit.Channel) error {
		start := time.Now()
		confirmed, err := publish(c.ctx, ch, queue, w.size, c.roomFor(2*w.size), math.Inf(1),
			c.length(report.RunSeconds))
		written = transfer{count: float64(len(confirmed)), seconds: time.Since(start).Seconds()}
		return err
	}
	readAndDelete := func(ch *rabbit.Channel) error {
		start := time.Now()
		if err := consume(ch, queue, int(written.count), ackEvery); err != nil {
			return err
		}
		read = transfer{count: written.count, seconds: time.Since(start).Seconds()}
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	}

	return c.runPass(w, func() (transfer, error) {
		err := withChannel(c.ctx, addrs[publisher], write)
		return written, err
	}, func() (transfer, error) {
		err := withChannel(c.ctx, addrs[consumer], readAndDelete)
		return read, err
	})
}

// publish sends persistent messages at a rate, which may be infinite, until it reaches the count or the time limit.
// It returns the milliseconds from the time each message was due until its confirm.
func publish(
	ctx context.Context, ch *rabbit.Channel, queue string, size, count int, rate float64, limit time.Duration,
) ([]float64, error) {
	if err := ch.Confirm(false); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	confirms := ch.NotifyPublish(make(chan rabbit.Confirmation, maxUnconfirmed)) // The client delivers confirms in publish order.
	unconfirmed := make(chan time.Time, maxUnconfirmed-1)                        // The loop below waits for one more.
	start := time.Now()
	go func() {
		defer close(unconfirmed)
		message := rabbit.Publishing{DeliveryMode: rabbit.Persistent, Body: make([]byte, size)}
		_, _ = rand.Read(message.Body)
		openloop.Each(ctx, start, rate, 0, func(i int64, due time.Time) bool {
			select {
			case unconfirmed <- due:
			case <-ctx.Done():
				return false
			}
			if err := ch.PublishWithContext(context.Background(), "", queue, false, false, message); err != nil {
				cancel(err)
			}
			return i+1 < int64(count) && time.Since(start) < limit
		})
	}()
	var latencies []float64
	for due := range unconfirmed {
		select {
		case confirm := <-confirms:
			if !confirm.Ack {
				return nil, errors.New("a message was rejected, or the channel was closed")
			}
			latencies = append(latencies, float64(time.Since(due))/1e6)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return latencies, context.Cause(ctx)
}

// consume receives and acknowledges count messages. One acknowledgement covers perAck of them.
func consume(ch *rabbit.Channel, queue string, count, perAck int) error {
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for i := 1; i <= count; i++ {
		delivery, open := <-deliveries
		if !open {
			return errors.New("the channel was closed")
		}
		if i%perAck == 0 || i == count {
			if err := delivery.Ack(perAck > 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// queues measures one queue with Balsa's own AMQP client, which uses less CPU time than amqp091-go.
func queues(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := r.bench(c.Bootstrap(), "publish", "--queue-type", "quorum", "--messages", 100_000, "--delete"); err != nil { // warm-up
		return err
	}
	messages := r.rounds(3_000_000, 100_000)
	var publishes, deliveries []float64
	for range r.rounds(5, 1) {
		published, err := r.bench(c.Bootstrap(), "publish", "--queue-type", "quorum", "--messages", messages)
		if err != nil {
			return err
		}
		delivered, err := r.bench(c.Bootstrap(), "deliver", "--queue-type", "quorum", "--messages", messages, "--delete")
		if err != nil {
			return err
		}
		publishes, deliveries = append(publishes, published.Rate), append(deliveries, delivered.Rate)
	}
	r.atLeast("Publish with confirms, 100 B", "messages/s", median(publishes), 300_000, publishes)
	r.atLeast("Consume with acknowledgements, 100 B", "messages/s", median(deliveries), 300_000, deliveries)
	return nil
}
