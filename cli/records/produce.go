// Package records implements the commands for Kafka records and their clients: produce, consume, group and txn.
package records

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cli/sender"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func ProduceCommand() *cli.Command {
	return &cli.Command{
		Name: "produce", Usage: "send lines or files to a topic", ArgsUsage: "TOPIC [FILE...]",
		Description: `Each line of standard input becomes one record. Text may be UTF-8 or UTF-16.
Other encodings need --encoding, and --encoding binary sends the bytes of each line unchanged.
With FILE arguments, each whole file becomes one record instead, and - stands for all of standard input.

With --input json, each record is an object in the format of balsa consume -o json: key and value (or key_base64 and
value_base64, or null), headers, timestamp and partition. Add --partition -1 to repartition the records by key.
A value may be any JSON value. The output of kcat -J and rpk topic consume is accepted too.

With --input csv, the first row names the columns, and each other row becomes a JSON object.

With --value-schema, each value is JSON, and is encoded with a schema from balsa schema register. latest means the
latest version of the subject TOPIC-value, or of TOPIC-key for --key-schema. A field that the schema lacks is an error.
With --input json, the schema same keeps the schema and message of each record from balsa consume --decode -o json.

A key reaches the same partition as from another client only with that client's --partitioner: java (murmur2, also in
franz-go and rpk), librdkafka (CRC-32, also in kcat) or sarama (FNV-1a). The values of librdkafka's partitioner property
are accepted too. round-robin and random ignore the key.

` + sender.Help + `
With --transactional-id, the end of the input commits all records, and an error or an interrupt aborts them.

Examples:
  echo hello | balsa produce greetings
  balsa produce orders --key-separator : --header source=shop < orders.txt
  balsa produce orders --key customer-7 < orders.txt
  echo '{"id":7}' | balsa produce orders --value-schema latest
  balsa produce carts --value-schema shop:2 --message Cart < carts.jsonl
  balsa produce images logo.png icon.png
  balsa produce notes --delimiter '\n\n' --rate 100 < paragraphs.txt
  balsa produce orders --transactional-id import-7 < orders.txt
  balsa produce logs --compression zstd --partition 0 < big.log
  balsa produce customers --input csv --key-column id --rejects rejected.json < customers.csv
  balsa consume orders -o json | balsa produce copy --input json  # into the same partitions
  echo k: | balsa produce orders --key-separator : --null  # a tombstone`,
		Flags: base.ClientFlags(slices.Concat([]cli.Flag{
			&cli.StringFlag{
				Name: "input", Aliases: []string{"i"}, Value: "lines", Usage: "input `FORMAT`: lines, json or csv",
			},
			recordio.EncodingFlag(), recordio.ValueSchemaFlag(), recordio.MessageFlag(),
			&cli.StringFlag{Name: "key-schema", Usage: "encode JSON keys with this `SCHEMA`, as for --value-schema"},
			&cli.StringFlag{
				Name: "key-message", DefaultText: "the first", Usage: "Protobuf `MESSAGE` in the schema of --key-schema",
			},
			&cli.StringFlag{
				Name: "delimiter", Aliases: []string{"D"}, DefaultText: "a line end",
				Usage: "`TEXT` between records; it may contain \\n, \\r, \\t, \\0 and \\xHH",
			},
			&cli.StringFlag{
				Name: "key-separator", Aliases: []string{"K"},
				Usage: "separator between key and value on each line; \\t is a tab, and \\x1f is a byte",
			},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "one `KEY` for all records"},
			&cli.IntFlag{
				Name: "partition", Aliases: []string{"p"}, Value: -1, DefaultText: "by key, else sticky",
				Usage: "send all records to partition `N`",
			},
			&cli.StringFlag{
				Name: "partitioner", Value: "java",
				Usage: "`PARTITIONER`: java, librdkafka, sarama, round-robin or random",
			},
			&cli.Float64Flag{Name: "rate", Usage: "send at most `N` records per second"},
			&cli.StringFlag{Name: "transactional-id", Usage: "send all records in one transaction with this `ID`"},
			&cli.DurationFlag{
				Name: "transaction-timeout", Value: time.Minute, Usage: "time after which the transaction is aborted",
			},
			&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print no progress and no summary"},
			&cli.StringSliceFlag{
				Name: "header", Aliases: []string{"H"}, KeepSpace: true,
				Usage: "add the header `KEY=VALUE` to every record; KEY alone has a null value",
			},
			recordio.CompressionFlag("none"), recordio.AcksFlag(),
			&cli.BoolFlag{Name: "null", Aliases: []string{"Z"}, Usage: "send empty values as null (tombstones)"},
			&cli.IntFlag{
				Name: "max-line-bytes", Value: 64 << 20,
				Usage: "maximum length of a line or file; the topic's max.message.bytes also applies, before " +
					"compression",
			},
			&cli.BoolFlag{
				Name: "renumber", Usage: "restore an export into its empty topic even if the offsets change",
			},
			&cli.BoolFlag{Name: "print-offsets", Usage: "print the line, partition and offset of each stored record"},
			base.OutputFlag(),
		}, recordio.CSVFlags(), sender.Flags())...),
		Action: produce,
	}
}

