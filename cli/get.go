package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/amqp/client"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

func getCommand() *cli.Command {
	return &cli.Command{
		Name: "get", Usage: "take messages from a queue and print them", ArgsUsage: "QUEUE",
		Description: "Without --ack the messages return to the queue when the command ends.\n\n" +
			"Examples:\n" +
			"  balsa get greetings                    one message, which stays in the queue\n" +
			"  balsa get greetings --ack --count 10\n" +
			"  balsa get orders --ack --all > orders.txt\n" +
			"  balsa get orders --ack --follow        as a consumer: waits for messages, until you stop it\n" +
			"  balsa get events --follow --argument x-stream-offset=first      reads a stream\n" +
			"  balsa get orders -o json               with routing key, properties and headers\n\n" +
			messageFormatHelp,
		Flags: clientFlags(
			&cli.BoolFlag{Name: "ack", Usage: "remove the messages from the queue"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 1, Usage: "up to `N` messages"},
			&cli.BoolFlag{Name: "all", Usage: "until the queue is empty"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "have the broker push messages as they come, without end or up to --count"},
			&cli.IntFlag{Name: "prefetch", Value: 100, Usage: "with --follow: up to `N` messages are on their way"},
			argumentFlag("with --follow: `ARGUMENT=VALUE` of the consumer, such as x-priority=5; may be given several times"),
			messageFormatFlag(), vhostFlag(), outputFlag(),
		),
		Action: get,
	}
}

const messageFormatHelp = "Format: %v body, %k routing key, %h{%k=%v } headers, %V size, %% a percent sign, \\n \\t."

func messageFormatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Value: `%v\n`, Usage: "how to print a message"}
}

func get(c *cli.Context) error {
	args, err := arguments(c, 1, 1, "QUEUE")
	if err != nil {
		return err
	}
	if c.Int("count") < 1 {
		return usagef("--count must be at least 1")
	}
	out := bufio.NewWriter(recordWriter(c))
	show, err := messagePrinter(c, out)
	if err != nil {
		return err
	}
	flushed := func(m *client.Delivery) error { return errors.Join(show(m), out.Flush()) }
	if c.Bool("follow") {
		return followQueue(c, args[0], flushed)
	}
	if c.IsSet("prefetch") || c.IsSet("argument") {
		return usagef("--prefetch and --argument need --follow")
	}
	cl, err := connectAMQP(c, client.Options{})
	if err != nil {
		return err
	}
	n, err := getMessages(c, cl, args[0], flushed)
	if err = errors.Join(err, closeAfter(cl, err)); err != nil {
		return amqpError(err)
	}
	if n == 0 {
		fmt.Fprintf(c.App.ErrWriter, "balsa: queue %s has no message that is ready\n", args[0])
	}
	return nil
}

// getMessages prints messages and then acknowledges or returns them.
func getMessages(c *cli.Context, cl *client.Client, queue string, show func(*client.Delivery) error) (n int, err error) {
	var last uint64
	for ; c.Bool("all") || n < c.Int("count"); n++ {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		answer, err := client.Call[any](ctx, cl, &wire.BasicGet{Queue: queue})
		cancel()
		if err != nil {
			return n, err
		}
		m, ok := answer.(*client.Get)
		if !ok {
			break // the queue is empty
		}
		if err := show(&m.Delivery); err != nil {
			cl.Nack(m.Tag, true)
			return n, err
		}
		if last = m.Tag; c.Bool("ack") {
			cl.Ack(last, false)
		}
	}
	if last > 0 && !c.Bool("ack") {
		cl.Nack(last, true)
	}
	return n, nil
}

// messagePrinter prints messages by --format, or with -o json one object per line.
func messagePrinter(c *cli.Context, out *bufio.Writer) (func(*client.Delivery) error, error) {
	if jsonOutput(c) {
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		return func(d *client.Delivery) error {
			m, err := jsonMessage(d)
			if err != nil {
				return err
			}
			return e.Encode(m)
		}, nil
	}
	show, err := recordPrinter(c, out)
	if err != nil {
		return nil, err
	}
	return func(d *client.Delivery) error {
		p, err := wire.ReadProperties(d.Properties)
		if err != nil {
			return err
		}
		r := &kgo.Record{Topic: string(d.Exchange), Key: d.RoutingKey, Value: d.Body, Timestamp: p.Timestamp}
		for _, name := range slices.Sorted(maps.Keys(p.Headers)) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: fmt.Append(nil, p.Headers[name])})
		}
		return show(r)
	}, nil
}

// jsonMessage returns a message with its properties. A body that is not UTF-8 is in base64, as body_base64.
func jsonMessage(d *client.Delivery) (map[string]any, error) {
	p, err := wire.ReadProperties(d.Properties)
	if err != nil {
		return nil, err
	}
	m := map[string]any{"exchange": string(d.Exchange), "routing_key": string(d.RoutingKey), "redelivered": d.Redelivered}
	if d.Body == nil {
		d.Body = []byte{}
	}
	putBytes(m, "body", d.Body)
	for name, value := range map[string]string{
		"content_type": p.ContentType, "content_encoding": p.ContentEncoding, "correlation_id": p.CorrelationID, "reply_to": p.ReplyTo,
		"expiration": p.Expiration, "message_id": p.MessageID, "type": p.Type, "user_id": p.UserID, "app_id": p.AppID,
	} {
		if value != "" {
			m[name] = value
		}
	}
	if p.Priority > 0 {
		m["priority"] = p.Priority
	}
	if !p.Timestamp.IsZero() {
		m["timestamp"] = p.Timestamp
	}
	if len(p.Headers) > 0 {
		m["headers"] = p.Headers
	}
	return m, nil
}
