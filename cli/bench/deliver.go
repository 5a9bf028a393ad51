package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/internal/histogram"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

func benchDeliverCommand() *cli.Command {
	return &cli.Command{
		Name: "deliver", Usage: "measure consuming from queues, with acks",
		Description: `Consumes the messages that are in the queues when the run begins, such as those from bench
publish. With --duration, it keeps consuming for that long while other clients publish. With --rate, it also publishes,
and measures the latency from each message's scheduled send time to its delivery.

Prefetched messages beyond --messages return to their queue. That counts towards the queue's delivery limit.

Examples:
  balsa bench deliver
  balsa bench deliver --queue orders --messages 100000 --prefetch 100
  balsa bench deliver --clients 4 --duration 30s -o json
  balsa bench deliver --rate 500 --duration 10s --delete`,
		Flags: queueBenchFlags(
			&cli.Int64Flag{Name: "messages", Aliases: []string{"n"}, DefaultText: "all", Usage: "stop after `N` messages"},
			&cli.Float64Flag{Name: "rate", Usage: "also publish `N` messages per second"},
			&cli.IntFlag{
				Name: "message-size", Aliases: []string{"s"}, Value: 100, Usage: "body size in `BYTES`, with --rate",
			},
			&cli.IntFlag{
				Name: "prefetch", Value: 10_000, Usage: "allow `N` unacknowledged messages per client, at most 65535",
			},
		),
		Action: confirmed("queue", benchDeliver),
	}
}

// deliverClient is one consuming client. Only the client's reader goroutine accesses it until the client is closed.
type deliverClient struct {
	client  *amqpclient.Client
	total   *deliverTotal
	last    uint64 // tag of the last delivery
	n       int64
	bytes   int64
	start   time.Time // the time that timestamps in the bodies are relative to; zero without --rate
	latency histogram.Histogram
}

// deliverTotal holds the counters that all clients share.
type deliverTotal struct {
	received atomic.Int64 // includes the messages beyond the limit
	messages atomic.Int64 // acknowledged
	bytes    atomic.Int64
	limit    int64
	done     chan struct{} // signaled when the limit is reached
}

// delivered counts a message. Those beyond the limit are not acknowledged, so they return to their queue.
func (t *deliverClient) delivered(d *amqpclient.Delivery) {
	if t.total.received.Add(1) > t.total.limit {
		return
	}
	t.last = d.Tag
	t.n++
	t.bytes += int64(len(d.Body))
	if !t.start.IsZero() && len(d.Body) >= dueBytes {
		t.latency.Record(time.Since(t.start) - time.Duration(binary.BigEndian.Uint64(d.Body)))
	}
}

// read is called after each read from the socket. It acknowledges all deliveries of that read with a single ack.
func (t *deliverClient) read() {
	if t.n == 0 {
		return
	}
	t.client.Ack(t.last, true)
	t.total.bytes.Add(t.bytes)
	if t.total.messages.Add(t.n) >= t.total.limit {
		work.Signal(t.total.done)
	}
	t.n, t.bytes = 0, 0
}

func benchDeliver(c *cli.Context) error {
	rate := c.Float64("rate")
	if c.Int("prefetch") < 1 || c.Int("prefetch") > 65535 {
		return base.Usagef("--prefetch must be a number from 1 to 65535")
	}
	if rate < 0 || c.Int("message-size") < dueBytes || rate > 0 && !c.IsSet("duration") {
		return base.Usagef("--rate must be positive and needs --duration, and --message-size must be at least 8")
	}
	return onQueues(c, runDeliver)
}

