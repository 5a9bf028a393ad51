package mirror

// This file has the commands for a mirror of RabbitMQ, which the API calls a move.

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// sourceVariable can replace --from, which other users of the machine could read with its password.
const sourceVariable = "BALSA_MIRROR_FROM"

// rabbitMQHelp is a paragraph in the help of the commands that name a source.
const rabbitMQHelp = `With --from amqp://USER:PASSWORD@HOST, the source is a RabbitMQ, and the user its administrator.
Its definitions are imported, and the messages of its queues are moved, so they leave the source. The variable
` + sourceVariable + ` can hold that URI instead.`

// moveFlags apply only to RabbitMQ, and kafkaFlags only to other sources.
var (
	moveFlags = func() []cli.Flag {
		return []cli.Flag{
			&cli.StringFlag{
				Name: "management", Usage: "RabbitMQ's management API is at `URL,...`", DefaultText: "port 15672",
			},
			&cli.StringSliceFlag{Name: "queues", Usage: "move only RabbitMQ's queues that match `PATTERN,...`"},
			&cli.StringSliceFlag{Name: "exclude-queues", Usage: "do not move the queues that match `PATTERN,...`"},
		}
	}
	kafkaFlags = []string{
		"topics", "exclude-topics", "groups", "exclude-groups", "user-prefix", "replication-factor", "throttle",
		"config",
		"accept",
	}
)

// bySource returns the action of a command that names a source.
func bySource(ofKafka cli.ActionFunc, ofRabbitMQ func(*cli.Context, api.NewMove) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		from := c.String("from")
		if !c.IsSet("from") {
			from = os.Getenv(sourceVariable)
		}
		if !api.IsMoveSource(from) {
			if strings.Contains(from, "@") { // Other errors would repeat the password.
				return base.Usagef("a source with a login must be a RabbitMQ, in the form amqp://USER:PASSWORD@HOST")
			}
			if i := slices.IndexFunc(moveFlags(), func(f cli.Flag) bool { return c.IsSet(f.Names()[0]) }); i >= 0 {
				return base.Usagef("--%s needs --from amqp://USER:PASSWORD@HOST", moveFlags()[i].Names()[0])
			}
			return ofKafka(c)
		}

		if i := slices.IndexFunc(kafkaFlags, c.IsSet); i >= 0 {
			return base.Usagef("--%s does not apply to RabbitMQ", kafkaFlags[i])
		}
		m := api.NewMove{
			From: from, Management: c.String("management"), FromVHost: c.String("from-vhost"),
			IntoVHost: c.String("into-vhost"), Queues: strings.Join(c.StringSlice("queues"), ","),
			ExcludeQueues: strings.Join(c.StringSlice("exclude-queues"), ","),
		}
		for flag, value := range map[string]string{"queues": m.Queues, "from-vhost": m.FromVHost} {
			if c.IsSet(flag) && strings.Trim(value, ", ") == "" { // An unset shell variable must not select everything.
				return base.Usagef("--%s is empty", flag)
			}
		}
		return ofRabbitMQ(c, m)
	}
}

// byKind returns the action of a command that names an existing mirror. If ofRabbitMQ is nil, it refuses a move.
func byKind(ofKafka cli.ActionFunc, ofRabbitMQ cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		moves, err := base.CallAPI(c, func(client api.Client) ([]api.Move, error) { return movesOf(c, client) })
		switch {
		case err != nil:
			return classify(err)
		case !slices.ContainsFunc(moves, func(m api.Move) bool { return m.Name == c.Args().First() }):
			return ofKafka(c)
		case ofRabbitMQ == nil:
			return base.Usagef("%s is a mirror of RabbitMQ, which has only status, pause, resume, cancel and delete; "+
				"to change it, create it again", c.Args().First())
		}
		return ofRabbitMQ(c)
	}
}

// movesOf lists the moves. A broker that refuses the request has none, or leaves the explanation to the next request.
func movesOf(c *cli.Context, client api.Client) ([]api.Move, error) {
	moves, err := client.Moves(c.Context)
	if _, refused := errors.AsType[*api.Error](err); refused {
		return nil, nil
	}
	return moves, err
}

