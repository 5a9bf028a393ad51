package mirror

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func rescueCommand() *cli.Command {
	return &cli.Command{
		Name: "rescue", Usage: "move the messages that only a former primary has to the new one", ArgsUsage: "MIRROR",
		Description: `After a failover and a reversal, run this command against the former primary. It publishes the
messages that were neither copied nor consumed to the same queues in the source. These queues are then deleted here, and
copied again. The mirror's user needs WRITE on them. After an interruption, run the command again; it may then repeat a
few messages.

Examples:
  balsa mirror rescue primary --dry-run --brokers east-1:9092
  balsa mirror rescue primary --brokers east-1:9092`,
		Flags:  base.APIFlags(topicsFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: rescue,
	}
}

func rescue(c *cli.Context) error {
	return base.WithAPI(c, func(client api.Client) error {
		with := api.MirrorChange{Topics: topicsOf(c), DryRun: c.Bool("dry-run")}
		total, err := change(c, client, api.MirrorRescue, with)
		if err != nil {
			return unfinished(c, err)
		}
		queues := humanize.Plural(len(total.Topics), "queue")
		if len(total.Topics) > 0 {
			queues += " (" + humanize.List(total.Topics, 5) + ")"
		}
		if with.DryRun {
			messages := humanize.Plural(total.Left, "message")
			return showResult(c, total, messages+" of "+queues+" would be moved to the source")
		}

		// Each request works for a few seconds.
		progress := newProgressLine(c)
		for total.Left > 0 {
			progress.show(fmt.Sprintf("%s moved, %d left", humanize.Plural(total.Moved, "message"), total.Left))
			step, err := change(c, client, api.MirrorRescue, with)
			if progress.clear(); err != nil {
				return fmt.Errorf("after moving %s: %w", humanize.Plural(total.Moved, "message"), unfinished(c, err))
			}
			total.Moved, total.Left, total.Mirror = total.Moved+step.Moved, step.Left, step.Mirror
		}
		return showResult(c, total, "moved "+humanize.Plural(total.Moved, "message")+" of "+queues+" to the source",
			"  next: "+suggest(c, "status", "--wait"))
	})
}

// unfinished explains the error of an interrupted rescue.
func unfinished(c *cli.Context, err error) error {
	if c.Context.Err() == nil {
		return err
	}
	return base.Errorf(base.ExitInterrupted, "interrupted; run the command again to move the remaining messages")
}
