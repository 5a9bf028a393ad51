package queue

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// searchFlags returns the flags that select messages for queue find and queue trace.
func searchFlags(count int) []cli.Flag {
	return managementFlags(
		messageIDFlag(),
		&cli.StringFlag{Name: "key", Usage: "only messages whose record has this `KEY`"},
		whereFlag(),
		&cli.StringFlag{
			Name:  "since",
			Usage: "only messages at or after this `TIME`: 2h (ago), 2030-01-01T08:00:00Z or a Unix time",
		},
		&cli.StringFlag{Name: "until", Usage: "only messages before this `TIME`"},
		&cli.IntFlag{Name: "partition", Usage: "only in this `PARTITION`", DefaultText: "all"},
		&cli.Int64Flag{Name: "offset", Usage: "only the message at this `OFFSET`", DefaultText: "any"},
		&cli.IntFlag{Name: "count", Aliases: []string{"n"}, Value: count, Usage: "up to `N` messages, at most 10000"},
		base.OutputFlag(),
	)
}

const settledHelp = "Settled messages can be found until retention.ms of the queue's topic removes them."

func queueFindCommand() *cli.Command {
	return &cli.Command{
		Name: "find", Usage: "search for messages by key, message ID, time or condition", ArgsUsage: "QUEUE",
		Description: `QUEUE may also be a stream or a topic. The broker scans the log, which does not affect
consumers. --since shortens the scan. With the topic setting balsa.key.index=true, --key and
--message-id need no scan.

` + settledHelp + `

Examples:
  balsa queue find orders --message-id order-7
  balsa queue find orders --key customer-4711 --since 2h
  balsa queue find orders --since 3h --until 2h --where "amount > 100"
  balsa queue find orders --offset 1234 -o json  # with headers and body`,
		Flags:  searchFlags(100),
		Action: func(c *cli.Context) error { return searchQueue(c, "find", 1000, printFound) },
	}
}

// foundRow is a message as the management API describes it.
type foundRow struct {
	Partition   int32  `json:"partition"`
	Offset      int64  `json:"offset"`
	Time        int64  `json:"time"`
	State       string `json:"state"`
	Key         string `json:"key"`
	KeyEncoding string `json:"key_encoding"`
	Payload     string `json:"payload"`
	Encoding    string `json:"payload_encoding"`
	Size        int    `json:"payload_bytes"`
	Properties  struct {
		MessageID string         `json:"message_id"`
		Headers   map[string]any `json:"headers"`
	} `json:"properties"`
	Events   []api.TraceEvent `json:"events"`
	Complete bool             `json:"complete"`
}

// shownBytes is the length to which tables truncate keys, IDs and bodies.
const shownBytes = 40

// searchQuery builds the query parameters from the flags.
func searchQuery(c *cli.Context) (url.Values, error) {
	if n := c.Int("count"); n < 1 || n > 10_000 {
		return nil, base.Usagef("--count must be a number from 1 to 10000")
	}
	query := url.Values{"message-id": c.StringSlice("message-id")}
	for _, flag := range []string{"key", "where", "partition", "offset"} {
		if c.IsSet(flag) {
			query.Set(flag, fmt.Sprint(c.Value(flag)))
		}
	}
	for _, flag := range []string{"since", "until"} {
		if c.IsSet(flag) {
			at, err := base.ReadTime(c, flag, c.String(flag))
			if err != nil {
				return nil, err
			}
			query.Set(flag, strconv.FormatInt(at.UnixMilli(), 10))
		}
	}
	if !base.JSONOutput(c) {
		query.Set("truncate", strconv.Itoa(shownBytes))
	}
	return query, nil
}

