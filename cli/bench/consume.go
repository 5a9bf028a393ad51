package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/histogram"
	"github.com/balsa-broker/balsa/internal/work"
)

func benchConsumeCommand() *cli.Command {
	return &cli.Command{
		Name: "consume", Usage: "measure read throughput of a topic",
		Description: `Reads the topic from its start to the end offsets at the beginning of the run. The partitions
are divided among the clients.

Examples:
  balsa bench consume --topic balsa-bench --clients 2
  balsa bench consume --topic orders --records 1000000 -o json`,
		Flags: benchFlags(
			&cli.Int64Flag{Name: "records", Aliases: []string{"n"}, DefaultText: "all", Usage: "stop after `N` records"},
			&cli.IntFlag{Name: "fetch-bytes", Value: 50 << 20, Usage: "maximum size of a fetch response"},
		),
		Action: benchConsume,
	}
}

func benchConsume(c *cli.Context) error {
	if c.Int("clients") < 1 {
		return base.Usagef("--clients must be at least 1")
	}
	topic := c.String("topic")
	clients := make([]*kgo.Client, c.Int("clients"))
	for i := range clients {
		client, err := base.Connect(c, kgo.FetchMaxBytes(int32(min(c.Int("fetch-bytes"), 1<<30))), kgo.BrokerMaxReadBytes(1<<30), kgo.FetchMaxPartitionBytes(8<<20), kgo.KeepControlRecords())
		if err != nil {
			return err
		}
		defer client.Close()
		clients[i] = client
	}
	planCtx, cancelPlan := context.WithTimeout(c.Context, c.Duration("timeout"))
	plan, err := recordio.PlanRead(planCtx, clients[0],
		recordio.ReadRange{Topics: []string{topic}, From: recordio.Position{Kind: recordio.AtStart}})
	cancelPlan()
	if err != nil {
		return err
	}
	if len(plan.Starts) == 0 {
		return base.Errorf(base.ExitFailed, "%s has no records", topic)
	}
	plans := make([]*recordio.ReadPlan, len(clients))
	for i := range plans {
		plans[i] = &recordio.ReadPlan{Starts: map[string]map[int32]kgo.Offset{topic: {}}, Ends: map[base.TopicPartition]int64{}, Next: map[base.TopicPartition]int64{}}
	}
	for i, p := range base.SortedKeys(plan.Starts[topic]) {
		own, part := plans[i%len(plans)], base.TopicPartition{Topic: topic, Partition: p}
		own.Starts[topic][p], own.Ends[part], own.Next[part] = plan.Starts[topic][p], plan.Ends[part], plan.Next[part]
	}
	ctx, cancel := base.WithTimeLimit(c, "duration")
	defer cancel()
	var records, bytes atomic.Int64
	polls := make([]histogram.Histogram, len(clients))
	failures := make([]error, len(clients))
	start := time.Now()
	var running sync.WaitGroup
	for i, client := range clients {
		if len(plans[i].Starts[topic]) == 0 {
			continue
		}
		client.AddConsumePartitions(plans[i].Starts)
		running.Go(func() {
			for !plans[i].Complete() && ctx.Err() == nil {
				before := time.Now()
				poll, done := context.WithTimeout(ctx, recordio.PollTime)
				fetches := client.PollFetches(poll)
				done()
				polls[i].Record(time.Since(before))
				for _, e := range fetches.Errors() {
					if ctx.Err() == nil && !errors.Is(e.Err, context.DeadlineExceeded) {
						failures[i] = operations.BrokerError(topic, e.Err, "")
						return
					}
				}
				var n, b int64
				fetches.EachRecord(func(r *kgo.Record) {
					if !r.Attrs.IsControl() && !plans[i].PastEnd(base.TopicPartition{Topic: topic, Partition: r.Partition}, r.Offset) {
						n, b = n+1, b+int64(len(r.Key)+len(r.Value))
					}
					plans[i].Advance(base.TopicPartition{Topic: topic, Partition: r.Partition}, r.Offset)
				})
				if fetches.NumRecords() == 0 {
					plans[i].Skip(ctx, client, false) // The remaining records may have been deleted.
				}
				bytes.Add(b)
				if total := records.Add(n); c.Int64("records") > 0 && total >= c.Int64("records") {
					cancel()
				}
			}
		})
	}
	running.Wait()
	elapsed := time.Since(start)
	var all histogram.Histogram
	for i := range polls {
		all.Merge(&polls[i])
	}
	report := &benchReport{
		Kind: "consume", Topic: topic, Clients: len(clients), Records: records.Load(), Bytes: bytes.Load(), Poll: summaryOf(&all, false),
	}
	report.rates(elapsed)
	if err := report.print(c); err != nil {
		return err
	}
	if c.Context.Err() != nil {
		return context.Cause(c.Context)
	}
	return errors.Join(failures...)
}

