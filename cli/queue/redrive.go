package queue

import (
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func queueRedriveCommand() *cli.Command {
	return &cli.Command{
		Name: "redrive", Usage: "move dead-lettered messages back to their original queues", ArgsUsage: "QUEUE",
		Description: `QUEUE is the dead-letter queue. Each message moves only to the queue from which it was last
dead-lettered, and its failure count is reset. It is removed from QUEUE once that queue has confirmed it. Messages that
are not selected keep their position. Messages that are dead-lettered again are not moved a second time.

Examples:
  balsa queue redrive failed
  balsa queue redrive failed --dry-run
  balsa queue redrive failed --count 10
  balsa queue redrive failed --message-id order-7 --message-id order-9
  balsa queue redrive failed --where "region = 'eu'" --to jobs-eu`,
		Flags: managementFlags(
			&cli.Int64Flag{
				Name: "count", Aliases: []string{"n"}, Usage: "move at most `N` messages, oldest first",
				DefaultText: "all",
			},
			messageIDFlag(), whereFlag(),
			&cli.StringFlag{Name: "to", Usage: "move the messages to this `QUEUE` instead"},
			&cli.BoolFlag{Name: "dry-run", Usage: "count the messages without moving them"},
			base.OutputFlag(),
		),
		Action: redrive,
	}
}

func messageIDFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "message-id", KeepSpace: true, Usage: "only messages with this `ID`"}
}

func whereFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "where", Usage: "only messages whose headers and properties match this SQL `CONDITION`",
	}
}

func redrive(c *cli.Context) error {
	args := c.Args().Slice()
	if c.IsSet("count") && c.Int64("count") < 1 {
		return base.Usagef("--count must be at least 1")
	}
	for _, flag := range []string{"where", "to"} { // An unset shell variable must not select every message.
		if c.IsSet(flag) && c.String(flag) == "" {
			return base.Usagef("--%s is empty", flag)
		}
	}
	request := api.RedriveRequest{Where: c.String("where"), To: c.String("to"), DryRun: c.Bool("dry-run")}
	if c.IsSet("message-id") {
		request.MessageIDs = c.StringSlice("message-id")
	}
	progress := func(moved int64) { fmt.Fprintf(c.App.ErrWriter, "%s so far\n", humanize.Plural(int(moved), "message")) }
	all, err := base.CallAPI(c, func(client api.Client) (api.RedriveResult, error) {
		return operations.Redrive(c.Context, client, c.String("vhost"), args[0], c.Int64("count"), request, progress)
	})
	err = base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
	if err != nil && all.Moved == 0 {
		return err
	}
	shown := base.ShowText(c, all, func(w io.Writer) error {
		printRedriven(w, &all, c.Bool("dry-run"))
		return nil
	})
	if err == nil && len(all.Left) > 0 {
		err = fmt.Errorf("some of the selected messages remain in %s", args[0])
	}
	if err == nil && all.Moved == 0 && c.IsSet("message-id") {
		err = base.Errorf(base.ExitNotFound, "no such message waits in %s", args[0])
	}
	return errors.Join(err, shown)
}

func printRedriven(w io.Writer, r *api.RedriveResult, dry bool) {
	moved := "moved"
	if dry {
		moved = "would be moved"
	}
	for _, target := range base.SortedKeys(r.Targets) {
		fmt.Fprintf(w, "%s %s to %s\n", humanize.Plural(int(r.Targets[target]), "message"), moved, base.OneLine(target))
	}
	if r.Moved == 0 {
		fmt.Fprintf(w, "no message %s\n", moved)
	}
	for _, l := range r.Left {
		target := ""
		if l.Target != "" {
			target = " to " + l.Target
		}
		fmt.Fprintf(w, "%s not moved%s: %s\n", humanize.Plural(int(l.Count), "message"), base.OneLine(target), operations.LeftReason(l))
	}
	if r.Doubled > 0 {
		fmt.Fprintf(w, "%s may also have been delivered to a consumer of the dead-letter queue\n",
			humanize.Plural(int(r.Doubled), "moved message"))
	}
}
