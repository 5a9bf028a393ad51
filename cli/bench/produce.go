package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/histogram"
	"github.com/balsa-broker/balsa/internal/openloop"
)

func benchProduceCommand() *cli.Command {
	return &cli.Command{
		Name: "produce", Usage: "measure write throughput of a topic",
		Description: `Without --rate, the loop is closed: each client keeps up to --window records unacknowledged,
and latency includes the wait behind them. With --rate, the loop is open: records are scheduled at fixed times
regardless of how fast the brokers respond, and latency is measured from the scheduled time.

Examples:
  balsa bench produce --create --partitions 16 --record-size 100 --records 5000000
  balsa bench produce --create --rate 50000 --duration 30s --linger 1ms -o json`,
		Flags: loadFlags(
			&cli.Int64Flag{Name: "records", Aliases: []string{"n"}, Value: 1_000_000, DefaultText: "1000000, without --duration", Usage: "stop after `N` records"},
			&cli.Float64Flag{Name: "rate", Usage: "`N` records per second in total (open loop)"},
			&cli.DurationFlag{Name: "linger", Value: 5 * time.Millisecond, Usage: "how long a batch waits for more records"},
			&cli.IntFlag{Name: "window", Value: 100_000, Usage: "unacknowledged records per client"},
			&cli.BoolFlag{Name: "bins", Usage: "include the full histogram in the JSON output"},
		),
		Action: confirmed("topic", benchProduce),
	}
}

// groupSize is the number of records that share one start time and one callback in a closed-loop run (one without
// --rate).
const groupSize = 32

func benchProduce(c *cli.Context) error {
	limit := c.Int64("records")
	if c.IsSet("duration") && !c.IsSet("records") {
		limit = 1 << 62
	}
	if limit < 1 || c.Float64("rate") < 0 || c.Int("window") < 1 {
		return base.Usagef("--records, --rate and --window must be positive")
	}
	return onTopic(c, func(c *cli.Context, values *payloads) error { return runProduce(c, values, limit) })
}

func runProduce(c *cli.Context, values *payloads, limit int64) error {
	report := &benchReport{
		Kind: "produce", Loop: "closed", Topic: c.String("topic"), Clients: c.Int("clients"),
		RecordSize: c.Int("record-size"), TargetRate: c.Float64("rate"),
	}
	if report.TargetRate > 0 {
		report.Loop = "open"
	}
	loads := make([]*produceLoad, c.Int("clients"))
	for i := range loads {
		client, err := benchClient(c, c.Int("window"))
		if err != nil {
			return err
		}
		defer client.Close()
		loads[i] = &produceLoad{
			client: client, values: new(*values), limit: evenShare(limit, i, len(loads)),
			rate: report.TargetRate / float64(len(loads)), pause: time.Millisecond,
		}
	}
	ctx, cancel := base.WithTimeLimit(c, "duration")
	defer cancel()
	start := time.Now()
	var running sync.WaitGroup
	for _, l := range loads {
		running.Go(func() { l.run(ctx, c.Context, start) })
	}
	running.Wait()
	elapsed := time.Since(start)
	var all histogram.Histogram
	for _, l := range loads {
		all.Merge(&l.latency)
		report.Records += l.acknowledged
		report.Failed += l.failed.Load()
		if l.firstError != nil && report.FirstError == "" {
			report.FirstError = l.firstError.Error()
		}
	}
	report.Bytes = report.Records * int64(report.RecordSize)
	report.Ack = summaryOf(&all, c.Bool("bins"))
	report.rates(elapsed)
	if err := report.print(c); err != nil {
		return err
	}
	switch {
	case report.Records == 0 && report.Failed > 0:
		return base.Errorf(base.ExitFailed, "no record was acknowledged")
	case report.Failed > 0:
		return base.Errorf(base.ExitFailed, "some records failed")
	case c.Context.Err() != nil:
		return context.Cause(c.Context)
	}
	return nil
}

// evenShare divides n into the given number of nearly equal shares, and returns the share with the index `part`.
func evenShare(n int64, part, parts int) int64 {
	q, r := n/int64(parts), n%int64(parts)
	if int64(part) < r {
		return q + 1
	}
	return q
}

// produceLoad is one producing client. Until run returns, the fields latency and acknowledged are accessed only by
// produce callbacks, which kgo runs one at a time.
type produceLoad struct {
	client *kgo.Client
	values *payloads
	limit  int64
	rate   float64       // records per second; 0 for a closed loop
	pause  time.Duration // passed to openloop.Each
	// stamp, if set, returns a copy of a value that carries the record's scheduled send time.
	stamp        func(value []byte, due time.Time) []byte
	latency      histogram.Histogram
	acknowledged int64
	failed       atomic.Int64
	firstError   error
}

// maxFailures is the number of failed records after which a client stops.
const maxFailures = 1000

// run produces records until l.limit are sent, maxFailures have failed, or ctx ends. It then waits for the outstanding
// records, unless the context `parent` ends first.
func (l *produceLoad) run(ctx, parent context.Context, start time.Time) {
	if l.rate > 0 {
		l.openLoop(ctx, start)
	} else {
		l.closedLoop(ctx)
	}
	if err := l.client.Flush(parent); err != nil && l.firstError == nil {
		l.client.AbortBufferedRecords(context.Background()) //nolint:errcheck // the run is over, the records are counted as failed
	}
}

func (l *produceLoad) closedLoop(ctx context.Context) {
	for sent := int64(0); sent < l.limit && ctx.Err() == nil && l.failed.Load() < maxFailures; {
		n := min(groupSize, l.limit-sent)
		l.send(int(n), time.Now())
		sent += n
	}
}

// openLoop sends each record when it is due.
func (l *produceLoad) openLoop(ctx context.Context, start time.Time) {
	openloop.Each(ctx, start, l.rate, l.pause, func(i int64, due time.Time) bool {
		if i >= l.limit || l.failed.Load() >= maxFailures {
			return false
		}
		l.send(1, due)
		return true
	})
}

// send produces n records whose latency is measured from start. It blocks while the client's window is full.
func (l *produceLoad) send(n int, start time.Time) {
	records := make([]kgo.Record, n)
	promise := func(_ *kgo.Record, err error) {
		if err != nil {
			if l.failed.Add(1) == 1 {
				l.firstError = err
			}
			return
		}
		l.acknowledged++
		l.latency.Record(time.Since(start))
	}
	for i := range records {
		records[i].Value = l.values.value()
		if l.stamp != nil {
			records[i].Value = l.stamp(records[i].Value, start)
		}
		l.client.Produce(context.Background(), &records[i], promise)
	}
}
