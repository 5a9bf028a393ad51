package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func queueDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete queues with their messages", ArgsUsage: "QUEUE...",
		Description: removalHelp + "\n\n" +
			"Examples:\n" +
			"  balsa queue delete orders\n" +
			"  balsa queue delete orders --dry-run\n" +
			"  balsa queue delete orders --if-empty --if-unused --yes",
		Flags: managementFlags(removalFlags(
			&cli.BoolFlag{Name: "if-empty", Usage: "only if it has no messages"},
			&cli.BoolFlag{Name: "if-unused", Usage: "only if it has no consumers"},
			&cli.BoolFlag{Name: "if-exists", Usage: "a queue that is not there is not an error"},
		)...),
		Action: func(c *cli.Context) error {
			query := url.Values{"if-empty": {strconv.FormatBool(c.Bool("if-empty"))}, "if-unused": {strconv.FormatBool(c.Bool("if-unused"))}}
			return removal{
				noun: "queue", done: "deleted",
				inspect: func(name string) (contents, error) { return queueContents(c, name) },
				remove:  func(name string) (contents, error) { return removeMessages(c, name, "", query) },
			}.run(c)
		},
	}
}

func queueContents(c *cli.Context, name string) (contents, error) {
	q, err := readQueue(c, name)
	if err != nil || q.Ready == nil { // a stream has only a total
		return contents{Messages: q.Total}, err
	}
	n := contents{Messages: new(q.waiting() + orZero(q.Held)), Consumers: q.Consumers}
	switch {
	case c.Bool("if-empty") && q.waiting() > 0:
		err = fmt.Errorf("queue %s would not be deleted, because it has %s", name, words.Plural(int(q.waiting()), "message"))
	case c.Bool("if-unused") && orZero(q.Consumers) > 0:
		err = fmt.Errorf("queue %s would not be deleted, because it has %s", name, words.Plural(int(*q.Consumers), "consumer"))
	}
	return n, err
}

func queuePurgeCommand() *cli.Command {
	return &cli.Command{
		Name: "purge", Usage: "remove all messages that no consumer holds", ArgsUsage: "QUEUE...",
		Description: "Ready and delayed messages are removed. Unacknowledged messages stay. " + removalHelp + "\n\n" +
			"Examples:\n" +
			"  balsa queue purge orders\n" +
			"  balsa queue purge '%DLQ%mails' --dry-run",
		Flags: managementFlags(removalFlags()...),
		Action: func(c *cli.Context) error {
			return removal{
				noun: "queue", done: "purged",
				inspect: func(name string) (contents, error) {
					q, err := readQueue(c, name)
					if err != nil {
						return contents{}, err
					}
					if q.Type == "stream" {
						return contents{}, fmt.Errorf("%s is a stream or a topic, which cannot be purged; balsa topic empty deletes its records", name)
					}
					return contents{Messages: new(q.waiting())}, nil
				},
				remove: func(name string) (contents, error) { return removeMessages(c, name, "/contents", url.Values{}) },
			}.run(c)
		},
	}
}

func readQueue(c *cli.Context, name string) (q queueRow, err error) {
	_, err = manage(c, http.MethodGet, operations.APIPath("queues", c.String("vhost"), name), nil, &q)
	return q, replaceNotFound(err, noQueue(c, name))
}

// removeMessages deletes a queue or its contents. The count is missing for a stream, and if the broker has an older version.
func removeMessages(c *cli.Context, name, below string, query url.Values) (n contents, err error) {
	query.Set("count", "true")
	_, err = manage(c, http.MethodDelete, operations.APIPath("queues", c.String("vhost"), name)+below+"?"+query.Encode(), nil, &n)
	if exitCode(err) == exitNotFound {
		err = errorf(exitNotFound, "%s", noQueue(c, name))
	}
	return n, err
}

// waiting counts the messages that no consumer holds.
func (q *queueRow) waiting() int64 { return orZero(q.Ready) + orZero(q.Delayed) }

func orZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
