package mirror

import (
	"fmt"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

func resetCommand() *cli.Command {
	return &cli.Command{
		Name: "reset", Usage: "delete the copies of topics, and copy them again", ArgsUsage: "MIRROR",
		Description: `Use this command after a partition has stopped, for example because the source lost records that
the mirror had already copied. Those records are then deleted here too. The command asks for confirmation. In a script,
it needs --yes.

Examples:
  balsa mirror reset old --topics orders --dry-run
  balsa mirror reset old --topics orders --yes`,
		Flags: base.APIFlags(base.RemovalFlags(topicsFlag(), &cli.BoolFlag{
			Name: "force", Usage: "also delete local topics that have the name of a topic of the source",
		})...),
		Action: reset,
	}
}

func reset(c *cli.Context) error {
	if topicsOf(c) == "" {
		return base.Usagef("--topics is missing; use --topics '.*' to copy all topics again")
	}
	with := api.MirrorChange{Topics: topicsOf(c), Force: c.Bool("force")}
	return confirmed(c, api.MirrorReset, with, func(r *api.MirrorResult, preview bool) (string, []string) {
		if preview {
			return topicsText(r.Topics) + " would be deleted in this cluster and copied again", destroyed(r)
		}
		next := "  next: " + suggest(c, "status", "--wait")
		return "deleted " + topicsText(r.Topics) + " to copy again", append(destroyed(r), next)
	})
}

func destroyed(r *api.MirrorResult) (lines []string) {
	for _, what := range r.Destroys {
		lines = append(lines, "This deletes "+what+".")
	}
	return shortened(lines)
}

// description returns what an action would do or has done, as the arguments of showResult.
type description func(r *api.MirrorResult, preview bool) (outcome string, lines []string)

// confirmed applies an action that can lose records. Unless --yes is given, it first shows a preview and asks.
func confirmed(c *cli.Context, action api.MirrorAction, with api.MirrorChange, describe description) error {
	return base.WithAPI(c, func(client api.Client) error {
		if c.Bool("dry-run") || !c.Bool("yes") {
			with.DryRun = true
			preview, err := change(c, client, action, with)
			if err != nil {
				return err
			}
			outcome, lines := describe(preview, true)
			if c.Bool("dry-run") {
				return showResult(c, preview, outcome, lines...)
			}
			for _, line := range lines {
				fmt.Fprintln(c.App.ErrWriter, base.OneLine(line))
			}
			if ok, err := base.RequireConsent(c, outcome); !ok {
				return err
			}
			with.DryRun = false
		}
		result, err := change(c, client, action, with)
		if err != nil {
			return err
		}
		outcome, lines := describe(result, false)
		return showResult(c, result, outcome, lines...)
	})
}

func deleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete a mirror", ArgsUsage: "MIRROR",
		Description: `Promoted topics are kept. If the mirror still copies topics, promote them first, or delete them
with --delete-topics, which asks for confirmation or needs --yes. The source is not changed.

Examples:
  balsa mirror delete old
  balsa mirror delete old --delete-topics --yes`,
		Flags: base.APIFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "delete-topics", Usage: "also delete the copies that have not been promoted"},
			&cli.BoolFlag{Name: "if-exists", Usage: "succeed even if the mirror does not exist"},
		)...),
		Action: deleteMirror,
	}
}

func deleteMirror(c *cli.Context) (err error) {
	with := api.MirrorChange{DeleteTopics: c.Bool("delete-topics")}
	if with.DeleteTopics || c.Bool("dry-run") || base.ShouldPrompt(c) {
		err = confirmed(c, api.MirrorDelete, with, func(r *api.MirrorResult, preview bool) (string, []string) {
			outcome := "deleted"
			if preview {
				outcome = "the mirror would be deleted"
			}
			if with.DeleteTopics {
				outcome += " with " + topicsText(r.Topics)
			}
			return outcome, destroyed(r)
		})
	} else {
		err = apply(c, api.MirrorDelete, with, "deleted")
	}
	if c.Bool("if-exists") && api.HasStatus(err, http.StatusNotFound) {
		return showResult(c, &api.MirrorResult{Topics: []string{}}, "not there")
	}
	return err
}
