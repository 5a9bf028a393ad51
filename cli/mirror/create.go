package mirror

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

func createCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "start to copy another cluster", ArgsUsage: "MIRROR",
		Description: `The brokers copy the source's records at their original offsets, with topic settings, group
offsets and ACLs. They also copy topics that appear later. Nothing is written to the source. The queues of a
Balsa source are copied with their messages. If that is not possible, the command asks for confirmation.

If this cluster requires no login or enforces less than the source, the mirror needs --accept security. ACLs that
apply to more than the mirror's topics are copied only if mirror.acl.include is set. --dry-run runs balsa mirror check.

With --into-vhost, the copies belong to that virtual host, whose clients see the source's names. The mirror creates
nothing outside it, so several clusters with the same names can be merged.

` + sourceHelp + `

` + rabbitMQHelp + `

Examples:
  balsa mirror create old --from old-1:9092 --wait
  balsa mirror create old --from old-1:9092 --topics 'orders.*' --throttle 50MB
  balsa mirror create a --from old-1:9092 --into-vhost team-a
  balsa mirror create old  # with old.properties on the brokers
  balsa mirror create old --from amqp://admin:secret@rabbit-1`,
		Flags: creationFlags(append(waitFlags("the first copy is complete"),
			acceptFlag(), base.YesFlag(), base.DryRunFlag(),
		)...),
		Action: bySource(create, createMove),
	}
}

func create(c *cli.Context) error {
	if c.Bool("dry-run") {
		return check(c)
	}
	settings, err := settingsOf(c)
	if err != nil {
		return err
	}
	return base.WithAPI(c, func(client api.Client) error {
		request := api.NewMirror{Name: c.Args().First(), Settings: settings}
		m, err := client.CreateMirror(c.Context, request)
		if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Status == http.StatusPreconditionFailed {
			if request.WithoutMessages, err = base.RequireConsent(c, refusal.Error()); !request.WithoutMessages {
				return err
			}
			m, err = client.CreateMirror(c.Context, request)
		}
		if api.HasStatus(err, http.StatusConflict) {
			if _, lookup := client.Mirror(c.Context, c.Args().First(), false); lookup == nil {
				return base.WithCode(base.ExitExists, err)
			}
		}
		if err != nil {
			return classify(err)
		}
		if !c.Bool("wait") {
			return base.ShowText(c, m, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s: created, copying from %s\n  next: %s\n",
					m.Name, m.Source, suggest(c, "status", "--wait"))
				return err
			})
		}
		last, err := await(c, client, firstCopyDone(c))
		return errors.Join(err, showStatus(c, last))
	})
}

func alterCommand() *cli.Command {
	return &cli.Command{
		Name: "alter", Usage: "change the settings of a mirror", ArgsUsage: "MIRROR",
		Description: `Changed patterns select new topics and groups. Topics that the mirror already copies stay in it.

--accept selects entries that the status lists as not copied. For an entry with the name *, give only its kind.
It replaces the entries that were accepted before.

Examples:
  balsa mirror alter old --throttle 100MB
  balsa mirror alter old --topics 'orders.*,payments'
  balsa mirror alter old --accept 'group:test-.*,acl'
  balsa mirror alter old --unset mirror.replication.throttled.rate`,
		Flags: settingFlags(acceptFlag(), &cli.StringSliceFlag{Name: "unset", Usage: "restore the default of `KEY`"}),
		Action: func(c *cli.Context) error {
			settings, err := settingsOf(c)
			if err != nil {
				return err
			}
			with := api.MirrorChange{Settings: meta.AsChanges(settings)}
			for _, name := range c.StringSlice("unset") {
				if with.Settings[name] != nil {
					return base.Usagef("%s cannot be both set and unset", name)
				}
				with.Settings[name] = nil
			}
			if len(with.Settings) == 0 {
				return base.Usagef("there is nothing to change; see balsa mirror alter --help")
			}
			return apply(c, api.MirrorAlter, with, "changed")
		},
	}
}

// apply applies an action that needs neither a confirmation nor a wait, and prints the outcome.
func apply(c *cli.Context, action api.MirrorAction, with api.MirrorChange, outcome string) error {
	return base.WithAPI(c, func(client api.Client) error {
		result, err := change(c, client, action, with)
		if err != nil {
			return err
		}
		return showResult(c, result, outcome)
	})
}

// showResult prints the result as JSON, or else the outcome after the mirror's name, followed by further lines.
func showResult(c *cli.Context, result *api.MirrorResult, outcome string, lines ...string) error {
	return base.ShowText(c, result, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s: %s\n", c.Args().First(), outcome)
		for _, line := range lines {
			fmt.Fprintln(w, base.OneLine(line))
		}
		return err
	})
}

func pauseCommand() *cli.Command {
	return &cli.Command{
		Name: "pause", Usage: "stop copying until the mirror is resumed", ArgsUsage: "MIRROR",
		Description: `The topics stay readable, and read-only. Resume the mirror before the source's retention deletes
records that have not been copied.

Examples:
  balsa mirror pause old`,
		Flags:  base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return apply(c, api.MirrorPause, api.MirrorChange{}, "paused") },
	}
}

func resumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "continue a paused mirror", ArgsUsage: "MIRROR",
		Description: `Examples:
  balsa mirror resume old`,
		Flags:  base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return apply(c, api.MirrorResume, api.MirrorChange{}, "resumed") },
	}
}
