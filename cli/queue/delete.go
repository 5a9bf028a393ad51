package queue

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func queueDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete queues with their messages", ArgsUsage: "QUEUE...",
		Description: base.RemovalHelp + `

Examples:
  balsa queue delete orders
  balsa queue delete orders --dry-run
  balsa queue delete orders --if-empty --if-unused --yes`,
		Flags: managementFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "if-empty", Usage: "delete only if the queue has no messages"},
			&cli.BoolFlag{Name: "if-unused", Usage: "delete only if the queue has no consumers"},
			&cli.BoolFlag{Name: "if-exists", Usage: "succeed even if a queue does not exist"},
		)...),
		Action: func(c *cli.Context) error {
			only := api.Conditions{IfEmpty: c.Bool("if-empty"), IfUnused: c.Bool("if-unused")}
			return removal{
				noun: "queue", done: "deleted", kind: api.DeletableQueue, order: base.AnyOrder,
				inspect: func(name string) (base.Contents, error) { return queueContents(c, name) },
				remove: func(name string) (base.Contents, error) {
					n, err := base.CallAPI(c, func(client api.Client) (*int64, error) {
						return client.DeleteQueue(c.Context, c.String("vhost"), name, only)
					})
					return base.Contents{Messages: n}, missingQueue(c, name, err)
				},
			}.run(c)
		},
	}
}

func queueContents(c *cli.Context, name string) (base.Contents, error) {
	q, err := readQueue(c, name)
	if err != nil {
		return base.Contents{}, err
	}
	if q.Ready == nil { // a stream reports only its total number of messages
		shares, err := base.CallAPI(c, func(client api.Client) ([]api.Share, error) {
			return operations.SharesOfStream(c.Context, client, q.VHost, q.Name), nil
		})
		return base.Contents{ID: q.TopicID, Messages: q.Total, Shares: shares}, cmp.Or(err, checkStream(c, &q))
	}
	n := base.Contents{ID: q.TopicID, Messages: new(q.Waiting() + base.OrZero(q.Held)), Consumers: q.Consumers}
	switch {
	case c.Bool("if-empty") && q.Waiting() > 0:
		err = fmt.Errorf("queue %s would not be deleted, because it has %s", name, humanize.Plural(int(q.Waiting()), "message"))
	case c.Bool("if-unused") && base.OrZero(q.Consumers) > 0:
		err = fmt.Errorf("queue %s would not be deleted, because it has %s", name, humanize.Plural(int(*q.Consumers), "consumer"))
	}
	return n, err
}

// checkStream predicts why the broker will not delete a stream or topic.
func checkStream(c *cli.Context, q *api.Queue) error {
	switch {
	case q.Declared != nil && !*q.Declared:
		return fmt.Errorf("%s is a Kafka topic, not a declared queue or stream: use `balsa topic delete`", q.Topic)
	case c.Bool("if-unused"):
		return fmt.Errorf("stream %s would not be deleted, because --if-unused cannot be checked for it", q.Name)
	case c.Bool("if-empty") && base.OrZero(q.Total) > 0:
		messages := humanize.Plural(int(*q.Total), "message")
		return fmt.Errorf("stream %s would not be deleted, because it has %s", q.Name, messages)
	}
	return nil
}

func queuePurgeCommand() *cli.Command {
	return &cli.Command{
		Name: "purge", Usage: "remove all ready and delayed messages", ArgsUsage: "QUEUE...",
		Description: `Unacknowledged messages are not removed.

` + base.RemovalHelp + `

Examples:
  balsa queue purge orders
  balsa queue purge '%DLQ%mails' --dry-run`,
		Flags: managementFlags(base.RemovalFlags()...),
		Action: func(c *cli.Context) error {
			return removal{
				noun: "queue", done: "purged", kind: api.DeletableContents, order: base.AnyOrder,
				inspect: func(name string) (base.Contents, error) {
					q, err := readQueue(c, name)
					if err != nil {
						return base.Contents{}, err
					}
					if q.Type == "stream" {
						return base.Contents{}, fmt.Errorf("%s is a stream or a topic, which cannot be purged; balsa topic empty deletes its records", name)
					}
					return base.Contents{ID: q.TopicID, Messages: new(q.Waiting())}, nil
				},
				remove: func(name string) (base.Contents, error) {
					n, err := base.InVHost(c, api.Client.PurgeQueue, name)
					return base.Contents{Messages: n}, missingQueue(c, name, err)
				},
			}.run(c)
		},
	}
}

