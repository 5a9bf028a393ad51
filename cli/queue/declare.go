package queue

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cli/sender"
	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func queueDeclareCommand() *cli.Command {
	return &cli.Command{
		Name: "declare", Aliases: []string{"create"}, Usage: "create queues", ArgsUsage: "QUEUE...",
		Description: `A queue that already exists with the same arguments is left unchanged. The page "queues" of the
manual lists the arguments.

Examples:
  balsa queue declare orders
  balsa queue declare jobs -a x-message-ttl=60000 -a x-dead-letter-exchange=dead
  balsa queue declare alarms --max-priority 9  # highest priority first
  balsa queue declare ledger --single-active  # other consumers stand by
  balsa queue declare mails --retries 16  # then move to %DLQ%mails, created on first use
  balsa queue declare large --filter 'amount > 100'
  balsa queue declare later --forward-to audit  # forward each message when its delay ends
  # forward each message when its sender commits it
  balsa queue declare checkout --forward-to orders --half-check questions
  balsa queue declare events -a x-queue-type=stream  # a topic that keeps messages after they are read`,
		Flags: managementFlags(
			argumentFlag("queue `ARGUMENT=VALUE`, such as x-max-length=1000"),
			&cli.IntFlag{Name: "max-priority", Usage: "enable priorities from 0 to `N`, at most 255"},
			&cli.BoolFlag{Name: "single-active", Usage: "deliver to only one consumer at a time"},
			&cli.BoolFlag{Name: "delayed", Usage: "let Kafka clients write delayed messages too"},
			&cli.BoolFlag{
				Name:  "order-by-key",
				Usage: "deliver a message only after the previous one with the same key is settled",
			},
			&cli.IntFlag{
				Name: "max-delayed", Usage: "reject delayed messages while `N` are waiting", DefaultText: "1000000",
			},
			&cli.IntFlag{
				Name: "retries", Usage: "retry a failed message `N` times with growing delays, then dead-letter it",
			},
			&cli.DurationFlag{
				Name: "retry-delay", Usage: "`TIME` before the first retry; it doubles for each further retry",
				DefaultText: "RocketMQ's delays, 10s to 2h",
			},
			&cli.StringFlag{Name: "filter", Usage: "keep only messages that match this SQL `CONDITION`"},
			&cli.StringFlag{Name: "tags", Usage: "keep only messages with one of these `TAGS`, such as 'a || b'"},
			&cli.StringFlag{
				Name: "forward-to", Usage: "forward messages to this `QUEUE` or topic, and accept no consumers",
			},
			&cli.StringFlag{
				Name:  "forward-exchange",
				Usage: "forward messages to this `EXCHANGE`, with --forward-to as the routing key",
			},
			&cli.StringFlag{
				Name: "half-check",
				Usage: "forward a message only once it is committed, and send checks for undecided transactions to " +
					"this `QUEUE`",
			},
			&cli.BoolFlag{
				Name:  "transient",
				Usage: "not durable: keep one replica, and delete the queue when that broker restarts",
			},
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete the queue when its last consumer leaves"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			arguments, err := queueArguments(c)
			if err != nil {
				return err
			}
			warnOfUnknown(c, arguments, meta.QueueArgumentNames())
			return eachNamed(c, func(name string) (string, error) {
				return declareObject(c, api.Client.DeclareQueue, api.Declaration{
					Name: name, Durable: !c.Bool("transient"), AutoDelete: c.Bool("auto-delete"), Arguments: arguments,
				})
			})
		},
	}
}

// queueArguments returns the values of --argument, plus the arguments for which the other flags are shorthands.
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

// declareObject declares a queue or an exchange in the virtual host that --vhost names.
func declareObject(
	c *cli.Context, method func(api.Client, context.Context, string, api.Declaration) (bool, error), d api.Declaration,
) (string, error) {
	created, err := base.InVHost(c, method, d)
	return declareStatus(created, base.ReplaceNotFound(err, noVHost(c.String("vhost"))))
}

// declareStatus returns the status text for the result of a declaration.
func declareStatus(created bool, err error) (string, error) {
	if created {
		return "declared", err
	}
	return "was there already", err
}

func queuePeekCommand() *cli.Command {
	return &cli.Command{
		Name: "peek", Usage: "print waiting messages without removing them", ArgsUsage: "QUEUE",
		Description: `Prints the messages that will be delivered or forwarded next. This does not affect the queue or
its consumers. It prints at most about 8 MiB.

Examples:
  balsa queue peek orders
  balsa queue peek orders --count 100 -o json

` + messageFormatHelp,
		Flags: managementFlags(
			&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: 10, Usage: "up to `N` messages, at most 1000"},
			messageFormatFlag(), recordio.DecodeFlag(), recordio.SchemaContextFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if n := c.Int("count"); n < 1 || n > 1000 {
				return base.Usagef("--count must be a number from 1 to 1000")
			}
			out := bufio.NewWriter(recordio.RecordWriter(c))
			decoder := recordio.NewDecoder(c)
			defer decoder.Close()
			show, err := messagePrinter(c, out, decoder)
			if err != nil {
				return err
			}
			messages, err := base.CallAPI(c, func(client api.Client) ([]api.Peeked, error) {
				return client.Peek(c.Context, c.String("vhost"), args[0], c.Int("count"))
			})
			if err != nil {
				return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
			}
			for _, m := range messages {
				err = errors.Join(err,
					show(&amqpclient.Delivery{
						Exchange: []byte(m.Exchange), RoutingKey: []byte(m.RoutingKey),
						Properties: m.Properties, Body: m.Body,
					}))
			}
			return errors.Join(err, out.Flush())
		},
	}
}

