// Package records implements the commands for Kafka records and their clients: produce, consume, group and txn.
package records

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func ProduceCommand() *cli.Command {
	return &cli.Command{
		Name: "produce", Usage: "send the lines of standard input to a topic", ArgsUsage: "TOPIC",
		Description: `Each line becomes one record. Text may be UTF-8 or UTF-16, with or without a byte-order mark.
Other encodings need --encoding, and --encoding binary sends the bytes of each line unchanged.

With --input json, each record is an object in the format of balsa consume -o json: key and value (or key_base64 and
value_base64, or null), headers, timestamp and partition. Add --partition -1 to repartition the records by key.

Examples:
  echo hello | balsa produce greetings
  balsa produce orders --key-separator : --header source=shop < orders.txt
  balsa produce orders --key customer-7 < orders.txt
  balsa produce logs --compression zstd --partition 0 < big.log
  balsa consume orders -o json | balsa produce copy --input json  # copy records into the same partitions
  echo k: | balsa produce orders --key-separator : --null  # a tombstone`,
		Flags: base.ClientFlags(
			&cli.StringFlag{
				Name: "input", Aliases: []string{"i"}, Value: "lines", Usage: "input `FORMAT`: lines or json",
			},
			recordio.EncodingFlag(),
			&cli.StringFlag{
				Name: "key-separator", Aliases: []string{"K"},
				Usage: "separator between key and value on each line; \\t is a tab, and \\x1f is a byte",
			},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "one `KEY` for all records"},
			&cli.IntFlag{
				Name: "partition", Aliases: []string{"p"}, Value: -1, DefaultText: "by key, else sticky",
				Usage: "send all records to partition `N`",
			},
			&cli.StringSliceFlag{
				Name: "header", Aliases: []string{"H"}, KeepSpace: true,
				Usage: "add the header `KEY=VALUE` to every record",
			},
			recordio.CompressionFlag("none"), recordio.AcksFlag(),
			&cli.BoolFlag{Name: "null", Aliases: []string{"Z"}, Usage: "send empty values as null (tombstones)"},
			&cli.IntFlag{
				Name: "max-line-bytes", Value: 64 << 20,
				Usage: "maximum length of an input line; the topic's max.message.bytes also applies, before " +
					"compression",
			},
			base.OutputFlag(),
		),
		Action: produce,
	}
}

