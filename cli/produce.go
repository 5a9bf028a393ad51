package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
)

func produceCommand() *cli.Command {
	return &cli.Command{
		Name: "produce", Usage: "send the lines of standard input to a topic", ArgsUsage: "TOPIC",
		Description: "Examples:\n" +
			"  echo hello | balsa produce greetings\n" +
			"  balsa produce orders --key-separator : --header source=shop < orders.txt\n" +
			"  balsa produce orders --key customer-7 < orders.txt\n" +
			"  balsa produce logs --compression zstd --partition 0 < big.log\n" +
			"  balsa consume orders -o json | balsa produce copy --input json      the same records, in the same partitions\n" +
			"With --null an empty value is sent as null (a tombstone): printf 'k:\\n' | balsa produce t --key-separator : --null\n\n" +
			"Text may be UTF-8 or UTF-16, with or without a byte-order mark. Other code pages need --encoding; --encoding binary sends the\n" +
			"bytes of each line as they are.\n\n" +
			"With --input json each record is an object as balsa consume -o json prints it: key and value (or key_base64 and value_base64, or\n" +
			"null), headers, timestamp and partition. --partition -1 spreads the records anew, by key.",
		Flags: clientFlags(
			&cli.StringFlag{Name: "input", Aliases: []string{"i"}, Value: "lines", Usage: "`FORMAT` of the input: lines, or json as balsa consume -o json prints it"},
			&cli.StringFlag{Name: "encoding", Usage: "`NAME` of the lines' encoding, such as windows-1252, or binary", DefaultText: "UTF-8 or UTF-16"},
			&cli.StringFlag{Name: "key-separator", Aliases: []string{"K"}, Usage: "what stands between key and value on a line; \\t is a tab, \\x1f a byte"},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "one `KEY` for all records"},
			&cli.IntFlag{Name: "partition", Aliases: []string{"p"}, Value: -1, DefaultText: "by key, else sticky", Usage: "send all to partition `N`"},
			&cli.StringSliceFlag{Name: "header", Aliases: []string{"H"}, KeepSpace: true, Usage: "`KEY=VALUE` on every record; may be given several times"},
			compressionFlag("none"), acksFlag(),
			&cli.BoolFlag{Name: "null", Aliases: []string{"Z"}, Usage: "an empty value is null (a tombstone)"},
			&cli.IntFlag{Name: "max-line-bytes", Value: 64 << 20, Usage: "a longer line is an error; the topic's max.message.bytes counts too, before compression"},
			outputFlag(),
		),
		Action: produce,
	}
}

func compressionFlag(value string) cli.Flag {
	return &cli.StringFlag{Name: "compression", Aliases: []string{"z"}, Value: value, Usage: "none, gzip, snappy, lz4 or zstd"}
}

func acksFlag() cli.Flag {
	return &cli.StringFlag{Name: "acks", Value: "all", Usage: "all, 1 (the leader) or 0 (none)"}
}

// producerOptions turns --compression and --acks into the client's options.
func producerOptions(compression, acks string) ([]kgo.Opt, error) {
	var codec kgo.CompressionCodec
	switch compression {
	case "none", "uncompressed", "":
		codec = kgo.NoCompression()
	case "gzip":
		codec = kgo.GzipCompression()
	case "snappy":
		codec = kgo.SnappyCompression()
	case "lz4":
		codec = kgo.Lz4Compression()
	case "zstd":
		codec = kgo.ZstdCompression()
	default:
		return nil, usagef("--compression is none, gzip, snappy, lz4 or zstd, not %q", compression)
	}
	opts := []kgo.Opt{kgo.ProducerBatchCompression(codec)}
	switch acks {
	case "all", "-1":
	case "1", "leader":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0", "none":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, usagef("--acks is all, 1 or 0, not %q", acks)
	}
	return opts, nil
}

func produce(c *cli.Context) error {
	args, err := arguments(c, 1, 1, "TOPIC")
	if err != nil {
		return err
	}
	opts, err := producerOptions(c.String("compression"), c.String("acks"))
	if err != nil {
		return err
	}
	template, err := recordTemplate(c, args[0])
	if err != nil {
		return err
	}
	source, err := newSource(c, template)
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
		opts = append(opts, kgo.AllowIdempotentProduceCancellation()) // otherwise the client waits for ever for a broker that died
	}
	if template.Partition >= 0 || c.String("input") == "json" {
		opts = append(opts, kgo.RecordPartitioner(newExplicitPartitioner()))
	}
	cl, err := connect(c, opts...)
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
	if note := source.warning(); note != "" {
		fmt.Fprintf(c.App.ErrWriter, "balsa: %s\n", note)
	}
	if jsonOutput(c) {
		return printJSON(c.App.Writer, map[string]any{"topic": args[0], "records": records, "bytes": bytes})
	}
	fmt.Fprintf(c.App.ErrWriter, "%s to %s\n", words.Plural(int(records), "record"), args[0])
	return nil
}

// recordTemplate returns what all records have in common.
func recordTemplate(c *cli.Context, topic string) (kgo.Record, error) {
	r := kgo.Record{Topic: topic, Partition: int32(c.Int("partition"))}
	headers, err := keyValues("header", c.StringSlice("header"))
	for _, h := range headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	if c.IsSet("key") {
		r.Key = []byte(c.String("key"))
	}
	return r, err
}

// producedTopic holds the settings that decide which records a topic accepts.
type producedTopic struct {
	name               string
	maxBytes           int32 // max.message.bytes: a larger batch is refused as a whole
	compacted          bool
	inSync             string // min.insync.replicas
	explicitPartitions bool   // each record names its partition
}

// produceTopic asks for the topic's settings. A topic that does not exist yet will have the brokers' message.max.bytes. If nobody answers, the limit is
// the default of Kafka's clients.
func produceTopic(c *cli.Context, topic string) (producedTopic, error) {
	t := producedTopic{name: topic, maxBytes: 1_000_012}
	cl, err := connect(c)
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
