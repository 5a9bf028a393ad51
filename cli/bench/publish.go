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
	"github.com/balsa-broker/balsa/internal/openloop"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// queueBenchFlags returns the flags of bench publish and bench deliver, followed by the command's own.
func queueBenchFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append([]cli.Flag{
		&cli.StringSliceFlag{
			Name: "queue", Aliases: []string{"q"}, Value: cli.NewStringSlice("balsa-bench"),
			Usage: "`QUEUE` to use, declared if missing; several queues are divided among the clients",
		},
		&cli.DurationFlag{Name: "duration", Aliases: []string{"d"}, Usage: "stop after this time"},
		&cli.IntFlag{Name: "clients", Value: 1, Usage: "run `N` clients, each with its own connection"},
		&cli.StringFlag{
			Name:  "queue-type",
			Usage: "queue `TYPE`: classic or quorum (equivalent in Balsa), or a type of another server",
		},
		&cli.BoolFlag{Name: "delete", Usage: "delete the queues at the end"},
		base.YesFlag(), base.DryRunFlag(), base.VHostFlag(), base.OutputFlag(),
	}, own...)...)
}

func benchPublishCommand() *cli.Command {
	return &cli.Command{
		Name: "publish", Usage: "measure publishing to queues, with confirms",
		Description: `Without --rate, each client keeps up to --window messages unconfirmed. With --rate, messages
are scheduled at fixed times regardless of how fast the brokers respond, and latency is measured from the scheduled
time.

Examples:
  balsa bench publish --messages 5000000 --message-size 100
  balsa bench publish --queue a --queue b --clients 2 --duration 30s -o json
  balsa bench publish --rate 500 --duration 10s --delete`,
		Flags: queueBenchFlags(
			&cli.Int64Flag{Name: "messages", Aliases: []string{"n"}, Value: 1_000_000, DefaultText: "1000000, without --duration", Usage: "stop after `N` messages"},
			&cli.IntFlag{Name: "message-size", Aliases: []string{"s"}, Value: 100, Usage: "body size in `BYTES`"},
			&cli.Float64Flag{Name: "rate", Usage: "`N` messages per second in total"},
			&cli.IntFlag{Name: "window", Value: 10_000, Usage: "unconfirmed messages per client"},
		),
		Action: confirmed("queue", benchPublish),
	}
}

func benchPublish(c *cli.Context) error {
	limit := c.Int64("messages")
	if c.IsSet("duration") && !c.IsSet("messages") {
		limit = 1 << 62
	}
	if limit < 1 || c.Int("message-size") < 0 || c.Int("window") < 1 || c.Float64("rate") < 0 {
		return base.Usagef("--messages, --message-size, --rate and --window must be positive")
	}
	return onQueues(c, func(c *cli.Context, values *payloads) error { return runPublish(c, values, limit) })
}

func runPublish(c *cli.Context, values *payloads, limit int64) error {
	queues, size, window := c.StringSlice("queue"), values.size, c.Int("window")
	ctx, cancel := base.WithTimeLimit(c, "duration")
	defer cancel()
	report := &benchReport{
		Kind: "publish", Loop: "closed", Topic: strings.Join(queues, ","), Clients: c.Int("clients"), RecordSize: size, TargetRate: c.Float64("rate"),
	}
	if report.TargetRate > 0 {
		report.Loop = "open"
	}
	loads := make([]*publishLoad, report.Clients)
	for i := range loads {
		own := *values
		loads[i] = &publishLoad{queue: queues[i%len(queues)], values: &own, limit: evenShare(limit, i, len(loads)), rate: report.TargetRate / float64(len(loads))}
		if err := loads[i].connect(c, window); err != nil {
			return err
		}
	}
	start := time.Now()
	var running sync.WaitGroup
	for _, l := range loads {
		running.Go(func() { l.run(ctx, c.Context, c.Duration("timeout")) })
	}
	running.Wait()
	elapsed := time.Since(start)
	var all histogram.Histogram
	for _, l := range loads {
		l.err = errors.Join(l.err, base.CloseAfter(l.client, l.err))
		all.Merge(&l.latency)
		report.Records += l.stored
		report.Failed += l.sent - l.stored
		if l.err != nil && report.FirstError == "" {
			report.FirstError = l.err.Error()
		}
	}
	report.Bytes = report.Records * int64(size)
	report.Ack = summaryOf(&all, false)
	report.rates(elapsed)
	return report.finish(c)
}