func queueCancelCommand() *cli.Command {
	return &cli.Command{
		Name: "cancel", Usage: "remove a delayed message before it is due", ArgsUsage: "QUEUE [OFFSET]",
		Description: `OFFSET is the message's offset in the queue's topic, which Kafka producers receive in the
acknowledgement. A message ID is a property that the publisher has set.

Examples:
  balsa queue cancel reminders --message-id order-7
  balsa queue cancel reminders 1234`,
		Flags: managementFlags(
			&cli.StringFlag{Name: "message-id", Usage: "all delayed messages with this `ID`"},
			&cli.IntFlag{Name: "partition", Usage: "`PARTITION` of the offset, if the queue has several"},
			base.YesFlag(), base.DryRunFlag(),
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
					return base.Usagef("queue cancel: %q is not an offset", args[1])
				}
				query.Set("offset", args[1])
				query.Set("partition", strconv.Itoa(c.Int("partition")))
			}
			effect := fmt.Sprintf("this deletes the delayed message %s from %s, if it exists",
				cmp.Or(id, "at offset "+query.Get("offset")), args[0])
			if ok, err := base.PreviewOrConfirm(c, effect); !ok {
				return err
			}
			cancelled, err := base.CallAPI(c, func(client api.Client) (int64, error) {
				return client.CancelDelayed(c.Context, c.String("vhost"), args[0], query)
			})
			if err != nil {
				return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
			}
			if cancelled == 0 {
				return base.Errorf(base.ExitNotFound, "queue %s has no such delayed message; it may already be due",
					args[0])
			}
			if base.JSONOutput(c) {
				return base.PrintJSON(c.App.Writer, map[string]int64{"cancelled": cancelled})
			}
			fmt.Fprintf(c.App.Writer, "%s cancelled\n", humanize.Plural(int(cancelled), "message"))
			return nil
		},
	}
}

func queueCommitCommand() *cli.Command {
	return decisionCommand(message.Commit, "commit transactions, which forwards their half messages")
}

func queueRollbackCommand() *cli.Command {
	command := decisionCommand(message.Rollback, "roll back transactions, which drops their half messages")
	command.Flags = append(command.Flags, base.YesFlag(), base.DryRunFlag())
	return command
}

// decisionCommand returns the command queue commit or queue rollback. It publishes that decision to a queue of half
// messages, which are messages that wait for the outcome of their transaction.
func decisionCommand(decision, usage string) *cli.Command {
	return &cli.Command{
		Name: decision, Usage: usage, ArgsUsage: "QUEUE ID...",
		Description: `ID is the value of the messages' balsa-half-id header. Only the first decision for a
transaction applies, and a decision for an ID without messages has no effect. balsa queue peek shows the waiting half
messages.

Examples:
  balsa queue ` + decision + ` checkout order-7`,
		Flags: base.ClientFlags(base.VHostFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if decision == message.Rollback {
				effect := "this drops any half messages of " + base.ShortList(args[1:]) + " from " + args[0]
				if ok, err := base.PreviewOrConfirm(c, effect); !ok {
					return err
				}
			}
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
	p := &publisher{c: c, properties: func(r *kgo.Record) []byte {
		properties := wire.Properties{Headers: headerTable(r.Headers)}
		return properties.Append(nil)
	}}
	defer p.close()
	var decisions []*kgo.Record
	for _, id := range ids {
		decisions = append(decisions, &kgo.Record{Key: []byte(queue), Headers: []kgo.RecordHeader{
			{Key: message.HeaderHalfID, Value: []byte(id)}, {Key: message.HeaderHalfDecision, Value: []byte(decision)},
		}})
	}
	for i, result := range sender.Round(c.Context, p, decisions, c.Duration("timeout")) {
		switch {
		case result.Outcome == sender.Stored:
		case errors.Is(result.Err, errRejected) && strings.HasPrefix(queue, rocketmq.HalfPrefix):
			return errors.New("only a producer of the RocketMQ group can decide its half messages; drop one with " +
				"`balsa queue cancel --message-id`, or deliver it with `balsa queue redrive --to TOPIC` " +
				"once it is a dead letter")
		case result.Outcome == sender.Unknown:
			return fmt.Errorf("%w; the decisions from %s on may or may not be stored", result.Err, ids[i])
		default:
			return fmt.Errorf("%s: %w", ids[i], result.Err)
		}
	}
	return nil
}
