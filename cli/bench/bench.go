// Package bench implements balsa bench, the load generator.
package bench

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/histogram"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "bench", Usage: "measure throughput and latency",
		Subcommands: []*cli.Command{
			benchProduceCommand(), benchConsumeCommand(), benchLatencyCommand(), benchKeyedCommand(),
			benchPublishCommand(), benchDeliverCommand(),
		},
	}
}

// benchFlags returns the flags of the benchmarks of topics, followed by the command's own.
func benchFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "topic", Aliases: []string{"t"}, Value: "balsa-bench", Usage: "name of the topic"},
		&cli.DurationFlag{Name: "duration", Aliases: []string{"d"}, Usage: "stop after this time"},
		&cli.IntFlag{Name: "clients", Value: 1, Usage: "run `N` clients, each with its own connections"},
		base.OutputFlag(),
	}, own...)...)
}

// loadFlags returns the flags of the benchmarks that write to a topic.
func loadFlags(own ...cli.Flag) []cli.Flag {
	return benchFlags(append(own,
		&cli.BoolFlag{Name: "create", Usage: "create the topic if it does not exist"},
		&cli.BoolFlag{Name: "delete", Usage: "delete the topic at the end, even if it existed before"},
		base.YesFlag(), base.DryRunFlag(),
		&cli.IntFlag{Name: "partitions", Aliases: []string{"p"}, Value: 16, Usage: "`N` partitions, with --create"},
		&cli.IntFlag{
			Name: "replication-factor", Aliases: []string{"r"}, Value: -1, DefaultText: "set by the broker",
			Usage: "`N` replicas, with --create",
		},
		base.ConfigFlag("topic setting `KEY=VALUE`, with --create"),
		&cli.IntFlag{Name: "record-size", Aliases: []string{"s"}, Value: 1024, Usage: "size of each value in `BYTES`"},
		&cli.StringFlag{Name: "payload", Value: "random", Usage: "random (does not compress) or text (compresses about 3:1)"},
		recordio.AcksFlag(), recordio.CompressionFlag("none"),
		&cli.IntFlag{Name: "batch-bytes", Value: 1 << 20, Usage: "maximum size of a batch"},
	)...)
}

// latencySummary summarizes a latency distribution, in milliseconds.
type latencySummary struct {
	Mean  float64         `json:"mean_ms"`
	P50   float64         `json:"p50_ms"`
	P90   float64         `json:"p90_ms"`
	P99   float64         `json:"p99_ms"`
	P999  float64         `json:"p999_ms"`
	Max   float64         `json:"max_ms"`
	Count uint64          `json:"count"`
	Bins  []histogram.Bin `json:"bins,omitempty"`
}

func summaryOf(h *histogram.Histogram, bins bool) *latencySummary {
	if h.Count() == 0 {
		return nil
	}
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	s := &latencySummary{
		Mean: ms(h.Mean()), P50: ms(h.Quantile(.5)), P90: ms(h.Quantile(.9)), P99: ms(h.Quantile(.99)),
		P999: ms(h.Quantile(.999)), Max: ms(h.Max()), Count: h.Count(),
	}
	if bins {
		s.Bins = h.Bins()
	}
	return s
}

// benchReport is the result of a bench command.
type benchReport struct {
	Kind          string          `json:"kind"`
	Loop          string          `json:"loop,omitempty"` // open (fixed rate) or closed (paced by responses)
	Topic         string          `json:"topic"`
	Clients       int             `json:"clients"`
	RecordSize    int             `json:"record_size,omitempty"`
	TargetRate    float64         `json:"target_rate,omitempty"`
	Seconds       float64         `json:"seconds"`
	Records       int64           `json:"records"`
	Bytes         int64           `json:"bytes"`
	RecordsPerSec float64         `json:"records_per_second"`
	MBPerSec      float64         `json:"mb_per_second"` // 1 MB = 1,000,000 bytes of values
	Failed        int64           `json:"failed"`
	NotSent       *int64          `json:"not_sent,omitempty"` // only in bench keyed
	Unread        *int64          `json:"unread,omitempty"`   // only in bench keyed
	FirstError    string          `json:"first_error,omitempty"`
	Ack           *latencySummary `json:"ack_latency,omitempty"`
	EndToEnd      *latencySummary `json:"end_to_end_latency,omitempty"`
	Poll          *latencySummary `json:"poll_latency,omitempty"`
}

func (r *benchReport) rates(elapsed time.Duration) {
	r.Seconds = elapsed.Seconds()
	r.RecordsPerSec = float64(r.Records) / r.Seconds
	r.MBPerSec = float64(r.Bytes) / 1e6 / r.Seconds
}