func runDeliver(c *cli.Context, values *payloads) (err error) {
	queues, rate := c.StringSlice("queue"), c.Float64("rate")
	ctx, cancel := base.WithTimeLimit(c, "duration")
	defer cancel()
	total := &deliverTotal{limit: c.Int64("messages"), done: make(chan struct{}, 1)}
	start := time.Now()
	takers := make([]*deliverClient, c.Int("clients"))
	for i := range takers {
		// The callbacks use t.client, which is safe because no delivery arrives before basic.consume.
		t := &deliverClient{total: total}
		if rate > 0 {
			t.start = start
		}
		if t.client, err = base.ConnectAMQP(c, amqpclient.Options{Delivered: t.delivered, Read: t.read}); err != nil {
			return err
		}
		takers[i] = t
	}
	if err := total.setLimit(c, takers[0].client, queues); err != nil {
		return err
	}
	for i, t := range takers {
		_, err := amqpclient.Call[*wire.BasicQosOk](c.Context, t.client,
			&wire.BasicQos{PrefetchCount: uint16(c.Int("prefetch"))})
		if err == nil {
			_, err = amqpclient.Call[*wire.BasicConsumeOk](c.Context, t.client,
				&wire.BasicConsume{Queue: queues[i%len(queues)]})
		}
		if err != nil {
			return base.AMQPError(err)
		}
	}
	var publishing sync.WaitGroup
	if rate > 0 {
		if err := startPublishers(ctx, c, values, start, &publishing); err != nil {
			return err
		}
	}
	failure := total.wait(ctx, takers, c.Duration("timeout"))
	elapsed := time.Since(start)
	publishing.Wait()
	var way histogram.Histogram
	for _, t := range takers {
		failure = errors.Join(failure, base.CloseAfter(t.client, failure))
		way.Merge(&t.latency)
	}
	report := &benchReport{
		Kind: "deliver", Topic: strings.Join(queues, ","), Clients: len(takers), TargetRate: rate, Records: total.messages.Load(), Bytes: total.bytes.Load(),
		EndToEnd: summaryOf(&way, false),
	}
	report.rates(elapsed)
	if failure != nil {
		report.FirstError = failure.Error()
	}
	return report.finish(c)
}

// setLimit sets the number of messages to consume if --messages was not given. With --duration there is no limit.
// Otherwise the limit is the number of messages that are ready now.
func (d *deliverTotal) setLimit(c *cli.Context, cl *amqpclient.Client, queues []string) error {
	ready := int64(0)
	for _, q := range queues {
		info, err := amqpclient.Call[*wire.QueueDeclareOk](c.Context, cl, &wire.QueueDeclare{Queue: q, Passive: true})
		if err != nil {
			return base.AMQPError(err)
		}
		ready += int64(info.MessageCount)
	}
	names := strings.Join(queues, ", ")
	switch {
	case c.Float64("rate") > 0 && ready > 0:
		return refusal{base.Errorf(base.ExitFailed,
			"%s: found %s, but --rate needs empty queues; use balsa queue purge", names,
			humanize.Plural(ready, "message"))}
	case d.limit > 0:
	case c.IsSet("duration"):
		d.limit = 1 << 62
	case ready == 0:
		return base.Errorf(base.ExitFailed, "%s: no message is ready; balsa bench publish fills the queue", names)
	default:
		d.limit = ready
	}
	return nil
}

// startPublishers publishes to each queue until ctx ends. The publishers share --rate equally.
func startPublishers(ctx context.Context, c *cli.Context, values *payloads, start time.Time, running *sync.WaitGroup) error {
	queues := c.StringSlice("queue")
	for _, q := range queues {
		l := &publishLoad{
			queue: q, values: new(*values), limit: 1 << 62, rate: c.Float64("rate") / float64(len(queues)), stamp: true,
		}
		const maxUnconfirmed = 10_000
		if err := l.connect(c, maxUnconfirmed); err != nil {
			return err
		}
		l.start = start
		running.Go(func() {
			l.run(ctx, c.Context, c.Duration("timeout"))
			_ = base.CloseAMQP(l.client)
		})
	}
	return nil
}

// wait returns when the limit is reached or ctx ends. It returns an error if a client disconnects first, or if no
// message arrives within the timeout.
func (d *deliverTotal) wait(ctx context.Context, takers []*deliverClient, timeout time.Duration) error {
	ended := make(chan error, len(takers))
	over := make(chan struct{})
	defer close(over)
	for _, t := range takers {
		go func() {
			select {
			case <-t.client.Ended():
				ended <- t.client.Err()
			case <-over:
			}
		}()
	}
	tick := time.NewTicker(timeout)
	defer tick.Stop()
	for before := int64(0); ; {
		select {
		case <-d.done:
			return nil
		case err := <-ended:
			return base.AMQPError(err)
		case <-ctx.Done():
			return nil
		case <-tick.C:
			now := d.messages.Load()
			if now == before && d.limit < 1<<62 {
				return fmt.Errorf("no message arrived for %v", timeout)
			}
			before = now
		}
	}
}
