package queue

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

func RequestCommand() *cli.Command {
	return &cli.Command{
		Name: "request", Usage: "send requests to an exchange or queue, and print the replies", ArgsUsage: "[EXCHANGE]",
		Description: `Each line of standard input is one request, and the next is sent once the reply has arrived.
The responder must publish its reply to the default exchange, with the request's reply-to property as the routing key.

Examples:
  echo 21 | balsa request --queue double
  echo '{"id":7}' | balsa request prices --key eu --timeout 5s -o json

` + messageFormatHelp,
		Flags: base.ClientFlags(
			&cli.StringFlag{
				Name: "queue", Aliases: []string{"q"}, Usage: "send to this `QUEUE` instead of an exchange",
			},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "routing `KEY` of all requests"},
			&cli.StringSliceFlag{
				Name: "header", Aliases: []string{"H"}, KeepSpace: true,
				Usage: "add the header `KEY=VALUE` to every request",
			},
			&cli.StringFlag{Name: "content-type", Usage: "content `TYPE`, such as application/json"},
			recordio.EncodingFlag(), recordio.ValueSchemaFlag(), recordio.MessageFlag(),
			&cli.IntFlag{Name: "max-line-bytes", Value: 16 << 20, Usage: "maximum length of an input line"},
			messageFormatFlag(), recordio.DecodeFlag(), recordio.SchemaContextFlag(),
			base.VHostFlag(), base.OutputFlag(),
		),
		Action: request,
	}
}

func request(c *cli.Context) error {
	exchange, key, err := publishTarget(c)
	if err != nil {
		return err
	}
	template, err := recordio.RecordTemplate(c, "")
	if err != nil {
		return err
	}
	p := wire.Properties{ContentType: c.String("content-type"), ReplyTo: queue.ReplyTo, Headers: headerTable(template.Headers)}
	lines, err := messageSource(c, template)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(recordio.RecordWriter(c))
	decoder := recordio.NewDecoder(c)
	defer decoder.Close()
	show, err := messagePrinter(c, out, decoder)
	if err != nil {
		return err
	}
	a := &requester{exchange: exchange, key: key, properties: p, replies: make(chan reply, 1), returned: make(chan struct{}, 1)}
	a.client, err = base.ConnectAMQP(c,
		amqpclient.Options{
			Delivered: a.delivered,
			Returned:  func(string, *amqpclient.Delivery) { a.returned <- struct{}{} },
		})
	if err != nil {
		return err
	}
	err = a.run(c, lines, func(m *amqpclient.Delivery) error { return errors.Join(show(m), out.Flush()) })
	return base.AMQPError(errors.Join(err, base.CloseAfter(a.client, err)))
}

// requester sends requests one at a time and waits for each reply.
type requester struct {
	client        *amqpclient.Client
	exchange, key string
	properties    wire.Properties
	replies       chan reply
	returned      chan struct{}
}

type reply struct {
	id      string // correlation ID
	message amqpclient.Delivery
}

// delivered stores a copy of a reply. It replaces any unread reply, because that can only be a late reply to an earlier
// request.
func (a *requester) delivered(m *amqpclient.Delivery) {
	p, err := wire.ReadProperties(m.Properties)
	if err != nil {
		return
	}
	copied := *m
	for _, b := range []*[]byte{&copied.Exchange, &copied.RoutingKey, &copied.Properties, &copied.Body} {
		*b = append([]byte(nil), *b...)
	}
	select {
	case <-a.replies:
	default:
	}
	a.replies <- reply{p.CorrelationID, copied}
}

func (a *requester) run(c *cli.Context, lines recordio.Source, show func(*amqpclient.Delivery) error) error {
	if _, err := amqpclient.Call[*wire.BasicConsumeOk](c.Context, a.client,
		&wire.BasicConsume{Queue: queue.ReplyTo, NoAck: true}); err != nil {
		return err
	}
	if err := lines.Open(base.Interruptible(c.Context, c.App.Reader)); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for n := 1; ; n++ {
		item, err := lines.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err := cmp.Or(err, item.Invalid); err != nil {
			return fmt.Errorf("line %s: %w", item.At, err)
		}
		m, err := a.call(c.Context, strconv.Itoa(n), item.Record.Value, c.Duration("timeout"))
		if err != nil {
			return fmt.Errorf("line %s: %w", item.At, base.AMQPError(err))
		}
		if err := show(m); err != nil {
			return err
		}
	}
}

// call sends a request and waits for the reply with the same correlation ID. It also accepts a reply without a
// correlation ID.
func (a *requester) call(
	ctx context.Context, id string, body []byte, timeout time.Duration,
) (*amqpclient.Delivery, error) {
	a.properties.CorrelationID = id
	if _, err := a.client.Publish(a.exchange, a.key, true, a.properties.Append(nil), body); err != nil {
		return nil, err
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case got := <-a.replies:
			if got.id == "" || got.id == id {
				return &got.message, nil
			}
		case <-a.returned:
			return nil, base.Errorf(base.ExitNotFound,
				"the request was routed to no queue; see balsa queue list and balsa exchange list")
		case <-timer.C:
			return nil, base.Errorf(base.ExitUnreachable,
				"no reply to request %s within %v; raise --timeout to wait longer", id, timeout)
		case <-a.client.Ended():
			return nil, a.client.Err()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
