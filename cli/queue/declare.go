package queue

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/amqp/client"
	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/words"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

func queueDeclareCommand() *cli.Command {
	return &cli.Command{
		Name: "declare", Aliases: []string{"create"}, Usage: "make queues", ArgsUsage: "QUEUE...",
		Description: "A queue that exists with the same arguments is left as it is. The page `queues` of the manual lists the arguments.\n\n" +
			"Examples:\n" +
			"  balsa queue declare orders\n" +
			"  balsa queue declare jobs --argument x-message-ttl=60000 --argument x-dead-letter-exchange=dead\n" +
			"  balsa queue declare alarms --max-priority 9                    messages with a higher priority come first\n" +
			"  balsa queue declare ledger --single-active                     one consumer gets all, the others stand by\n" +
			"  balsa queue declare mails --retries 16                         what fails comes later each time, then goes to %DLQ%mails\n" +
			"  balsa queue declare large --filter 'amount > 100'              drops the messages that do not match\n" +
			"  balsa queue declare later --forward-to audit                   passes each message on when its delay is over\n" +
			"  balsa queue declare checkout --forward-to orders --half-check questions      ... or when its sender commits it\n" +
			"  balsa queue declare events --argument x-queue-type=stream      a topic that keeps what was read",
		Flags: managementFlags(
			argumentFlag("`ARGUMENT=VALUE` of the queue, such as x-max-length=1000; may be given several times"),
			&cli.IntFlag{Name: "max-priority", Usage: "messages have priorities from 0 to `N`, at most 255"},
			&cli.BoolFlag{Name: "single-active", Usage: "only one consumer gets messages, until it goes"},
			&cli.BoolFlag{Name: "delayed", Usage: "Kafka clients, too, may write messages with a delay"},
			&cli.BoolFlag{Name: "order-by-key", Usage: "of the messages with one key, the next comes when the one before is settled"},
			&cli.IntFlag{Name: "max-delayed", Usage: "refuse delayed messages while `N` of them wait", DefaultText: "1000000"},
			&cli.IntFlag{Name: "retries", Usage: "deliver a message that fails `N` more times, later each time; then it is a dead letter"},
			&cli.DurationFlag{Name: "retry-delay", Usage: "the `TIME` before the first retry; it doubles for each further one", DefaultText: "RocketMQ's table, 10s to 2h"},
			&cli.StringFlag{Name: "filter", Usage: "keep only the messages that fulfil this `CONDITION` of SQL"},
			&cli.StringFlag{Name: "tags", Usage: "keep only the messages with one of these `TAGS`, such as 'a || b'"},
			&cli.StringFlag{Name: "forward-to", Usage: "take no consumers, and pass the messages on to this `QUEUE` or topic"},
			&cli.StringFlag{Name: "forward-exchange", Usage: "pass them on to this `EXCHANGE`; --forward-to is the routing key then"},
			&cli.StringFlag{Name: "half-check", Usage: "pass a message on only when it is committed, and ask a silent sender through this `QUEUE`"},
			&cli.BoolFlag{Name: "transient", Usage: "not durable: it has one replica, and goes when that broker restarts"},
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete it when its last consumer has gone"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			arguments, err := queueArguments(c)
			if err != nil {
				return err
			}
			return eachNamed(c, func(name string) (string, error) {
				body := map[string]any{"durable": !c.Bool("transient"), "auto_delete": c.Bool("auto-delete"), "arguments": arguments}
				return declareStatus(base.Manage(c, http.MethodPut, api.Path("queues", c.String("vhost"), name), body, nil))
			})
		},
	}
}

// queueArguments are those of --argument, and the flags that stand for one.
func queueArguments(c *cli.Context) (map[string]any, error) {
	arguments, err := amqpArguments(c)
	if err != nil {
		return nil, err
	}
	if c.IsSet("forward-to") && arguments["x-forward-exchange"] == nil {
		arguments["x-forward-exchange"] = "" // the default exchange, unless --forward-exchange names another
	}
	if c.IsSet("retry-delay") {
		if !c.IsSet("retries") {
			return nil, base.Usagef("--retry-delay needs --retries")
		}
		arguments["x-delayed-retry-min"] = c.Duration("retry-delay").Milliseconds()
	}
	for flag, name := range map[string]string{
		"max-priority": "x-max-priority", "single-active": "x-single-active-consumer", "delayed": "x-delayed", "order-by-key": "x-order-by-key",
		"max-delayed": "x-max-delayed", "retries": "x-retries", "filter": "x-filter-sql", "tags": "x-filter-tags",
		"forward-to": "x-forward-routing-key", "forward-exchange": "x-forward-exchange", "half-check": "x-half-check",
	} {
		if c.IsSet(flag) {
			arguments[name] = c.Value(flag)
		}
	}
	return arguments, nil
}

// declareStatus describes the answer to a PUT.
func declareStatus(status int, err error) (string, error) {
	if status == http.StatusCreated {
		return "declared", err
	}
	return "was there already", err
}