func produce(c *cli.Context) error {
	args := c.Args().Slice()
	opts, err := recordio.ProducerOptions(c.String("compression"), c.String("acks"))
	if err != nil {
		return err
	}
	template, err := recordio.RecordTemplate(c, args[0])
	if err != nil {
		return err
	}
	source, err := recordio.NewSource(c, template)
	if err != nil {
		return err
	}
	topic, err := produceTopic(c, args[0])
	if err != nil {
		return err
	}
	topic.explicitPartitions = c.String("input") == "json" && !c.IsSet("partition")
	refusals := &retryLog{}
	opts = append(opts,
		kgo.WithLogger(refusals),
		kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(20),
		kgo.MaxBufferedBytes(max(64<<20, int(topic.maxBytes))), kgo.ProducerLinger(5*time.Millisecond),
		kgo.ProducerBatchMaxBytes(topic.maxBytes), kgo.BrokerMaxWriteBytes(1<<30),
	)
	if c.String("acks") == "all" || c.String("acks") == "-1" {
		// Without this option, the client would wait forever for a broker that died.
		opts = append(opts, kgo.AllowIdempotentProduceCancellation())
	}
	if template.Partition >= 0 || c.String("input") == "json" {
		opts = append(opts, kgo.RecordPartitioner(newExplicitPartitioner()))
	}
	cl, err := base.Connect(c, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	s := newSender(cl, c.Duration("timeout"))
	stop := s.progress(c)
	err = s.run(c.Context, source, c.App.Reader)
	stop()
	records, bytes := s.acknowledged()
	if err != nil {
		return fmt.Errorf("%w (%s acknowledged)", topic.explain(err, refusals.last()), words.Plural(int(records), "record"))
	}
	if note := source.Warning(); note != "" {
		fmt.Fprintf(c.App.ErrWriter, "balsa: %s\n", note)
	}
	if base.JSONOutput(c) {
		return base.PrintJSON(c.App.Writer, map[string]any{"topic": args[0], "records": records, "bytes": bytes})
	}
	fmt.Fprintf(c.App.ErrWriter, "%s to %s\n", words.Plural(int(records), "record"), args[0])
	return nil
}

// producedTopic holds the settings that decide which records a topic accepts.
type producedTopic struct {
	name               string
	maxBytes           int32 // max.message.bytes: a larger batch is refused as a whole
	compacted          bool
	inSync             string // min.insync.replicas
	explicitPartitions bool   // each record names its partition
}

// produceTopic fetches the topic's settings. For a topic that does not exist yet, it uses the brokers'
// message.max.bytes. If neither is available, it uses the default limit of Kafka clients.
func produceTopic(c *cli.Context, topic string) (producedTopic, error) {
	t := producedTopic{name: topic, maxBytes: 1_000_012}
	cl, err := base.Connect(c)
	if err != nil {
		return t, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	adm := kadm.NewClient(cl)
	configs, _ := adm.DescribeTopicConfigs(ctx, topic)
	if r, _ := configs.On(topic, nil); errors.Is(r.Err, kerr.UnknownTopicOrPartition) {
		if brokers, _ := adm.ListBrokers(ctx); len(brokers) > 0 {
			configs, _ = adm.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
		}
	}
	for _, r := range configs {
		for _, k := range r.Configs {
			switch k.Key {
			case "max.message.bytes", "message.max.bytes":
				if n, err := strconv.ParseInt(k.MaybeValue(), 10, 32); err == nil {
					t.maxBytes = int32(min(max(n, 1<<10), 1<<30))
				}
			case "cleanup.policy":
				t.compacted = strings.Contains(k.MaybeValue(), "compact")
			case "min.insync.replicas":
				t.inSync = k.MaybeValue()
			}
		}
	}
	return t, nil
}

// explain adds the reason for a rejected record to an error, with a hint on what to change.
func (t *producedTopic) explain(err error, refusal string) error {
	var at *recordio.LineError
	silent := new(ackTimeoutError)
	switch {
	case errors.As(err, &at) && at.Record != nil && strings.Contains(at.Err.Error(), "invalid record partitioning choice"):
		hint := ""
		if t.explicitPartitions {
			hint = "; create the topic with more partitions, or repartition the records with --partition -1"
		}
		return fmt.Errorf("line %d: %s has no partition %d%s", at.Line, t.name, at.Record.Partition, hint)
	case errors.As(err, &at) && at.Record != nil:
		return fmt.Errorf("line %d: %w", at.Line, operations.BrokerError(t.name, at.Err, t.cause(at)))
	case errors.As(err, &silent) && refusal != "":
		if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.inSync != "" {
			refusal += fmt.Sprintf("; %s needs %s in sync (min.insync.replicas), see balsa topic describe %s", t.name, t.inSync, t.name)
		}
		if strings.HasPrefix(refusal, kerr.KafkaStorageError.Message) {
			refusal += "; its disk may be full, see balsa cluster status"
		}
		return fmt.Errorf("%w; the broker answers: %s", err, refusal)
	}
	return err
}

// cause describes why a record was refused. It returns "" if the error's own text is enough.
func (t *producedTopic) cause(at *recordio.LineError) string {
	r := at.Record
	switch {
	case errors.Is(at.Err, kerr.MessageTooLarge):
		return fmt.Sprintf("a record of %d bytes is too large, a batch may have %d (max.message.bytes)", len(r.Key)+len(r.Value), t.maxBytes)
	case errors.Is(at.Err, kerr.InvalidRecord) && t.compacted && r.Key == nil:
		return "the topic is compacted, so every record needs a key; use --key-separator or --key"
	case errors.Is(at.Err, kerr.InvalidTimestamp):
		return fmt.Sprintf("the timestamp %s is too far from the current time for this topic "+
			"(message.timestamp.before.max.ms and after.max.ms)", r.Timestamp.UTC().Format("2006-01-02T15:04:05Z"))
	}
	return ""
}

// retryLog is a kgo.Logger that remembers the last broker error that caused a retry. It is needed because the client's
// final error reports only a timeout.
type retryLog struct {
	mu     sync.Mutex
	answer string
}

func (*retryLog) Level() kgo.LogLevel { return kgo.LogLevelDebug }

var retryPattern = regexp.MustCompile(`retrying@[-0-9,]+\(([^)]*)`)

func (l *retryLog) Log(_ kgo.LogLevel, msg string, keyvals ...any) {
	if msg != "produced" {
		return
	}
	for _, v := range keyvals {
		if s, ok := v.(string); ok {
			if found := retryPattern.FindStringSubmatch(s); found != nil {
				l.mu.Lock()
				l.answer = found[1]
				l.mu.Unlock()
			}
		}
	}
}

func (l *retryLog) last() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.answer
}
