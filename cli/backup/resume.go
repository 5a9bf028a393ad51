package backup

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// namesShown limits the topics that a line of the command resume names.
const namesShown = 10

func resumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "let retention, TTLs and forwarding apply again after a restore",
		Description: `A restore puts its topics and queues on hold, so that nothing expires before clients can read it.
This command ends the hold. Records that are too old are then deleted or dead-lettered, and auto-delete queues without
a consumer are deleted. --dry-run shows what each topic and queue would lose.

Without --topic or --queue, it resumes everything except copies of queues, forwarding queues that were restored alone,
and queues under a lower length limit. These must be named, because they may send messages again or drop them.

Examples:
   balsa backup resume --dry-run
   balsa backup resume
   balsa backup resume --queue mails --vhost shop`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "topic", Usage: "resume only the topic with this `NAME`"},
			&cli.StringFlag{Name: "queue", Usage: "resume only the queue with this `NAME`"},
			&cli.StringFlag{Name: "vhost", Usage: "resume only `VHOST`, or the topic or queue in it"},
			base.YesFlag(), base.DryRunFlag(), base.OutputFlag(),
		),
		Action: resume,
	}
}

func resume(c *cli.Context) error {
	selected, err := restoreRequest(c)
	if err != nil {
		return err
	}
	request := api.ResumeRequest{Topic: selected.Topic, Queue: selected.Queue, VHost: selected.VHost, DryRun: true}
	send := func(client api.Client) (*api.Resumed, error) { return client.ResumeRestored(c.Context, request) }
	result, err := base.CallAPI(c, send)
	if err != nil {
		return err
	}
	if len(result.Skipped) > 0 {
		fmt.Fprintln(c.App.ErrWriter, "balsa: warning: these queues stay on hold until --queue or --topic names them: "+
			base.OneLine(humanize.List(result.Skipped, namesShown)))
	}
	request.DryRun, result.DryRun = selected.DryRun, selected.DryRun
	if len(result.Topics) == 0 {
		return base.ShowLine(c, result, "nothing to resume")
	}
	names := humanize.List(result.Topics, namesShown)
	if ok, err := base.ConfirmEffects(c, resumeEffects(result)...); !ok {
		return err
	}
	if request.DryRun {
		return base.ShowLine(c, result, "would resume %s; nothing was changed", names)
	}
	if result, err = base.CallAPI(c, send); err != nil {
		return err
	}
	return base.ShowLine(c, result, "resumed %s", humanize.List(result.Topics, namesShown))
}

// resumeEffects describes the result of a dry run.
func resumeEffects(r *api.Resumed) []string {
	lines := []string{"this lets records and the offsets of idle groups expire in " + humanize.List(r.Topics, namesShown)}
	for _, e := range r.Effects[:min(len(r.Effects), namesShown)] {
		lines = append(lines, e.Topic+": "+e.Effect)
	}
	if more := len(r.Effects) - namesShown; more > 0 {
		lines = append(lines, fmt.Sprintf("%d more can lose records; --dry-run -o json lists them", more))
	}
	return lines
}
