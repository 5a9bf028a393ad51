package cli

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func queueCommand() *cli.Command {
	return &cli.Command{
		Name: "queue", Usage: "manage queues: messages that each go to one consumer",
		Subcommands: []*cli.Command{
			queueListCommand(), queueDescribeCommand(), queueDeclareCommand(), queueDeleteCommand(), queuePurgeCommand(), queuePeekCommand(), queueCancelCommand(),
			queueFindCommand(), queueTraceCommand(), queueRedriveCommand(),
			queueCommitCommand(), queueRollbackCommand(),
		},
	}
}

// queueRow is a queue as the management API describes it. Streams have no counts.
type queueRow struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Type       string         `json:"type"`
	Topic      string         `json:"topic"`
	Partitions int            `json:"partitions"`
	State      string         `json:"state"`
	Leader     string         `json:"leader"`
	Members    []string       `json:"members"`
	Online     []string       `json:"online"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Exclusive  bool           `json:"exclusive"`
	Arguments  map[string]any `json:"arguments"`
	Policy     *string        `json:"policy"`
	NoEffect   []string       `json:"no_effect,omitempty"` // arguments and keys of the policy
	Total      *int64         `json:"messages,omitempty"`
	Ready      *int64         `json:"messages_ready,omitempty"`
	Delayed    *int64         `json:"messages_delayed,omitempty"` // not counted as ready
	Held       *int64         `json:"messages_unacknowledged,omitempty"`
	Consumers  *int64         `json:"consumers,omitempty"`
	Oldest     *int64         `json:"head_message_timestamp,omitempty"` // seconds since 1970
	Clients    []consumerRow  `json:"consumer_details,omitempty"`       // of one queue, not in lists
}

// consumerRow is a consumer as the management API describes it.
type consumerRow struct {
	Tag      string `json:"consumer_tag"`
	Prefetch int    `json:"prefetch_count"`
	Held     int    `json:"messages_unacknowledged"`
	Channel  struct {
		Connection string `json:"connection_name"`
	} `json:"channel_details"`
}

// optionalNumber shows a count that may be missing.
func optionalNumber(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

// ageText shows how long ago a time was, in seconds since 1970.
func ageText(seconds *int64) string {
	if seconds == nil {
		return "-"
	}
	return max(time.Since(time.Unix(*seconds, 0)), 0).Truncate(time.Second).String()
}

func queueListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list queues with their messages and consumers",
		Description: "READY messages can be delivered now. DELAYED messages wait for their time, or for an earlier message with the same key. " +
			"HELD messages were delivered and are not acknowledged yet. OLDEST is the age of the oldest\n" +
			"message. Topics are listed with --streams: AMQP clients read them as queues of the type stream.\n\n" +
			"Examples:\n" +
			"  balsa queue list\n" +
			"  balsa queue list --vhost app --streams\n" +
			"  balsa queue list -o json | jq '.[] | select(.messages_ready > 1000) | .name'",
		Flags: managementFlags(&cli.BoolFlag{Name: "streams", Usage: "also streams and topics"}, outputFlag()),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			var all []queueRow
			if _, err := manage(c, http.MethodGet, operations.APIPath("queues", c.String("vhost")), nil, &all); err != nil {
				return replaceNotFound(err, fmt.Sprintf("there is no virtual host %s; balsa vhost list shows those that exist", c.String("vhost")))
			}
			queues, rows := []queueRow{}, [][]string{}
			for _, q := range all {
				if q.Type == "stream" && !c.Bool("streams") {
					continue
				}
				queues = append(queues, q)
				rows = append(rows, []string{q.Name, q.Type, optionalNumber(q.Ready), optionalNumber(q.Delayed), optionalNumber(q.Held), optionalNumber(q.Consumers), ageText(q.Oldest), q.State})
			}
			return show(c, queues, []string{"QUEUE", "TYPE", "READY", "DELAYED", "HELD", "CONSUMERS", "OLDEST", "STATE"}, rows)
		},
	}
}

// bindingRow is a binding as the management API describes it.
type bindingRow struct {
	Source     string         `json:"source"`
	Target     string         `json:"destination"`
	TargetType string         `json:"destination_type"`
	Key        string         `json:"routing_key"`
	Arguments  map[string]any `json:"arguments"`
	Properties string         `json:"properties_key"`
}

func queueDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show a queue with its bindings, arguments, replicas and consumers", ArgsUsage: "QUEUE...",
		Description: "Examples:\n  balsa queue describe orders\n  balsa queue describe orders -o json",
		Flags:       managementFlags(outputFlag()),
		Action: func(c *cli.Context) error {
			names, err := arguments(c, 1, -1, "QUEUE")
			if err != nil {
				return err
			}
			type description struct {
				queueRow
				Bindings []bindingRow `json:"bindings"`
			}
			var all []description
			for _, name := range names {
				d := description{}
				if _, err := manage(c, http.MethodGet, operations.APIPath("queues", c.String("vhost"), name), nil, &d.queueRow); err != nil {
					return replaceNotFound(err, noQueue(c, name))
				}
				if _, err := manage(c, http.MethodGet, operations.APIPath("queues", c.String("vhost"), name, "bindings"), nil, &d.Bindings); err != nil {
					return err
				}
				all = append(all, d)
			}
			return showBlocks(c, all, func(w io.Writer, d description) error { return printQueue(w, &d.queueRow, d.Bindings) })
		},
	}
}

// nodePrefix begins the names that the management API gives to brokers.
const nodePrefix = "balsa@"

func printQueue(w io.Writer, q *queueRow, bindings []bindingRow) error {
	brokers := strings.ReplaceAll(strings.Join(q.Members, ","), nodePrefix, "")
	fmt.Fprintf(w, "%s  type %s, topic %s, %s, leader %s, replicas on %s\n", oneLine(q.Name), q.Type, q.Topic, q.State,
		cmp.Or(strings.TrimPrefix(q.Leader, nodePrefix), "-"), brokers)
	for _, flag := range []struct {
		set  bool
		text string
	}{
		{!q.Durable, "not durable: it goes when its broker restarts"},
		{q.Exclusive, "exclusive: it goes with the connection that declared it"},
		{q.AutoDelete, "auto-delete: it goes with its last consumer"},
	} {
		if flag.set {
			fmt.Fprintln(w, flag.text)
		}
	}
	if q.Ready != nil {
		fmt.Fprintf(w, "messages: %s ready, %s delayed, %s held; consumers: %s; oldest message: %s\n", optionalNumber(q.Ready), optionalNumber(q.Delayed), optionalNumber(q.Held), optionalNumber(q.Consumers), ageText(q.Oldest))
	}
	if len(q.Arguments) > 0 {
		fmt.Fprintf(w, "arguments: %s\n", oneLine(argumentsText(q.Arguments)))
	}
	if q.Policy != nil {
		fmt.Fprintf(w, "policy: %s\n", oneLine(*q.Policy))
	}
	if len(q.NoEffect) > 0 {
		fmt.Fprintf(w, "no effect: %s\n", oneLine(strings.Join(q.NoEffect, ", ")))
	}
	var rows [][]string
	for _, b := range bindings {
		if b.Source != "" { // every queue has a binding to the default exchange
			rows = append(rows, []string{b.Source, b.Key, argumentsText(b.Arguments)})
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		if err := printTable(w, []string{"BOUND TO", "ROUTING KEY", "ARGUMENTS"}, rows); err != nil {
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
	return printTable(w, []string{"CONSUMER", "CONNECTION", "PREFETCH", "HELD"}, rows)
}
