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

	"github.com/balsa-broker/balsa/amqp/client"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/histogram"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

func benchDeliverCommand() *cli.Command {
	return &cli.Command{
		Name: "deliver", Usage: "measure taking messages from queues, with acks",
		Description: "Takes the messages that are in the queues when the run begins, for example those of bench publish. With --duration it goes on\n" +
			"until the time is over, while others publish. With --rate it publishes itself, and measures the way of each message from the\n" +
			"time at which it was due to its arrival.\n\n" +
			"Examples:\n" +
			"  balsa bench deliver\n" +
			"  balsa bench deliver --queue orders --messages 100000 --prefetch 100\n" +
			"  balsa bench deliver --clients 4 --duration 30s -o json\n" +
			"  balsa bench deliver --rate 500 --duration 10s --delete",
		Flags: queueBenchFlags(
			&cli.Int64Flag{Name: "messages", Aliases: []string{"n"}, DefaultText: "all", Usage: "stop after `N` messages"},
			&cli.Float64Flag{Name: "rate", Usage: "publish `N` messages per second, of --message-size"},
			&cli.IntFlag{Name: "message-size", Aliases: []string{"s"}, Value: 100, Usage: "`BYTES` of a message's body, with --rate"},
			&cli.IntFlag{Name: "prefetch", Value: 10_000, Usage: "`N` messages that a client may hold, at most 65535"},
		),
		Action: benchDeliver,
	}
}

// deliverClient is one client that takes messages. Its reader uses it alone, until the client has ended.
type deliverClient struct {
	client  *client.Client
	total   *deliverTotal
	last    uint64 // delivered, and not acknowledged yet
	n       int64
	bytes   int64
	start   time.Time // of the publisher, whose messages say when they were due; zero: there is none
	latency histogram.Histogram
}

// deliverTotal counts for all clients.
type deliverTotal struct {
	messages atomic.Int64
	bytes    atomic.Int64
	limit    int64
	done     chan struct{} // has one element when the limit is reached
}

func (t *deliverClient) delivered(d *client.Delivery) {
	t.last = d.Tag
	t.n++
	t.bytes += int64(len(d.Body))
	if !t.start.IsZero() && len(d.Body) >= dueBytes {
		t.latency.Record(time.Since(t.start) - time.Duration(binary.BigEndian.Uint64(d.Body)))
	}
}

// read acknowledges all that came together.
func (t *deliverClient) read() {
	if t.n == 0 {
		return
	}
	t.client.Ack(t.last, true)
	t.total.bytes.Add(t.bytes)
	if t.total.messages.Add(t.n) >= t.total.limit {
		select {
		case t.total.done <- struct{}{}:
		default:
		}
	}
	t.n, t.bytes = 0, 0
}

func benchDeliver(c *cli.Context) error {
	rate := c.Float64("rate")
	if c.Int("prefetch") < 1 || c.Int("prefetch") > 65535 {
		return base.Usagef("--prefetch is a number from 1 to 65535")
	}
	if rate < 0 || c.Int("message-size") < dueBytes || rate > 0 && !c.IsSet("duration") {
		return base.Usagef("--rate is a positive number and needs --duration, and --message-size is at least 8")
	}
	ctx, queues, cleanup, err := queueBench(c)
	if err != nil {
		return err
	}
	defer cleanup()
	total := &deliverTotal{limit: c.Int64("messages"), done: make(chan struct{}, 1)}
	start := time.Now()
	takers := make([]*deliverClient, c.Int("clients"))
	for i := range takers {
		// The reader may use t.client only after connectAMQP has returned, and the first delivery comes after basic.consume.
		t := &deliverClient{total: total}
		if rate > 0 {
			t.start = start
		}
		if t.client, err = base.ConnectAMQP(c, client.Options{Delivered: t.delivered, Read: t.read}); err != nil {
			return err
		}
		takers[i] = t
	}
	if err := total.setLimit(c, takers[0].client, queues); err != nil {
		return err
	}
	for i, t := range takers {
		_, err := client.Call[*wire.BasicQosOk](c.Context, t.client, &wire.BasicQos{PrefetchCount: uint16(c.Int("prefetch"))})
		if err == nil {
			_, err = client.Call[*wire.BasicConsumeOk](c.Context, t.client, &wire.BasicConsume{Queue: queues[i%len(queues)]})
		}
		if err != nil {
			return base.AMQPError(err)
		}
	}
	var publishing sync.WaitGroup
	if rate > 0 {
		if err := startPublishers(ctx, c, queues, start, &publishing); err != nil {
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

// setLimit works out how many messages the run takes, unless the user has said it: those that are ready now, or with --duration all that come.
func (d *deliverTotal) setLimit(c *cli.Context, cl *client.Client, queues []string) error {
	ready := int64(0)
	for _, q := range queues {
		info, err := client.Call[*wire.QueueDeclareOk](c.Context, cl, &wire.QueueDeclare{Queue: q, Passive: true})
		if err != nil {
			return base.AMQPError(err)
		}
		ready += int64(info.MessageCount)
	}
	names := strings.Join(queues, ", ")
	switch {
	case c.Float64("rate") > 0 && ready > 0:
		return base.Errorf(base.ExitFailed, "%s: %d messages are ready, and only those of --rate say when they were sent; balsa queue purge removes them", names, ready)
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

// startPublishers publishes to each queue until ctx ends. Together the publishers have --rate.
func startPublishers(ctx context.Context, c *cli.Context, queues []string, start time.Time, running *sync.WaitGroup) error {
	for _, q := range queues {
		values, err := newPayloads("random", c.Int("message-size"))
		if err != nil {
			return err
		}
		l := &publishLoad{queue: q, values: values, limit: 1 << 62, rate: c.Float64("rate") / float64(len(queues)), stamp: true}
		if err := l.connect(c, base.MaxUnconfirmed); err != nil {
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

// wait returns when the limit is reached or ctx ends, with an error if a client ended before or nothing came for the timeout.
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
				return fmt.Errorf("no message came for %v", timeout)
			}
			before = now
		}
	}
}
