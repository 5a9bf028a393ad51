// Package queue implements the commands for AMQP objects and messages: queue, exchange, vhost, policy, definitions,
// publish, get and request.
package queue

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "queue", Usage: "manage queues, which deliver each message to one consumer",
		Subcommands: []*cli.Command{
			queueListCommand(), queueDescribeCommand(), queueDeclareCommand(), queueDeleteCommand(), queuePurgeCommand(), queuePeekCommand(), queueCancelCommand(),
			queueFindCommand(), queueTraceCommand(), queueRedriveCommand(),
			queuePauseCommand(), queueResumeCommand(), queueRewindCommand(), queueGrowCommand(),
			queueCommitCommand(), queueRollbackCommand(),
		},
	}
}

func queueListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list queues with their messages and consumers",
		Description: `READY messages can be delivered now. DELAYED messages wait for their delivery time, or for an
earlier message with the same key. UNACKNOWLEDGED messages have been delivered to a consumer. OLDEST is the age of the
oldest message.

--streams also lists topics, which AMQP clients can read as queues of type stream.

Examples:
  balsa queue list
  balsa queue list --vhost app --streams
  balsa queue list -o json | jq '.[] | select(.messages_ready > 1000) | .name'`,
		Flags: managementFlags(
			&cli.BoolFlag{Name: "streams", Usage: "also list streams and topics"}, base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			columns := "name,type,state,messages_ready,messages_delayed,messages_unacknowledged,consumers," +
				"head_message_timestamp,paused,mirror"
			if base.JSONOutput(c) {
				columns += ",vhost,topic,partitions,leader,members,online,durable,auto_delete,exclusive,arguments," +
					"policy,operator_policy,no_effect,messages"
			}
			all, err := base.InVHost(c, api.Client.Queues, columns)
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			queues, rows := []api.Queue{}, [][]string{}
			for _, q := range all {
				if q.Type == "stream" && !c.Bool("streams") {
					continue
				}
				queues = append(queues, q)
				rows = append(rows, []string{
					q.Name, q.Type, base.OptionalNumber(q.Ready), base.OptionalNumber(q.Delayed),
					base.OptionalNumber(q.Held), base.OptionalNumber(q.Consumers), base.AgeText(q.Oldest),
					q.StateText(),
				})
			}
			header := []string{"QUEUE", "TYPE", "READY", "DELAYED", "UNACKNOWLEDGED", "CONSUMERS", "OLDEST", "STATE"}
			return base.Show(c, queues, header, rows)
		},
	}
}

func queueDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show a queue with its bindings, arguments, replicas and consumers", ArgsUsage: "QUEUE...",
		Description: `Examples:
  balsa queue describe orders
  balsa queue describe orders -o json`,
		Flags: managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			type description struct {
				api.Queue
				Bindings []api.Binding `json:"bindings"`
			}
			var all []description
			for _, name := range c.Args().Slice() {
				q, err := readQueue(c, name)
				if err != nil {
					return err
				}
				bindings, err := base.InVHost(c, api.Client.QueueBindings, name)
				if err != nil {
					return err
				}
				all = append(all, description{q, bindings})
			}
			return base.ShowBlocks(c, all,
				func(w io.Writer, d description) error { return printQueue(w, &d.Queue, d.Bindings) })
		},
	}
}

// nodePrefix is the prefix of broker names in the management API.
const nodePrefix = "balsa@"

func printQueue(w io.Writer, q *api.Queue, bindings []api.Binding) error {
	brokers := strings.ReplaceAll(strings.Join(q.Members, ","), nodePrefix, "")
	fmt.Fprintf(w, "%s  type %s, topic %s, %s, leader %s, replicas on %s\n", base.OneLine(q.Name), q.Type, q.Topic,
		q.StateText(), cmp.Or(strings.TrimPrefix(q.Leader, nodePrefix), "-"), brokers)
	for _, flag := range []struct {
		set  bool
		text string
	}{
		{!q.Durable, "not durable: deleted when its broker restarts"},
		{q.Exclusive, "exclusive: deleted when the connection that declared it closes"},
		{q.AutoDelete, "auto-delete: deleted when its last consumer leaves"},
	} {
		if flag.set {
			fmt.Fprintln(w, flag.text)
		}
	}
	if q.Ready != nil {
		fmt.Fprintf(w, "messages: %s ready, %s delayed, %s unacknowledged; consumers: %s; oldest message: %s\n",
			base.OptionalNumber(q.Ready), base.OptionalNumber(q.Delayed), base.OptionalNumber(q.Held),
			base.OptionalNumber(q.Consumers), base.AgeText(q.Oldest))
	}
	if len(q.Dropped) > 0 {
		var counts []string
		for _, reason := range slices.Sorted(maps.Keys(q.Dropped)) {
			counts = append(counts, fmt.Sprint(q.Dropped[reason], " ", reason))
		}
		fmt.Fprintf(w, "dropped since the brokers started: %s\n", base.OneLine(strings.Join(counts, ", ")))
	}
	if q.Stalled != "" {
		fmt.Fprintf(w, "dead-lettering or forwarding waits: %s\n", base.OneLine(q.Stalled))
	}
	if len(q.Arguments) > 0 {
		fmt.Fprintf(w, "arguments: %s\n", base.OneLine(argumentsText(q.Arguments)))
	}
	if q.Policy != nil {
		fmt.Fprintf(w, "policy: %s\n", base.OneLine(*q.Policy))
	}
	if q.OperatorPolicy != "" {
		fmt.Fprintf(w, "operator policy: %s\n", base.OneLine(q.OperatorPolicy))
	}
	if len(q.NoEffect) > 0 {
		fmt.Fprintf(w, "no effect: %s\n", base.OneLine(strings.Join(q.NoEffect, ", ")))
	}
	var rows [][]string
	for _, b := range bindings {
		if b.Source != "" { // every queue has a binding to the default exchange
			rows = append(rows, []string{b.Source, b.Key, argumentsText(b.Arguments)})
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		if err := base.PrintTable(w, []string{"BOUND TO", "ROUTING KEY", "ARGUMENTS"}, rows); err != nil {
			return err
		}
	}
	rows = nil
	for _, k := range q.Clients {
		rows = append(rows, []string{k.Tag, k.Channel.Connection, strconv.Itoa(k.Prefetch), strconv.Itoa(k.Held)})
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return base.PrintTable(w, []string{"CONSUMER", "CONNECTION", "PREFETCH", "UNACKNOWLEDGED"}, rows)
}
