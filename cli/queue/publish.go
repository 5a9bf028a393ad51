package queue

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cli/sender"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func PublishCommand() *cli.Command {
	return &cli.Command{
		Name: "publish", Usage: "publish the lines of standard input to an exchange or queue", ArgsUsage: "[EXCHANGE]",
		Description: `Each line becomes one message. The command returns when every message is stored on a majority
of its replicas. With --input csv, the first row names the columns, and each other row becomes a JSON object.

` + sender.Help + `

Examples:
  echo hello | balsa publish --queue greetings
  echo '{"id":7}' | balsa publish orders --key eu.new --header source=shop
  balsa publish orders --key-separator : < orders.txt  # each line begins with its routing key
  echo '{"id":7}' | balsa publish --queue orders --value-schema latest  # as in balsa produce
  echo soon | balsa publish --queue jobs --expiration 60s
  echo later | balsa publish --queue jobs --delay 5m
  echo tonight | balsa publish --queue jobs --at "$(date -u +%F)T23:00:00Z" --message-id alarm-7
  echo paid | balsa publish --queue checkout --half-id order-7  # held until balsa queue commit`,
		Flags: base.ClientFlags(slices.Concat([]cli.Flag{
			&cli.StringFlag{
				Name: "queue", Aliases: []string{"q"}, Usage: "publish to this `QUEUE` instead of an exchange",
			},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "routing `KEY` of all messages"},
			&cli.StringFlag{
				Name: "key-separator", Aliases: []string{"K"},
				Usage: "separator between routing key and body on each line; \\t is a tab",
			},
			&cli.StringSliceFlag{
				Name: "header", Aliases: []string{"H"}, KeepSpace: true,
				Usage: "add the header `KEY=VALUE` to every message",
			},
			&cli.StringFlag{Name: "content-type", Usage: "content `TYPE`, such as application/json"},
			&cli.DurationFlag{Name: "expiration", Usage: "expire messages that wait longer than this `TIME`"},
			&cli.DurationFlag{Name: "delay", Usage: "deliver the messages after this `TIME`, at most 8760h"},
			&cli.StringFlag{Name: "at", Usage: "deliver the messages at this `TIME`"},
			&cli.StringFlag{Name: "message-id", Usage: "message `ID`, by which balsa queue cancel finds the messages"},
			&cli.StringFlag{Name: "half-id", Usage: "send half messages of the transaction with this `ID`"},
			&cli.IntFlag{Name: "priority", Usage: "message priority `N`, at most 255"},
			&cli.BoolFlag{Name: "no-confirm", Usage: "do not wait for confirms, so storage is not verified"},
			recordio.EncodingFlag(), recordio.ValueSchemaFlag(), recordio.MessageFlag(),
			&cli.IntFlag{Name: "max-line-bytes", Value: 16 << 20, Usage: "maximum length of an input line"},
			&cli.StringFlag{Name: "input", Aliases: []string{"i"}, Value: "lines", Usage: "input `FORMAT`: lines or csv"},
			base.VHostFlag(), base.OutputFlag(),
		}, recordio.CSVFlags(), sender.Flags())...),
		Action: publish,
	}
}

// publishTarget returns the exchange and routing key that the argument and flags select.
func publishTarget(c *cli.Context) (exchange, key string, err error) {
	args := c.Args().Slice()
	queue := c.String("queue")
	switch {
	case queue == "" && len(args) == 0:
		return "", "", base.Usagef("publish: name an EXCHANGE, or a queue with --queue")
	case queue != "" && len(args) > 0:
		return "", "", base.Usagef("publish: an EXCHANGE and --queue cannot be combined")
	case queue != "" && (c.IsSet("key") || c.IsSet("key-separator")):
		return "", "", base.Usagef("publish: --key and --key-separator apply to an exchange, not to --queue")
	case queue != "" && c.IsSet("key-column"):
		return "", "", base.Usagef("publish: --key-column applies to an exchange, not to --queue")
	case queue != "":
		return "", queue, nil
	}
	return args[0], c.String("key"), nil
}

// messageSource returns the source of the bodies. The subject of a queue is named after the queue's topic.
func messageSource(c *cli.Context, template kgo.Record) (recordio.Source, error) {
	if format := c.String("input"); c.IsSet("input") && format != "lines" && format != "csv" {
		return nil, base.Usagef("--input must be lines or csv, not %q", format)
	}
	topic := c.String("queue")
	if topic != "" && c.String("value-schema") == "latest" {
		q, err := base.InVHost(c, api.Client.Queue, topic)
		if err != nil {
			return nil, base.ReplaceNotFound(err, base.NoQueue(c, topic))
		}
		vhost, err := base.CallAPI(c, func(client api.Client) (string, error) { return base.RegistryVHost(c, client) })
		if err != nil {
			return nil, err
		}
		if vhost == meta.DefaultVHost { // A team's subjects have the queue's own name.
			topic = q.Topic
		}
	}
	encoders, err := recordio.NewEncoders(c, topic)
	if err != nil {
		return nil, err
	}
	return recordio.NewSource(c, template, nil, encoders)
}

