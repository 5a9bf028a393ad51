package queue

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

func queueRewindCommand() *cli.Command {
	return &cli.Command{
		Name: "rewind", Usage: "deliver the messages since a time again", ArgsUsage: "QUEUE",
		Description: `The queue must retain its acknowledged messages, which the setting retention.ms of its topic does.
All messages since the time become ready in their original order, and are marked as redelivered. That includes those
that consumers hold or have rejected. At a terminal, the command shows their number and asks first.

Examples:
  balsa queue rewind orders --since 2h --dry-run
  balsa queue rewind orders --since 2030-01-01T08:00:00Z`,
		Flags: managementFlags(
			&cli.StringFlag{Name: "since", Usage: "from this `TIME` on: 2h (ago), 2030-01-01T08:00:00Z or a Unix time"},
			&cli.BoolFlag{Name: "dry-run", Usage: "count the messages without delivering them"},
			base.YesFlag(), base.OutputFlag(),
		),
		Action: rewindQueue,
	}
}

func rewindQueue(c *cli.Context) error {
	name := c.Args().First()
	if c.String("since") == "" {
		return base.Usagef("--since is missing")
	}
	since, err := base.ReadTime(c, "since", c.String("since"))
	if err != nil {
		return err
	}
	rewind := func(dryRun bool) (*api.RewindResult, error) {
		done, err := base.CallAPI(c, func(client api.Client) (*api.RewindResult, error) {
			request := api.RewindRequest{Since: since, DryRun: dryRun}
			return client.RewindQueue(c.Context, c.String("vhost"), name, request)
		})
		return done, missingQueue(c, name, err)
	}

	// Show the effect first.
	done, err := rewind(true)
	if err != nil {
		return err
	}
	if done.Truncated {
		fmt.Fprintln(c.App.ErrWriter, "Warning: "+operations.RewindTruncated)
	}
	if base.ShouldPrompt(c) && done.Messages > 0 {
		question := fmt.Sprintf("Deliver again from %s: %s?", name, operations.RewoundMessages(done))
		if yes, err := base.ConfirmOn(c, c.App.ErrWriter, question); !yes {
			return err
		}
	}

	verb := "would deliver"
	if !c.Bool("dry-run") {
		verb = "delivers"
		if done, err = rewind(false); err != nil {
			return err
		}
	}
	return base.ShowText(c, done, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s %s again: %s\n", name, verb, operations.RewoundMessages(done))
		return err
	})
}