// searchQueue fetches matching messages and prints them. Each request asks for at most atOnce messages. It stops when
// there are no more matches or it has --count messages.
func searchQueue(c *cli.Context, route string, atOnce int, text func(io.Writer, []foundRow) error) error {
	args := c.Args().Slice()
	query, err := searchQuery(c)
	if err != nil {
		return err
	}
	all, read := []json.RawMessage{}, 0
	err = base.WithAPI(c, func(client api.Client) error {
		for {
			var answer struct {
				Messages []json.RawMessage `json:"messages"`
				Read     int               `json:"read"`
				Cursor   string            `json:"cursor"`
			}
			query.Set("count", strconv.Itoa(min(c.Int("count")-len(all), atOnce)))
			path := api.Path("queues", c.String("vhost"), args[0], route) + "?" + query.Encode()
			if err := client.Get(c.Context, path, &answer); err != nil {
				return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
			}
			all, read = append(all, answer.Messages...), read+answer.Read
			if answer.Cursor == "" {
				return nil
			}
			if len(all) >= c.Int("count") {
				fmt.Fprintf(c.App.ErrWriter, "balsa: there may be more than %s; raise --count to see them\n",
					humanize.Plural(len(all), "message"))
				return nil
			}
			query.Set("cursor", answer.Cursor)
		}
	})
	if len(all) == 0 && err == nil {
		err = base.Errorf(base.ExitNotFound, "no such message in %s, among %s. %s", args[0], humanize.Plural(read, "message"), settledHelp)
	}
	if len(all) == 0 {
		return err
	}
	return errors.Join(err, base.ShowText(c, all, func(w io.Writer) error {
		rows := make([]foundRow, len(all))
		for i := range all {
			if err := json.Unmarshal(all[i], &rows[i]); err != nil {
				return err
			}
		}
		return text(w, rows)
	}))
}

func printFound(w io.Writer, found []foundRow) error {
	var rows [][]string
	for _, f := range found {
		body := shortText(f.Payload, f.Encoding)
		if f.Size > shownBytes {
			body += "..."
		}
		rows = append(rows, []string{
			strconv.Itoa(int(f.Partition)), strconv.FormatInt(f.Offset, 10), operations.MillisText(f.Time), shortText(f.State, ""), shortText(f.Key, f.KeyEncoding),
			shortText(f.messageID(), ""), strconv.Itoa(f.Size), body,
		})
	}
	return base.PrintTable(w, []string{"PARTITION", "OFFSET", "TIME", "STATE", "KEY", "MESSAGE ID", "BYTES", "BODY"}, rows)
}

// messageID returns the message-id property. If that is empty, it returns the header message_id, which Kafka clients
// use instead.
func (f *foundRow) messageID() string {
	if id, ok := f.Properties.Headers["message_id"].(string); ok && f.Properties.MessageID == "" {
		return id
	}
	return f.Properties.MessageID
}

// shortText returns the beginning of a client-supplied string, with control characters escaped.
func shortText(s, encoding string) string {
	if b, err := base64.StdEncoding.DecodeString(s); err == nil && encoding == "base64" {
		s = string(b)
	}
	if s == "" {
		return "-"
	}
	more := ""
	if utf8.RuneCountInString(s) > shownBytes {
		s, more = fmt.Sprintf("%.*s", shownBytes, s), "..."
	}
	return operations.Printable(s) + more
}

func queueTraceCommand() *cli.Command {
	return &cli.Command{
		Name: "trace", Usage: "show the delivery history of messages", ArgsUsage: "QUEUE",
		Description: `The flags select messages as in balsa queue find. The page "queue-messages" of the manual lists
the events.

` + settledHelp + `

Examples:
  balsa queue trace orders --message-id order-7
  balsa queue trace orders --offset 1234 -o json
  balsa topic alter orders -c retention.ms=7d  # keep a week of history`,
		Flags:  searchFlags(10),
		Action: func(c *cli.Context) error { return searchQueue(c, "trace", 100, printTraces) },
	}
}

func printTraces(w io.Writer, found []foundRow) error {
	for i, f := range found {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "partition %d, offset %d, message ID %s, key %s: %s\n", f.Partition, f.Offset, shortText(f.messageID(), ""), shortText(f.Key, f.KeyEncoding), f.State)
		var rows [][]string
		for _, e := range f.Events {
			rows = append(rows, []string{operations.MillisText(e.Time), e.What, operations.EventText(&e)})
		}
		if err := base.PrintTable(w, []string{"TIME", "EVENT", "DETAILS"}, rows); err != nil {
			return err
		}
		if !f.Complete {
			fmt.Fprintln(w, "Later events are missing: the trace has reached a limit, or retention has just deleted the message.")
		}
	}
	return nil
}