func readQueue(c *cli.Context, name string) (q api.Queue, err error) {
	q, err = base.InVHost(c, api.Client.Queue, name)
	return q, base.ReplaceNotFound(err, base.NoQueue(c, name))
}

// missingQueue gives every error about a missing queue the same text.
func missingQueue(c *cli.Context, name string, err error) error {
	if base.ExitCode(err) == base.ExitNotFound {
		return base.Errorf(base.ExitNotFound, "%s", base.NoQueue(c, name))
	}
	return err
}

// removal purges or deletes objects of the management API, one for each argument.
type removal struct {
	noun string // such as "queue"
	done string // such as "deleted"
	// kind, if it is set, makes a dry run ask the broker whether it would refuse.
	kind api.Deletable
	// inspect returns what would be removed with an object. It fails if the object does not exist, or if a flag forbids
	// its removal.
	inspect func(name string) (base.Contents, error)
	// effects, if it is set, describes what else the removal of all the objects would delete.
	effects func() base.Preview
	// remove removes the object, and returns what was removed with it.
	remove func(name string) (base.Contents, error)
	// alwaysConfirm makes the command ask for confirmation even if there is no terminal.
	alwaysConfirm bool
	// order is base.AnyOrder if no removal depends on another.
	order base.Order
}

type removed struct {
	Name   string `json:"name"`
	Status string `json:"status"`
	base.Contents
}

func (r removed) line() string { return r.Name + ": " + r.Status + r.Text() }

func (r removal) run(c *cli.Context) error {
	names := c.Args().Slice()
	if base.ShouldPrompt(c) || (r.alwaysConfirm && !c.Bool("yes") && !c.Bool("dry-run")) {
		if ok, err := r.confirm(c, names); !ok {
			return err
		}
	} else if r.effects != nil && base.ReportsEffects(c) {
		base.WarnOfEffects(c, r.effects().Lines)
	}
	do, status := r.remove, r.done
	if c.Bool("dry-run") {
		do = func(name string) (base.Contents, error) { return r.dryRun(c, name) }
		status = "would be " + r.done
	}
	results := []removed{}
	var failures []error
	contents, errs := base.EachName(c, r.order, do)
	for i, name := range names {
		switch err := errs[i]; {
		case err == nil:
			results = append(results, removed{name, status, contents[i]})
		case base.ExitCode(err) == base.ExitNotFound && c.Bool("if-exists"):
			results = append(results, removed{Name: name, Status: "not there"})
		default:
			failures = append(failures, err)
		}
	}
	return errors.Join(append(failures, base.ShowLines(c, results, removed.line))...)
}

// dryRun returns what would be removed with an object, or why its removal would fail.
func (r removal) dryRun(c *cli.Context, name string) (base.Contents, error) {
	n, err := r.inspect(name)
	if err != nil || r.kind == "" {
		return n, err
	}
	return n, base.WithAPI(c, func(client api.Client) error {
		return client.CheckDeletion(c.Context, r.kind, c.String("vhost"), name)
	})
}

func (r removal) confirm(c *cli.Context, names []string) (bool, error) {
	asked := false
	ok, err := base.ConfirmPreview(c, func() (base.Preview, error) {
		p, err := r.preview(names)
		asked = asked || len(p.Lines) > 0
		return p, err
	})

	// A script must pass --yes even if none of the objects exists.
	if ok && !asked && r.alwaysConfirm && !base.IsTerminal(c.App.Reader) {
		return base.ConfirmOn(c, c.App.ErrWriter, "Continue?")
	}
	return ok, err
}

func (r removal) preview(names []string) (p base.Preview, err error) {
	if r.effects != nil {
		p = r.effects()
	}
	var lines []string
	for _, name := range names {
		n, err := r.inspect(name)
		switch base.ExitCode(err) {
		case base.ExitUnreachable, base.ExitInterrupted, base.ExitUsage:
			return p, err
		case base.ExitNotFound:
			continue
		}
		// After any other error the removal may still succeed, so the question names the object too.
		line := fmt.Sprintf("%s %s would be %s%s", r.noun, name, r.done, n.Text())
		if err != nil {
			line += " (this will probably fail: " + base.OneLine(err.Error()) + ")"
		}
		lines = append(lines, line)
		n.AddTo(&p.Scope, name)
	}
	p.Lines = append(lines, p.Lines...)
	return p, nil
}
