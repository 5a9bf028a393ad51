package queue

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/internal/humanize"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func GetCommand() *cli.Command {
	return &cli.Command{
		Name: "get", Usage: "get messages from a queue and print them", ArgsUsage: "QUEUE",
		Description: `Without --ack, the messages return to the queue when the command ends. Only with --fail does that
count toward their retries and their delivery limit.

Examples:
  balsa get greetings  # print one message and requeue it
  balsa get greetings --ack --count 10
  balsa get orders --ack --all > orders.txt
  balsa get orders --ack --follow  # consume until interrupted
  balsa get events --follow --argument x-stream-offset=first  # read a stream
  balsa get orders -o json  # include properties and headers

` + messageFormatHelp,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "ack", Usage: "remove the messages from the queue"},
			&cli.BoolFlag{Name: "fail", Usage: "return the messages as a worker that has failed does"},
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 1, Usage: "get up to `N` messages"},
			&cli.BoolFlag{Name: "all", Usage: "get messages until the queue is empty, or up to --count"},
			&cli.BoolFlag{
				Name: "follow", Aliases: []string{"f"},
				Usage: "consume messages as they arrive, until interrupted or up to --count",
			},
			&cli.IntFlag{
				Name: "prefetch", Value: 100, DefaultText: "100, or 1000 for a pipe",
				Usage: "with --follow: allow `N` unacknowledged messages",
			},
			argumentFlag("with --follow: consumer `ARGUMENT=VALUE`, such as x-priority=5"),
			messageFormatFlag(), recordio.DecodeFlag(), recordio.SchemaContextFlag(),
			base.VHostFlag(), base.OutputFlag(),
		),
		Action: get,
	}
}

const messageFormatHelp = "--format accepts %v (body), %k (routing key), %h{%k=%v } (headers), %V (size), %% " +
	"(percent sign), \\n and \\t."

func messageFormatFlag() cli.Flag {
	return &cli.StringFlag{Name: "format", Value: `%v\n`, Usage: "format string for each message"}
}

func get(c *cli.Context) error {
	args := c.Args().Slice()
	if c.Int("count") < 1 {
		return base.Usagef("--count must be at least 1")
	}
	if c.Bool("ack") && c.Bool("fail") {
		return base.Usagef("--ack and --fail cannot be combined")
	}
	out := bufio.NewWriterSize(recordio.RecordWriter(c), 64<<10)
	decoder := recordio.NewDecoder(c)
	defer decoder.Close()
	show, err := messagePrinter(c, out, decoder)
	if err != nil {
		return err
	}
	defer base.HandleClosedOutput(c)()
	output := &messageOutput{show: show, out: out}
	read := pollQueue
	if c.Bool("follow") {
		read = followQueue
	}
	closed, err := read(c, args[0], output)
	count := humanize.Plural(output.printed, "message")
	switch {
	case err == nil || output.printed == 0 || !c.Bool("ack"):
	case closed:
		err = fmt.Errorf("%w (%s printed and acknowledged)", base.AMQPError(err), count)
	default:
		return fmt.Errorf("%w (%s printed); the last of them may be delivered again, because the broker has not "+
			"confirmed the acknowledgements", base.AMQPError(err), count)
	}
	return base.QuietPipe(base.AMQPError(err))
}

// messageOutput buffers messages, and counts those that have been written. It is not safe for concurrent use.
type messageOutput struct {
	show              func(*amqpclient.Delivery) error // writes to out
	out               *bufio.Writer
	buffered, printed int
}

func (o *messageOutput) add(m *amqpclient.Delivery) error {
	err := o.show(m)
	if err == nil {
		o.buffered++
	}
	return err
}

// flush writes the buffered messages. They may be acknowledged only if it succeeds.
func (o *messageOutput) flush() error {
	err := o.out.Flush()
	if err == nil {
		o.printed += o.buffered
	}
	o.buffered = 0
	return err
}