func checkMove(c *cli.Context, m api.NewMove) error {
	name := c.Args().First()
	if name == "" {
		name = "check"
	}
	report, err := base.CallAPI(c, func(client api.Client) (*api.MoveReport, error) {
		return client.CheckMove(c.Context, name, m)
	})
	if err != nil {
		return classify(err)
	}
	return showReport(c, report, "would move "+operations.MoveContents(report))
}

func createMove(c *cli.Context, m api.NewMove) error {
	if c.Bool("dry-run") {
		return checkMove(c, m)
	}
	name := c.Args().First()
	return base.WithAPI(c, func(client api.Client) error {
		m.Consent = c.Bool("yes")
		report, err := client.CreateMove(c.Context, name, m)
		if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Status == http.StatusConflict {
			reason := strings.TrimPrefix(refusal.Reason, "nothing was changed, because ")
			reason, _, _ = strings.Cut(reason, ". To accept")
			if m.Consent, err = base.RequireConsent(c, reason); !m.Consent {
				return err
			}
			report, err = client.CreateMove(c.Context, name, m)
		}
		if err != nil {
			return classify(err)
		}

		err = showReport(c, report, fmt.Sprintf("%s: moving %s\n  next: %s", name, operations.MoveContents(report),
			suggest(c, "status", "--wait")))
		if err != nil || !c.Bool("wait") {
			return err
		}
		_, err = awaitMove(c, client, hasNoBacklog)
		return err
	})
}

// showReport prints a report below its summary, and fails if a definition cannot be carried over.
func showReport(c *cli.Context, r *api.MoveReport, summary string) error {
	err := base.ShowText(c, r, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, summary)
		for _, part := range []struct {
			title string
			lines []string
		}{{"Not carried over", r.NotTaken}, {"Changes", r.Changes}, {"Notes", r.Notes}} {
			if len(part.lines) > 0 {
				fmt.Fprintf(w, "\n%s:\n", part.title)
			}
			for _, line := range shortened(part.lines) {
				fmt.Fprintln(w, "  "+base.OneLine(line))
			}
		}
		return err
	})
	if err == nil && len(r.NotTaken) > 0 {
		err = base.Errorf(base.ExitUnhealthy, "%s cannot be carried over",
			humanize.Plural(len(r.NotTaken), "definition"))
	}
	return err
}

// controlMove returns the action that pauses or resumes a move.
func controlMove(action, outcome string) cli.ActionFunc {
	return func(c *cli.Context) error {
		return changeMove(c, outcome, func(client api.Client) error {
			return client.ControlMove(c.Context, c.Args().First(), action)
		})
	}
}

// moveBack undoes a move.
func moveBack(c *cli.Context) error {
	if topicsOf(c) != "" {
		return base.Usagef("--topics does not apply to RabbitMQ")
	}
	if c.Bool("dry-run") {
		return showResult(c, &api.MirrorResult{Topics: []string{}}, "would be cancelled", operations.MoveBackEffect)
	}
	if ok, err := base.RequireConsent(c, operations.MoveBackEffect); !ok {
		return err
	}
	return controlMove(api.MoveBackAction, "moving back\n  next: "+suggest(c, "status", "--wait"))(c)
}

func deleteMove(c *cli.Context) error {
	m, err := base.CallAPI(c, func(client api.Client) (*api.Move, error) {
		return client.Move(c.Context, c.Args().First())
	})
	switch {
	case err != nil:
		return classify(err)
	case c.Bool("delete-topics"):
		return base.Usagef("--delete-topics does not apply to RabbitMQ, whose moved messages are only here")
	case c.Bool("dry-run"):
		return showResult(c, &api.MirrorResult{Topics: []string{}}, "the mirror would be deleted", m.Waiting...)
	case m.State != api.MoveComplete:
		if ok, err := base.RequireConsent(c, operations.MoveDeletionEffect); !ok {
			return err
		}
	}
	return changeMove(c, "deleted", func(client api.Client) error { return client.DeleteMove(c.Context, m.Name) })
}

func changeMove(c *cli.Context, outcome string, change func(api.Client) error) error {
	if err := base.WithAPI(c, change); err != nil {
		return classify(err)
	}
	return showResult(c, &api.MirrorResult{Topics: []string{}}, outcome)
}