func queuePeekCommand() *cli.Command {
	return &cli.Command{
		Name: "peek", Usage: "print messages that wait in a queue, and leave them there", ArgsUsage: "QUEUE",
		Description: "The queue and its consumers do not notice. The messages are those that will be delivered next, or forwarded.\n\n" +
			"Examples:\n" +
			"  balsa queue peek orders\n" +
			"  balsa queue peek orders --count 100 -o json\n\n" + messageFormatHelp,
		Flags: managementFlags(
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 10, Usage: "up to `N` messages, at most 1000"},
			messageFormatFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if n := c.Int("count"); n < 1 || n > 1000 {
				return base.Usagef("--count is a number from 1 to 1000")
			}
			out := bufio.NewWriter(recordio.RecordWriter(c))
			show, err := messagePrinter(c, out)
			if err != nil {
				return err
			}
			var messages []struct {
				Exchange   string `json:"exchange"`
				RoutingKey string `json:"routing_key"`
				Properties []byte `json:"properties"`
				Body       []byte `json:"body"`
			}
			path := api.Path("queues", c.String("vhost"), args[0], "peek") + "?count=" + strconv.Itoa(c.Int("count"))
			if _, err := base.Manage(c, http.MethodGet, path, nil, &messages); err != nil {
				return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
			}
			for _, m := range messages {
				err = errors.Join(err, show(&client.Delivery{Exchange: []byte(m.Exchange), RoutingKey: []byte(m.RoutingKey), Properties: m.Properties, Body: m.Body}))
			}
			return errors.Join(err, out.Flush())
		},
	}
}

func queueCancelCommand() *cli.Command {
	return &cli.Command{
		Name: "cancel", Usage: "remove a delayed message before its time has come", ArgsUsage: "QUEUE [OFFSET]",
		Description: "The offset is that of the message in the queue's topic; Kafka clients are told it. A message ID is a property that the publisher chose.\n\n" +
			"Examples:\n" +
			"  balsa queue cancel reminders --message-id order-7\n" +
			"  balsa queue cancel reminders 1234",
		Flags: managementFlags(
			&cli.StringFlag{Name: "message-id", Usage: "all delayed messages with this `ID`"},
			&cli.IntFlag{Name: "partition", Usage: "the `PARTITION` of the offset, if the queue has several"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			id := c.String("message-id")
			query := url.Values{}
			switch {
			case (id == "") == (len(args) == 1):
				return base.Usagef("queue cancel: name the message by its OFFSET or with --message-id")
			case id != "":
				query.Set("message-id", id)
			default:
				if _, err := strconv.ParseUint(args[1], 10, 63); err != nil {
					return base.Usagef("queue cancel: %q is no offset", args[1])
				}
				query.Set("offset", args[1])
				query.Set("partition", strconv.Itoa(c.Int("partition")))
			}
			var answer struct {
				Cancelled int64 `json:"cancelled"`
			}
			if _, err := base.Manage(c, http.MethodDelete, api.Path("queues", c.String("vhost"), args[0], "delayed")+"?"+query.Encode(), nil, &answer); err != nil {
				return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
			}
			if answer.Cancelled == 0 {
				return base.Errorf(base.ExitNotFound, "queue %s has no such delayed message: its time may have come", args[0])
			}
			if base.JSONOutput(c) {
				return base.PrintJSON(c.App.Writer, answer)
			}
			fmt.Fprintf(c.App.Writer, "%s cancelled\n", words.Plural(int(answer.Cancelled), "message"))
			return nil
		},
	}
}

func queueCommitCommand() *cli.Command {
	return decisionCommand(message.Commit, "let the half messages of transactions go on to their target")
}

func queueRollbackCommand() *cli.Command {
	return decisionCommand(message.Rollback, "drop the half messages of transactions")
}

// decisionCommand makes a command that publishes decisions to a half queue.
func decisionCommand(decision, usage string) *cli.Command {
	return &cli.Command{
		Name: decision, Usage: usage, ArgsUsage: "QUEUE ID...",
		Description: "ID is the header balsa-half-id of the messages. The first decision about a transaction counts, and one without messages does " +
			"nothing. balsa queue peek shows the half messages that wait.\n\n" +
			"Examples:\n" +
			"  balsa queue " + decision + " checkout order-7",
		Flags: base.ClientFlags(base.VHostFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if err := publishDecisions(c, args[0], args[1:], decision); err != nil {
				return base.AMQPError(err)
			}
			if base.JSONOutput(c) {
				return base.PrintJSON(c.App.Writer, map[string]any{"queue": args[0], "decision": decision, "ids": args[1:]})
			}
			for _, id := range args[1:] {
				fmt.Fprintf(c.App.Writer, "%s: %s is stored\n", id, decision)
			}
			return nil
		},
	}
}

func publishDecisions(c *cli.Context, queue string, ids []string, decision string) error {
	p := newPublisher(c.Duration("timeout"))
	cl, err := base.ConnectAMQP(c, client.Options{Confirmed: p.confirmed, Returned: p.returned, Blocked: p.setBlocked})
	if err != nil {
		return err
	}
	err = cl.Confirm(c.Context)
	for _, id := range ids {
		if err != nil {
			break
		}
		properties := wire.Properties{Headers: wire.Table{message.HeaderHalfID: id, message.HeaderHalfDecision: decision}}
		p.change(func() { p.sent++ })
		_, err = cl.Publish("", queue, true, properties.Append(nil), nil)
	}
	if err == nil {
		err = p.wait(c.Context, cl, 0)
	}
	return errors.Join(err, base.CloseAfter(cl, err))
}