func (r *benchReport) print(c *cli.Context) error {
	if base.JSONOutput(c) {
		return base.PrintJSON(c.App.Writer, r)
	}
	noun := "records"
	if r.Kind == "publish" || r.Kind == "deliver" {
		noun = "messages"
	}
	fmt.Fprintf(c.App.Writer, "%d %s, %s in %.2f s: %.0f %s/s, %.1f MB/s", r.Records, noun, humanize.Bytes(r.Bytes), r.Seconds, r.RecordsPerSec, noun, r.MBPerSec)
	if r.Failed > 0 {
		fmt.Fprintf(c.App.Writer, "; %d failed (%s)", r.Failed, r.FirstError)
	}
	if r.NotSent != nil && *r.NotSent > 0 {
		fmt.Fprintf(c.App.Writer, "; %d were due but not sent", *r.NotSent)
	}
	if r.Unread != nil && *r.Unread > 0 {
		fmt.Fprintf(c.App.Writer, "; %d were not read", *r.Unread)
	}
	fmt.Fprintln(c.App.Writer)
	var rows [][]string
	for _, l := range []struct {
		name string
		s    *latencySummary
	}{{"acknowledged", r.Ack}, {"end to end", r.EndToEnd}, {"poll", r.Poll}} {
		if l.s != nil {
			row := []string{l.name}
			for _, v := range []float64{l.s.Mean, l.s.P50, l.s.P90, l.s.P99, l.s.P999, l.s.Max} {
				row = append(row, strconv.FormatFloat(v, 'f', 2, 64))
			}
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return nil
	}
	return base.PrintTable(c.App.Writer, []string{"LATENCY ms", "MEAN", "P50", "P90", "P99", "P99.9", "MAX"}, rows)
}

// maxValueBytes is the size of the largest batch that the Kafka client accepts.
const maxValueBytes = 1 << 30

// payloads slices record values out of one pregenerated block, so that generating them costs no CPU time during the
// run.
type payloads struct {
	block []byte
	size  int
	next  int
}

func newPayloads(kind string, size int) (*payloads, error) {
	if size > maxValueBytes {
		return nil, base.Usagef("a record or message can have at most %s", humanize.Bytes(maxValueBytes))
	}
	block := make([]byte, size+1<<20)
	switch kind {
	case "random":
		var seed [32]byte
		_, _ = rand.NewChaCha8(seed).Read(block)
	case "text":
		words := []string{"order", "payment", "customer", "2024-05-01", "status=ok", "warehouse", "balsa", "17", "4096", "retry"}
		random := rand.New(rand.NewPCG(1, 2)) //nolint:gosec // the same text in every run, on purpose
		block = block[:0]
		for len(block) < size+1<<20 {
			block = append(append(block, words[random.IntN(len(words))]...), ' ')
		}
	default:
		return nil, base.Usagef("--payload must be random or text, not %q", kind)
	}
	return &payloads{block: block, size: size}, nil
}

func (p *payloads) value() []byte {
	v := p.block[p.next : p.next+p.size : p.next+p.size]
	p.next = (p.next + 61) % (len(p.block) - p.size + 1)
	return v
}

// benchClient connects one producer. The extra options override the others.
func benchClient(c *cli.Context, window int, extra ...kgo.Opt) (*kgo.Client, error) {
	opts, err := producerOptions(c, window)
	if err != nil {
		return nil, err
	}
	return base.Connect(c, append(opts, extra...)...)
}

func producerOptions(c *cli.Context, window int) ([]kgo.Opt, error) {
	opts, err := recordio.ProducerOptions(c.String("compression"), c.String("acks"))
	if err != nil {
		return nil, err
	}
	batch := int32(min(c.Int("batch-bytes"), 1<<30))
	opts = append(opts,
		kgo.DefaultProduceTopic(c.String("topic")), kgo.ProducerLinger(c.Duration("linger")),
		kgo.ProducerBatchMaxBytes(batch), kgo.MaxBufferedRecords(window), kgo.MaxBufferedBytes(max(256<<20, 4*int(batch))),
		kgo.RecordPartitioner(kgo.UniformBytesPartitioner(int(batch), false, false, nil)),
		kgo.BrokerMaxWriteBytes(1<<30), kgo.RecordDeliveryTimeout(c.Duration("timeout")),
	)
	if err := kgo.ValidateOpts(opts...); err != nil {
		return nil, base.Usagef("%v", err)
	}
	return opts, nil
}
