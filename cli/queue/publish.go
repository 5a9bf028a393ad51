package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqp/client"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func PublishCommand() *cli.Command {
	return &cli.Command{
		Name: "publish", Usage: "publish the lines of standard input to an exchange or queue", ArgsUsage: "[EXCHANGE]",
		Description: `Each line becomes one message. The command returns when every message is stored on a majority
of its replicas.

Examples:
  echo hello | balsa publish --queue greetings
  echo '{"id":7}' | balsa publish orders --key eu.new --header source=shop
  balsa publish orders --key-separator : < orders.txt  # each line begins with its routing key
  echo '{"id":7}' | balsa publish --queue orders --value-schema latest  # as in balsa produce
  echo soon | balsa publish --queue jobs --expiration 60s
  echo later | balsa publish --queue jobs --delay 5m
  echo tonight | balsa publish --queue jobs --at "$(date -u +%F)T23:00:00Z" --message-id alarm-7
  echo paid | balsa publish --queue checkout --half-id order-7  # held until balsa queue commit`,
		Flags: base.ClientFlags(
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
			base.VHostFlag(), base.OutputFlag(),
		),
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
	case queue != "":
		return "", queue, nil
	}
	return args[0], c.String("key"), nil
}

// messageSource returns the source of the bodies. The subject of a queue is named after the queue's topic.
func messageSource(c *cli.Context, template kgo.Record) (recordio.Source, error) {
	topic := c.String("queue")
	if topic != "" && c.String("value-schema") == "latest" {
		q, err := base.InVHost(c, api.Client.Queue, topic)
		if err != nil {
			return nil, base.ReplaceNotFound(err, base.NoQueue(c, topic))
		}
		topic = q.Topic
	}
	encoders, err := recordio.NewEncoders(c, topic)
	if err != nil {
		return nil, err
	}
	return recordio.NewLineSource(c, template, encoders)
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

// publishProperties reads the flags that describe the messages.
func publishProperties(c *cli.Context, headers []kgo.RecordHeader) ([]byte, error) {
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
	return p.Append(nil), nil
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
	lines, err := messageSource(c, template)
	if err != nil {
		return err
	}
	p := newPublisher(c.Duration("timeout"))
	cl, err := base.ConnectAMQP(c, client.Options{Confirmed: p.confirmed, Returned: p.returned, Blocked: p.setBlocked})
	if err != nil {
		return err
	}
	confirms, fate := !c.Bool("no-confirm"), "stored"
	if !confirms {
		fate = "sent"
	}
	send := func(r *kgo.Record) (uint64, error) {
		routingKey := key
		if r.Key != nil && c.String("queue") == "" {
			routingKey = string(r.Key)
		}
		tag, err := cl.Publish(exchange, routingKey, true, properties, r.Value)
		if err == nil && !confirms {
			p.confirmed(tag, true)
		}
		return tag, err
	}
	if confirms {
		err = cl.Confirm(c.Context)
	}
	if err == nil {
		err = p.run(c.Context, cl, lines, c.App.Reader, send)
	}
	err = errors.Join(err, base.CloseAfter(cl, err))
	if err == nil {
		err = p.wait(c.Context, cl, 0) // Without confirms, the broker may have returned a message just before the close.
	}
	if err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		unknown := int(p.sent - p.answered - p.returning)
		if refused, ok := errors.AsType[*client.Error](err); ok && wire.ClosesChannel(refused.Code) {
			unknown-- // the error is the answer to one of them
		}
		err = base.WithUnknown(base.AMQPError(err), unknown, "message")
		return fmt.Errorf("%w (%s %s)", err, humanize.Plural(int(p.stored), "message"), fate)
	}
	if note := lines.Warning(); note != "" {
		fmt.Fprintf(c.App.ErrWriter, "balsa: %s\n", note)
	}
	if base.JSONOutput(c) {
		return base.PrintJSON(c.App.Writer, map[string]any{"exchange": exchange, "messages": p.stored})
	}
	fmt.Fprintf(c.App.ErrWriter, "%s published\n", humanize.Plural(int(p.stored), "message"))
	return nil
}

// publisher tracks the confirms and returns of published messages.
type publisher struct {
	timeout time.Duration

	mu        sync.Mutex // guards sent, answered, returning, stored, failure and blocked
	sent      int64
	answered  int64
	returning int64 // returned messages whose confirms have not arrived
	stored    int64
	failure   error         // the first error
	blocked   string        // the reason from connection.blocked; empty if not blocked
	changed   chan struct{} // signaled after each change
}

func newPublisher(timeout time.Duration) *publisher {
	return &publisher{timeout: timeout, changed: make(chan struct{}, 1)}
}

func (p *publisher) change(f func()) {
	p.mu.Lock()
	f()
	p.mu.Unlock()
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// errRejected stands for basic.nack, which carries no reason. This is the usual one.
var errRejected = errors.New("rejected because a queue is full")

func (p *publisher) confirmed(tag uint64, ok bool) {
	p.change(func() {
		p.answered++
		p.returning = max(0, p.returning-1)
		if ok {
			p.stored++
		} else if p.failure == nil {
			p.failure = fmt.Errorf("message %d was %w", tag, errRejected)
		}
	})
}

// returned handles basic.return for an unroutable message. The broker still confirms the message afterwards, so
// p.stored is decremented to make up for that.
func (p *publisher) returned(_ string, m *client.Delivery) {
	key := string(m.RoutingKey)
	exchange := string(m.Exchange)
	p.change(func() {
		p.stored--
		p.returning++
		if p.failure != nil {
			return
		}
		if exchange == "" {
			p.failure = base.Errorf(base.ExitNotFound, "there is no queue %q; balsa queue declare creates it", key)
		} else {
			p.failure = fmt.Errorf("exchange %q routes the key %q to no queue; add a binding with balsa exchange bind",
				exchange, key)
		}
	})
}

func (p *publisher) setBlocked(reason string) { p.change(func() { p.blocked = reason }) }

// run sends a message for each record of the input, and waits for the confirms.
func (p *publisher) run(ctx context.Context, cl *client.Client, from recordio.Source, in io.Reader, send func(*kgo.Record) (uint64, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := from.Open(base.Interruptible(ctx, in)); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for {
		r, line, err := from.Next()
		if errors.Is(err, io.EOF) {
			return p.wait(ctx, cl, 0)
		}
		if err != nil {
			return errors.Join(&recordio.LineError{Line: line, Record: nil, Err: err}, p.wait(ctx, cl, 0))
		}
		if _, err := send(r); err != nil {
			return err
		}
		p.mu.Lock()
		p.sent++
		p.mu.Unlock()
		if err := p.wait(ctx, cl, base.MaxUnconfirmed); err != nil {
			return err
		}
	}
}

// wait blocks until the number of unconfirmed messages is no greater than the argument `most`. It returns early with
// the first failure.
func (p *publisher) wait(ctx context.Context, cl *client.Client, most int64) error {
	timer := time.NewTimer(p.timeout)
	defer timer.Stop()
	for {
		p.mu.Lock()
		open, failure, blocked := p.sent-p.answered, p.failure, p.blocked
		p.mu.Unlock()
		if failure != nil || open <= most {
			return failure
		}
		select {
		case <-p.changed:
			timer.Reset(p.timeout)
		case <-cl.Ended():
			return cl.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timer.C:
			if blocked != "" {
				return base.Errorf(base.ExitFailed, "the broker has blocked publishing: %s", blocked)
			}
			return base.Errorf(base.ExitUnreachable, "no message was confirmed for %v; balsa cluster status shows what is wrong", p.timeout)
		}
	}
}