// finish prints the report of a run with queues. It returns an error if messages failed.
func (r *benchReport) finish(c *cli.Context) error {
	if err := r.print(c); err != nil {
		return err
	}
	switch {
	case r.Failed > 0 || r.FirstError != "":
		return base.Errorf(base.ExitFailed, "some messages failed: %s", r.FirstError)
	case c.Context.Err() != nil:
		return context.Cause(c.Context)
	}
	return nil
}

// publishLoad is one publishing client. Until the client is closed, only its reader goroutine accesses the fields
// latency and stored.
type publishLoad struct {
	client *amqpclient.Client
	queue  string
	values *payloads
	limit  int64
	rate   float64 // messages per second; 0 for a closed loop
	stamp  bool    // begin each body with its scheduled send time, as in bench latency

	start    time.Time
	due      []atomic.Int64 // ring buffer of scheduled send times (ns since start), one slot per unconfirmed message
	answered atomic.Int64
	progress chan struct{} // signaled when confirms arrive

	sent    int64
	stamped []byte
	err     error
	stored  int64
	latency histogram.Histogram
}

func (l *publishLoad) connect(c *cli.Context, window int) (err error) {
	l.due, l.progress, l.start = make([]atomic.Int64, window), make(chan struct{}, 1), time.Now()
	if l.client, err = base.ConnectAMQP(c, amqpclient.Options{Confirmed: l.confirmed, Read: l.read}); err != nil {
		return err
	}
	return l.client.Confirm(c.Context)
}

func (l *publishLoad) confirmed(tag uint64, ok bool) {
	if ok {
		l.stored++
		l.latency.Record(time.Since(l.start) - time.Duration(l.due[tag%uint64(len(l.due))].Load()))
	}
	l.answered.Add(1)
}

func (l *publishLoad) read() {
	work.Signal(l.progress)
}

func (l *publishLoad) run(ctx, parent context.Context, timeout time.Duration) {
	if l.rate > 0 {
		openloop.Each(ctx, time.Now(), l.rate, 200*time.Microsecond, func(i int64, due time.Time) bool {
			return i < l.limit && l.publish(parent, due, timeout)
		})
	} else {
		now := time.Now()
		for i := int64(0); i < l.limit && ctx.Err() == nil; i++ {
			if i%groupSize == 0 {
				now = time.Now()
			}
			if !l.publish(parent, now, timeout) {
				break
			}
		}
	}
	l.wait(parent, 0, timeout)
}

func (l *publishLoad) publish(ctx context.Context, due time.Time, timeout time.Duration) bool {
	if !l.wait(ctx, int64(len(l.due))-1, timeout) {
		return false
	}
	l.due[uint64(l.sent+1)%uint64(len(l.due))].Store(int64(due.Sub(l.start)))
	body := l.values.value()
	if l.stamp {
		body = binary.BigEndian.AppendUint64(l.stamped[:0], uint64(due.Sub(l.start)))
		body = append(body, l.values.value()[dueBytes:]...)
		l.stamped = body
	}
	if _, err := l.client.Publish("", l.queue, false, persistent, body); err != nil {
		l.err = err
		return false
	}
	l.sent++
	return true
}

// persistent holds the encoded properties of every benchmark message.
var persistent = (&wire.Properties{DeliveryMode: 2}).Append(nil)

// wait blocks until the number of unconfirmed messages is no greater than the argument `most`. It returns false after
// an error.
func (l *publishLoad) wait(ctx context.Context, most int64, timeout time.Duration) bool {
	if l.sent-l.answered.Load() <= most {
		return l.err == nil
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for l.err == nil && l.sent-l.answered.Load() > most {
		select {
		case <-l.progress:
			timer.Reset(timeout)
		case <-l.client.Ended():
			l.err = l.client.Err()
		case <-ctx.Done():
			l.err = context.Cause(ctx)
		case <-timer.C:
			l.err = fmt.Errorf("no confirm arrived for %v", timeout)
		}
	}
	return l.err == nil
}