// requeue returns all unacknowledged messages to their queue. basic.reject always counts as a failed delivery, and
// basic.recover never does. So only --fail sends the former, for the messages up to the tag printed.
func requeue(c *cli.Context, cl *amqpclient.Client, printed uint64) {
	if c.Bool("fail") {
		for tag := range printed {
			cl.Cast(&wire.BasicReject{DeliveryTag: tag + 1, Requeue: true})
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()

	// After an error, the end of the connection returns the messages.
	_, _ = amqpclient.Call[*wire.BasicRecoverOk](ctx, cl, &wire.BasicRecover{Requeue: true})
}

// messagePrinter returns a function that prints a message according to --format, or as one line of JSON with -o json.
func messagePrinter(c *cli.Context, out *bufio.Writer, decoder *recordio.Decoder,
) (func(*amqpclient.Delivery) error, error) {
	show, err := recordio.RecordPrinter(c, out, nil)
	if err != nil {
		return nil, err
	}
	decode := func(body []byte, headers wire.Table) serde.Decoded {
		r := &kgo.Record{Topic: c.Args().First(), Offset: -1, Value: body}
		if header := headers[frame.ValueHeader]; header != nil {
			r.Headers = []kgo.RecordHeader{{Key: frame.ValueHeader, Value: fmt.Appendf(nil, "%s", header)}}
		}
		return decoder.Value(r)
	}
	if base.JSONOutput(c) {
		var line recordio.JSONLine
		return func(d *amqpclient.Delivery) error {
			p, err := wire.ReadProperties(d.Properties)
			if err != nil {
				return err
			}
			if d.Body == nil {
				d.Body = []byte{}
			}
			addMessage(&line, d, &p, decode(d.Body, p.Headers))
			return line.End(out)
		}, nil
	}
	return func(d *amqpclient.Delivery) error {
		p, err := wire.ReadProperties(d.Properties)
		if err != nil {
			return err
		}
		body := decode(d.Body, p.Headers).Or(d.Body)
		r := &kgo.Record{Topic: string(d.Exchange), Key: d.RoutingKey, Value: body, Timestamp: p.Timestamp}
		for _, name := range slices.Sorted(maps.Keys(p.Headers)) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: fmt.Append(nil, p.Headers[name])})
		}
		return show(r)
	}, nil
}

// addMessage adds a message and its properties to a JSON object, in alphabetical order.
func addMessage(l *recordio.JSONLine, d *amqpclient.Delivery, p *wire.Properties, body serde.Decoded) {
	l.OptionalText("app_id", p.AppID)
	l.Decoded("body", d.Body, body)
	l.OptionalText("content_encoding", p.ContentEncoding)
	l.OptionalText("content_type", p.ContentType)
	l.OptionalText("correlation_id", p.CorrelationID)
	l.Text("exchange", string(d.Exchange))
	l.OptionalText("expiration", p.Expiration)
	if len(p.Headers) > 0 {
		l.Any("headers", p.Headers)
	}
	l.OptionalText("message_id", p.MessageID)
	if p.Priority > 0 {
		l.Int("priority", int64(p.Priority))
	}
	l.Bool("redelivered", d.Redelivered)
	l.OptionalText("reply_to", p.ReplyTo)
	l.Text("routing_key", string(d.RoutingKey))
	if !p.Timestamp.IsZero() {
		l.Any("timestamp", p.Timestamp)
	}
	l.OptionalText("type", p.Type)
	l.OptionalText("user_id", p.UserID)
}

// queueFollower prints what the broker pushes to a consumer. It writes and acknowledges the messages that arrive
// together at once, because a write for each of them would limit the rate.
type queueFollower struct {
	ack  bool
	done chan struct{} // closed when left reaches 0

	mu     sync.Mutex // guards the fields below; after finish, no callback changes output
	output *messageOutput
	acks   *acknowledger
	left   int    // messages still to print
	added  uint64 // tag of the last message in the output
	last   uint64 // tag of the last delivery
	err    error
}

func (f *queueFollower) delivered(m *amqpclient.Delivery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = m.Tag
	if f.left == 0 {
		return
	}
	if err := f.output.add(m); err != nil {
		f.stopLocked(err)
		return
	}
	f.added = m.Tag
	if f.left == 1 {
		f.stopLocked(nil)
	} else {
		f.left--
	}
}

// stopLocked ends the printing, and keeps the first error.
func (f *queueFollower) stopLocked(err error) {
	if f.err == nil && err != nil {
		f.err = err
	}
	if f.left > 0 {
		f.left = 0
		close(f.done)
	}
}