// headerTable converts record headers to an AMQP table. It returns nil if there are none.
func headerTable(headers []kgo.RecordHeader) wire.Table {
	if len(headers) == 0 {
		return nil
	}
	t := wire.Table{}
	for _, h := range headers {
		t[h.Key] = string(h.Value)
	}
	return t
}

// publishProperties reads the flags that describe the messages, and returns a function that encodes their properties.
func publishProperties(c *cli.Context, headers []kgo.RecordHeader) (func(*kgo.Record) []byte, error) {
	p := wire.Properties{ContentType: c.String("content-type"), DeliveryMode: 2, MessageID: c.String("message-id")}
	if p := c.Int("priority"); p < 0 || p > 255 {
		return nil, base.Usagef("--priority must be a number from 0 to 255")
	}
	p.Priority = uint8(c.Int("priority"))
	if e := c.Duration("expiration"); c.IsSet("expiration") {
		if e < 0 {
			return nil, base.Usagef("--expiration must be a time such as 30s")
		}
		p.Expiration = strconv.FormatInt(e.Milliseconds(), 10)
	}
	if c.IsSet("half-id") {
		headers = append(slices.Clip(headers), kgo.RecordHeader{Key: message.HeaderHalfID, Value: []byte(c.String("half-id"))})
	}
	p.Headers = headerTable(headers)
	if err := addDelay(c, &p); err != nil {
		return nil, err
	}
	if !c.IsSet("header-column") {
		encoded := p.Append(nil)
		return func(*kgo.Record) []byte { return encoded }, nil
	}
	return func(r *kgo.Record) []byte {
		own := p
		own.Headers = wire.Table{}
		maps.Copy(own.Headers, p.Headers)
		maps.Copy(own.Headers, headerTable(r.Headers))
		return own.Append(nil)
	}, nil
}

// addDelay adds the header for --delay or --at.
func addDelay(c *cli.Context, p *wire.Properties) error {
	var name string
	var value int64
	switch {
	case c.IsSet("delay") && c.IsSet("at"):
		return base.Usagef("--delay and --at cannot be combined")
	case c.IsSet("delay"):
		if name, value = message.HeaderDelay, c.Duration("delay").Milliseconds(); value < 0 {
			return base.Usagef("--delay must be a time such as 5m")
		}
	case c.IsSet("at"):
		at, err := base.ReadTime(c, "at", c.String("at"))
		if err != nil {
			return err
		}
		name, value = message.HeaderDeliverAt, at.UnixMilli()
	default:
		return nil
	}
	if p.Headers == nil {
		p.Headers = wire.Table{}
	}
	p.Headers[name] = value
	return nil
}

// suggestQueue replaces the error about a missing exchange if a queue has that name.
func suggestQueue(c *cli.Context, exchange string, err error) error {
	if exchange == "" || base.ExitCode(err) != base.ExitNotFound {
		return err
	}
	q, lookup := readQueue(c, exchange)
	if lookup != nil {
		return err
	}
	kind := "queue"
	if q.Type == "stream" {
		kind = "stream or topic"
	}
	return base.Errorf(base.ExitNotFound, "there is no exchange %q, but a %s has that name; use --queue %s",
		exchange, kind, humanize.Shell(exchange))
}

func publish(c *cli.Context) error {
	exchange, key, err := publishTarget(c)
	if err != nil {
		return err
	}
	template, err := recordio.RecordTemplate(c, "")
	if err != nil {
		return err
	}
	properties, err := publishProperties(c, template.Headers)
	if err != nil {
		return err
	}
	template.Key = []byte(key)
	lines, err := messageSource(c, template)
	if err != nil {
		return err
	}
	defer base.HandleClosedOutput(c)()
	s, err := sender.New(c, sender.Options{Noun: "message", Verb: "stored", Unconfirmed: c.Bool("no-confirm")})
	if err != nil {
		return err
	}
	p := &publisher{c: c, exchange: exchange, properties: properties}
	defer p.close()
	if _, err := p.connect(c.Context); err != nil {
		return base.AMQPError(err)
	}
	if err := s.Run(lines, p); err != nil {
		return s.Stopped(suggestQueue(c, exchange, err))
	}
	stored, _ := s.Stored()
	return s.Completed(map[string]any{"exchange": exchange, "messages": stored},
		humanize.Plural(int(stored), "message")+" published")
}
