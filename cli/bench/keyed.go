package bench

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/keyedload"
)

func benchKeyedCommand() *cli.Command {
	flags := loadFlags(
		&cli.Float64Flag{Name: "rate", DefaultText: "unlimited", Usage: "`N` records per second in total (open loop)"},
		&cli.DurationFlag{Name: "warm-up", Value: 3 * time.Second, Usage: "run unmeasured for `DURATION` first"},
		&cli.DurationFlag{
			Name: "linger", Value: keyedload.DefaultLinger, Usage: "a batch waits `DURATION` for more records",
		},
		&cli.IntFlag{Name: "window", Value: keyedload.DefaultWindow, Usage: "`N` unacknowledged records per client"},
		&cli.BoolFlag{Name: "bins", Usage: "include the full histogram in the JSON output"},
	)
	for _, f := range flags {
		switch f.Names()[0] {
		case "clients":
			f.(*cli.IntFlag).Value = keyedload.DefaultProducers
		case "duration":
			f.(*cli.DurationFlag).Value = 10 * time.Second
		}
	}
	return &cli.Command{
		Name: "keyed", Usage: "measure keyed records that reach all partitions",
		Description: `Several clients write keyed records, so that small batches reach every partition, while one
consumer reads them. Without --rate, each client keeps up to --window records unacknowledged.

With --rate, latency is measured from a record's scheduled send time, and after a stall the overdue records are sent
at once. The records that are still waiting at the end are reported as not sent. The command fails if a record is
refused, or is not acknowledged and read within --timeout after the end.

Examples:
  balsa bench keyed --create --delete --partitions 1000
  balsa bench keyed --create --delete --partitions 100 --rate 20000 --duration 30s -o json`,
		Flags:  flags,
		Action: confirmed("topic", benchKeyed),
	}
}

func benchKeyed(c *cli.Context) error {
	rate := c.Float64("rate")
	if rate < 0 || math.IsNaN(rate) || math.IsInf(rate, 0) || c.Int("window") < 1 || c.Duration("duration") <= 0 {
		return base.Usagef("--rate, --window and --duration must be positive")
	}
	if c.Duration("warm-up") < 0 {
		return base.Usagef("--warm-up must not be negative")
	}
	return onTopic(c, runKeyed)
}

func runKeyed(c *cli.Context, values *payloads) error {
	rate, warmUp := c.Float64("rate"), c.Duration("warm-up")
	load, err := startKeyed(c, values)
	if err != nil {
		return cmp.Or(context.Cause(c.Context), err)
	}
	defer load.Close()
	if warmUp > 0 {
		result := load.Run(c.Context, rate, warmUp)
		if c.Context.Err() != nil {
			return context.Cause(c.Context)
		}
		if err := keyedFailure(result); err != nil {
			return base.Errorf(base.ExitFailed, "during the warm-up, %v", err)
		}
	}
	result := load.Run(c.Context, rate, c.Duration("duration"))
	return cmp.Or(keyedReport(c, result).print(c), context.Cause(c.Context), keyedFailure(result))
}

func startKeyed(c *cli.Context, values *payloads) (*keyedload.Load, error) {
	partitions, err := countPartitions(c)
	if err != nil {
		return nil, operations.BrokerError(c.String("topic"), err, "")
	}
	// A request has a batch for each of many partitions, and must stay below the brokers' default limit of 100 MiB.
	requestBytes := kgo.BrokerMaxWriteBytes(int32(max(64<<20, 2*min(c.Int("batch-bytes"), 1<<29))))
	return keyedload.Start(c.Context, keyedload.Options{
		Topic: c.String("topic"), Partitions: partitions, Producers: c.Int("clients"), Window: c.Int("window"),
		Payload: values.block, RecordSize: values.size, Timeout: c.Duration("timeout"),
		Connect: func(opts ...kgo.Opt) (*kgo.Client, error) {
			return benchClient(c, c.Int("window"), append(opts, requestBytes)...)
		},
	})
}

// countPartitions returns the size of the topic.
func countPartitions(c *cli.Context) (int, error) {
	client, err := base.Connect(c)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: new(c.String("topic"))}}
	response, err := request.RequestWith(ctx, client)
	if err != nil || len(response.Topics) == 0 {
		return 0, cmp.Or[error](err, kerr.UnknownTopicOrPartition)
	}
	topic := response.Topics[0]
	if len(topic.Partitions) == 0 {
		return 0, cmp.Or[error](kerr.ErrorForCode(topic.ErrorCode), kerr.UnknownTopicOrPartition)
	}
	return len(topic.Partitions), nil
}

func keyedReport(c *cli.Context, result *keyedload.Result) *benchReport {
	report := &benchReport{
		Kind: "keyed", Loop: "closed", Topic: c.String("topic"), Clients: c.Int("clients"),
		RecordSize: c.Int("record-size"), TargetRate: c.Float64("rate"),
		Records: result.Acknowledged, Bytes: result.Acknowledged * int64(c.Int("record-size")),
		Failed: result.Failed, NotSent: &result.NotSent, Unread: &result.Unread,
		Ack: summaryOf(&result.Ack, c.Bool("bins")), EndToEnd: summaryOf(&result.EndToEnd, c.Bool("bins")),
	}
	if report.TargetRate > 0 {
		report.Loop = "open"
	}
	if result.WriteError != nil {
		report.FirstError = result.WriteError.Error()
	}
	report.rates(result.Elapsed)
	return report
}

func keyedFailure(r *keyedload.Result) error {
	const unread = "%d of %d acknowledged records did not arrive"
	switch {
	case r.Failed > 0:
		return base.Errorf(base.ExitFailed, "some records failed: %v", r.WriteError)
	case r.Unread > 0 && r.ReadError != nil:
		return base.Errorf(base.ExitFailed, unread+": %v", r.Unread, r.Acknowledged, r.ReadError)
	case r.Unread > 0:
		return base.Errorf(base.ExitFailed, unread, r.Unread, r.Acknowledged)
	}
	return nil
}