// flush writes the buffered messages, and then acknowledges them if the command does that.
func (f *queueFollower) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flushLocked()
}

func (f *queueFollower) flushLocked() {
	if f.output.buffered == 0 {
		return
	}
	err := f.output.flush()
	if err == nil && f.ack {
		err = f.acks.wrote(f.added)
	}
	if err != nil {
		f.stopLocked(err)
	}
}

// finish writes the rest of the output. It reports whether messages are left unacknowledged, and returns the first
// error of the output.
func (f *queueFollower) finish() (unacked bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stopLocked(nil)
	f.flushLocked()
	acked, err := f.acks.settle()
	if err != nil {
		f.output.printed = int(acked)
	}
	return f.last > acked, cmp.Or(f.err, err)
}

// followQueue consumes until it has printed --count messages or is interrupted. Unacknowledged messages return to the
// queue. The results are those of pollQueue.
func followQueue(c *cli.Context, queue string, output *messageOutput) (closed bool, err error) {
	arguments, err := consumerArguments(c)
	if err != nil {
		return false, err
	}
	_, stream := arguments["x-stream-offset"] // Always acknowledge on a stream, because an ack removes nothing there.
	if stream && c.Bool("fail") {
		return false, base.Usagef("--fail does not apply to a stream")
	}
	f := &queueFollower{output: output, ack: c.Bool("ack") || stream, done: make(chan struct{}), left: math.MaxInt}
	if c.IsSet("count") {
		f.left = c.Int("count")
	}
	prefetch := min(c.Int("prefetch"), f.left)
	if !c.IsSet("prefetch") && base.OutputPipe(c) != nil {
		prefetch = min(pipePrefetch, f.left)
	}
	switch {
	case c.Bool("all"):
		return false, base.Usagef("--all and --follow cannot be combined")
	case prefetch < 1 || prefetch > math.MaxUint16:
		return false, base.Usagef("--prefetch must be a number from 1 to 65535")
	case !f.ack && f.left > math.MaxUint16:
		return false, base.Usagef("--follow without --ack leaves every message unacknowledged: " +
			"add --ack, or a --count up to 65535")
	case !f.ack:
		prefetch = f.left
	}
	cl, err := base.ConnectAMQP(c, amqpclient.Options{Delivered: f.delivered, Read: f.flush})
	if err != nil {
		return false, err
	}
	f.mu.Lock()
	f.acks = newAcknowledger(c, cl, prefetch)
	f.acks.piped = f.acks.piped && !stream
	f.mu.Unlock()
	err = f.run(c, cl, prefetch, &wire.BasicConsume{Queue: queue, ConsumerTag: "balsa-get", Arguments: arguments})
	unacked, failed := f.finish()
	if unacked {
		requeue(c, cl, f.added)
	}
	err = errors.Join(failed, err)
	closing := base.CloseAMQP(cl)
	return closing == nil, cmp.Or(err, closing)
}

func (f *queueFollower) run(c *cli.Context, cl *amqpclient.Client, prefetch int, consume *wire.BasicConsume) error {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	if _, err := amqpclient.Call[*wire.BasicQosOk](ctx, cl,
		&wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	if _, err := amqpclient.Call[*wire.BasicConsumeOk](ctx, cl, consume); err != nil {
		return err
	}
	select {
	case <-f.done:
	case <-c.Context.Done(): // the usual end of --follow
	case <-cl.Ended():
		return cl.Err()
	}

	// Unacknowledged messages count as failed deliveries when a connection closes. To avoid that, cancel the consumer
	// before they are requeued.
	ctx, cancel = context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()
	_, err := amqpclient.Call[*wire.BasicCancelOk](ctx, cl, &wire.BasicCancel{ConsumerTag: consume.ConsumerTag})
	return err
}

// consumerArguments returns the values of --argument as an AMQP table.
func consumerArguments(c *cli.Context) (wire.Table, error) {
	arguments, err := amqpArguments(c)
	for name, value := range arguments {
		if n, ok := value.(json.Number); ok {
			arguments[name] = n.String()
			if whole, err := n.Int64(); err == nil {
				arguments[name] = whole
			}
		}
	}
	return arguments, err
}
