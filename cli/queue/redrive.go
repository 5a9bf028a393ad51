package queue

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func queueRedriveCommand() *cli.Command {
	return &cli.Command{
		Name: "redrive", Usage: "move dead letters back to the queues in which they died", ArgsUsage: "QUEUE",
		Description: "QUEUE has the dead letters. Each goes only to the queue in which it died last, and begins there without failures. It leaves QUEUE when " +
			"that queue has confirmed it. Letters that are not chosen keep their place. Letters that die again are not moved again.\n\n" +
			"Examples:\n" +
			"  balsa queue redrive failed\n" +
			"  balsa queue redrive failed --dry-run          what would go where\n" +
			"  balsa queue redrive failed --count 10\n" +
			"  balsa queue redrive failed --message-id order-7 --message-id order-9\n" +
			"  balsa queue redrive failed --where \"region = 'eu'\" --to jobs-eu",
		Flags: managementFlags(
			&cli.Int64Flag{Name: "count", Aliases: []string{"n"}, Usage: "at most `N` letters, the oldest first", DefaultText: "all"},
			messageIDFlag(), whereFlag(),
			&cli.StringFlag{Name: "to", Usage: "move them to this `QUEUE`, wherever they died"},
			&cli.BoolFlag{Name: "dry-run", Usage: "count the letters, and move none"},
			base.OutputFlag(),
		),
		Action: redrive,
	}
}

func messageIDFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "message-id", KeepSpace: true, Usage: "only messages with this `ID`; may be given several times"}
}

func whereFlag() cli.Flag {
	return &cli.StringFlag{Name: "where", Usage: "only messages whose headers and properties fulfil this `CONDITION` of SQL"}
}

func redrive(c *cli.Context) error {
	args := c.Args().Slice()
	if c.IsSet("count") && c.Int64("count") < 1 {
		return base.Usagef("--count must be at least 1")
	}
	for _, flag := range []string{"where", "to"} { // a variable of a script that is not set must not move everything
		if c.IsSet(flag) && c.String(flag) == "" {
			return base.Usagef("--%s is empty", flag)
		}
	}
	request := map[string]any{"where": c.String("where"), "to": c.String("to"), "dry_run": c.Bool("dry-run")}
	if c.IsSet("message-id") {
		request["message_ids"] = c.StringSlice("message-id")
	}
	all := api.RedriveResult{}
	err := base.WithAPI(c, func(client api.Client) (err error) {
		all, err = operations.Redrive(c.Int64("count"), request, func(moved int64, answer *api.RedriveResult) error {
			if request["cursor"] != nil {
				fmt.Fprintf(c.App.ErrWriter, "%s so far\n", words.Plural(int(moved), "message"))
			}
			_, err := client.Do(c.Context, http.MethodPost, api.Path("queues", c.String("vhost"), args[0], "redrive"), request, answer)
			return base.ReplaceNotFound(err, base.NoQueue(c, args[0]))
		})
		return err
	})
	if err != nil && all.Moved == 0 {
		return err
	}
	shown := base.ShowText(c, all, func(w io.Writer) error {
		printRedriven(w, &all, c.Bool("dry-run"))
		return nil
	})
	if err == nil && len(all.Left) > 0 {
		err = fmt.Errorf("some of the chosen messages stay in %s", args[0])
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
		fmt.Fprintf(w, "%s %s to %s\n", words.Plural(int(r.Targets[target]), "message"), moved, base.OneLine(target))
	}
	if r.Moved == 0 {
		fmt.Fprintf(w, "no message %s\n", moved)
	}
	for _, l := range r.Left {
		target := ""
		if l.Target != "" {
			target = " to " + l.Target
		}
		fmt.Fprintf(w, "%s not moved%s: %s\n", words.Plural(int(l.Count), "message"), base.OneLine(target), operations.LeftBecause(l))
	}
	if r.Doubled > 0 {
		fmt.Fprintf(w, "%s may also have gone to a consumer of the dead letters\n", words.Plural(int(r.Doubled), "moved message"))
	}
}