// producerOptions checks the flags that configure the client, and returns its options. txn may be nil.
func producerOptions(c *cli.Context, txn *transaction) ([]kgo.Opt, error) {
	if rate := c.Float64("rate"); c.IsSet("rate") && (rate <= 0 || math.IsNaN(rate) || math.IsInf(rate, 0)) {
		return nil, base.Usagef("--rate must be a number above 0")
	}
	if _, err := base.Int32(c, "partition"); err != nil {
		return nil, err
	}
	opts, err := recordio.ProducerOptions(c.String("compression"), c.String("acks"))
	if err != nil {
		return nil, err
	}
	for _, flag := range []string{"print-offsets", "rejects"} {
		if c.IsSet(flag) && acksNone(c) {
			return nil, base.Usagef("--%s needs acknowledgements, which --acks 0 turns off", flag)
		}
	}
	if txn != nil {
		opts = append(opts, txn.options()...)
	}
	if c.String("partitioner") == "java" && c.Int("partition") < 0 && c.String("input") != "json" {
		return opts, nil // The client's default also keeps records without a key away from slow brokers.
	}
	p, err := newPartitioner(c.String("partitioner"))
	return append(opts, kgo.RecordPartitioner(p)), err
}

func produce(c *cli.Context) error {
	if _, err := base.ConnectorOf(c); err != nil { // Client properties may set flags.
		return err
	}
	txn, err := newTransaction(c)
	if err != nil {
		return err
	}
	defer base.HandleClosedOutput(c)()
	opts, err := producerOptions(c, txn)
	if err != nil {
		return err
	}
	template, err := recordio.RecordTemplate(c, c.Args().First())
	if err != nil {
		return err
	}
	encoders, err := recordio.NewEncoders(c, template.Topic)
	if err != nil {
		return err
	}
	source, err := recordio.NewSource(c, template, c.Args().Tail(), encoders)
	if err != nil {
		return err
	}
	s, err := sender.New(c, sender.Options{
		Noun: "record", Verb: "acknowledged", Unconfirmed: acksNone(c), Files: c.Args().Tail(),
		OnStored: offsetPrinter(c),
	})
	if err != nil {
		return err
	}
	topic, err := produceTopic(c, template.Topic)
	if err != nil {
		return err
	}
	if err := recordio.CheckFileSizes(c, c.Args().Tail(), topic.maxBytes); err != nil {
		return err
	}
	topic.explicitPartitions = c.String("input") == "json" && !c.IsSet("partition")
	sink := &topicSink{topic: topic}
	if sink.client, err = base.Connect(c, append(opts, sink.options()...)...); err != nil {
		return err
	}
	defer sink.client.Close()
	if c.String("input") == "json" {
		source = newRestoringSource(c, sink, s, source)
	}
	return sendInput(c, s, source, sink, txn)
}

// sendInput sends the records and reports the result. txn may be nil.
func sendInput(c *cli.Context, s *sender.Sender, source recordio.Source, sink *topicSink, txn *transaction) (err error) {
	if txn != nil {
		err = txn.run(c, sink.client, func() error { return s.Run(source, sink) })
	} else if err = s.Run(source, sink); err != nil {
		err = s.Stopped(err)
	}
	records, bytes := s.Stored()
	if sink.topic.missing && records > 0 && !c.Bool("quiet") {
		base.Notef(c, "topic %s did not exist, and was created", sink.topic.name)
	}
	if sink.topic.missing && records == 0 && errors.Is(err, kerr.PolicyViolation) {
		return cmp.Or(whyNotCreated(c, sink.client, sink.topic.name), err)
	}
	if err != nil {
		return err
	}
	if sink.pinned && c.IsSet("partitioner") {
		base.Notef(c, "warning: the partitioner had no effect on records with a given partition; --partition -1 "+
			"applies it to all records")
	}
	result := map[string]any{"topic": sink.topic.name, "records": records, "bytes": bytes}
	summary := humanize.Plural(int(records), "record") + " to " + sink.topic.name
	if txn != nil {
		result["transaction"] = "committed"
		summary += ", committed"
	}
	return s.Completed(result, summary)
}

// offsetPrinter returns the function that implements --print-offsets, or nil without that flag.
func offsetPrinter(c *cli.Context) func([]recordio.Item) error {
	if !c.Bool("print-offsets") {
		return nil
	}
	layout := "%d\t%d\t%d\n"
	if base.JSONOutput(c) {
		layout = `{"line":%d,"partition":%d,"offset":%d}` + "\n"
	}
	return func(items []recordio.Item) error {
		var b []byte
		for _, item := range items {
			b = fmt.Appendf(b, layout, item.At.Line, item.Record.Partition, item.Record.Offset)
		}
		_, err := base.InterruptibleWriter(c, base.Unescaped(c.App.Writer)).Write(b)
		return err
	}
}