func benchLatencyCommand() *cli.Command {
	return &cli.Command{
		Name: "latency", Usage: "measure latency from producer to consumer",
		Description: `Sends records at a fixed rate (open loop), each in its own batch where the client allows it.
Latency is measured from a record's scheduled send time to its acknowledgement, and to its arrival at a consumer.

Examples:
  balsa bench latency --create --rate 1000 --duration 10s
  balsa bench latency --create --rate 200 --record-size 100 --partitions 1 -o json`,
		Flags: loadFlags(
			&cli.Float64Flag{Name: "rate", Value: 1000, Usage: "`N` records per second"},
			&cli.DurationFlag{Name: "linger", Usage: "how long a batch waits for more records"},
			&cli.BoolFlag{Name: "bins", Usage: "include the full histogram in the JSON output"},
		),
		Action: confirmed("topic", benchLatency),
	}
}

// dueBytes is the size of the timestamp that begins each value in bench latency. It holds the scheduled send time in
// nanoseconds since the start of the run, big-endian.
const dueBytes = 8

func benchLatency(c *cli.Context) error {
	if c.Float64("rate") <= 0 {
		return base.Usagef("--rate must be positive")
	}
	return onTopic(c, runLatency)
}

func runLatency(c *cli.Context, values *payloads) error {
	values.size = max(values.size, dueBytes)
	size, rate := values.size, c.Float64("rate")
	duration := c.Duration("duration")
	if duration <= 0 {
		duration = 10 * time.Second
	}
	producer, err := benchClient(c, 100_000)
	if err != nil {
		return err
	}
	defer producer.Close()
	consumer, err := base.Connect(c, kgo.FetchMaxWait(5*time.Second))
	if err != nil {
		return err
	}
	defer consumer.Close()
	topic := c.String("topic")
	planCtx, cancelPlan := context.WithTimeout(c.Context, c.Duration("timeout"))
	plan, err := recordio.PlanRead(planCtx, consumer,
		recordio.ReadRange{Topics: []string{topic}, From: recordio.Position{Kind: recordio.AtEnd}, Follow: true})
	cancelPlan()
	if err != nil {
		return err
	}
	consumer.AddConsumePartitions(plan.Starts)

	var end histogram.Histogram
	start := time.Now()
	sent := &produceLoad{
		client: producer, values: values, limit: math.MaxInt64, rate: rate, pause: 200 * time.Microsecond,
		stamp: func(value []byte, due time.Time) []byte {
			value = slices.Clone(value)
			binary.BigEndian.PutUint64(value, uint64(due.Sub(start)))
			return value
		},
	}
	ctx, cancel := context.WithTimeout(c.Context, duration)
	defer cancel()
	consumeCtx, stopConsuming := context.WithCancel(c.Context)
	defer stopConsuming()
	var received atomic.Int64
	polled, ended := make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(ended)
		for consumeCtx.Err() == nil {
			consumer.PollFetches(consumeCtx).EachRecord(func(r *kgo.Record) {
				if len(r.Value) >= dueBytes {
					end.Record(time.Since(start) - time.Duration(binary.BigEndian.Uint64(r.Value)))
					received.Add(1)
				}
			})
			work.Signal(polled)
		}
	}()
	sent.run(ctx, c.Context, start)
	if c.Context.Err() != nil {
		return context.Cause(c.Context)
	}
	elapsed := time.Since(start)
	late := time.After(c.Duration("timeout"))
	for waiting := true; waiting && received.Load() < sent.acknowledged; {
		select {
		case <-polled:
		case <-late:
			waiting = false
		case <-c.Context.Done():
			waiting = false
		}
	}
	stopConsuming()
	<-ended
	report := &benchReport{
		Kind: "latency", Loop: "open", Topic: topic, Clients: 1, RecordSize: size, TargetRate: rate,
		Records: sent.acknowledged, Bytes: sent.acknowledged * int64(size), Failed: sent.failed.Load(),
		Ack: summaryOf(&sent.latency, c.Bool("bins")), EndToEnd: summaryOf(&end, c.Bool("bins")),
	}
	if sent.firstError != nil {
		report.FirstError = sent.firstError.Error()
	}
	report.rates(elapsed)
	if err := report.print(c); err != nil {
		return err
	}
	if sent.failed.Load() > 0 {
		return base.Errorf(base.ExitFailed, "some records failed")
	}
	if lost := sent.acknowledged - received.Load(); lost > 0 {
		return base.Errorf(base.ExitFailed, "%d of %d acknowledged records did not arrive", lost, sent.acknowledged)
	}
	return nil
}
