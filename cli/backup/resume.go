package backup

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/words"
)

// namesShown limits the topics that a line of the command resume names.
const namesShown = 10

func resumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "let retention, TTLs and forwarding apply again after a restore",
		Description: `A restore puts its topics and queues on hold, so that nothing expires before clients can read it.
This command ends the hold. Records that are too old are then deleted or dead-lettered, and auto-delete queues without
a consumer are deleted.

Without --topic or --queue, it resumes everything except the queues that were restored alone. Such a queue must be
named, because it may send messages to other queues that these have already received.

Examples:
   balsa backup resume --dry-run
   balsa backup resume
   balsa backup resume --queue mails --vhost shop`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "topic", Usage: "resume only the topic with this `NAME`"},
			&cli.StringFlag{Name: "queue", Usage: "resume only the queue with this `NAME`"},
			&cli.StringFlag{Name: "vhost", Usage: "`VHOST` of the queue; the default is /"},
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
			base.OneLine(words.List(result.Skipped, namesShown)))
	}
	request.DryRun, result.DryRun = selected.DryRun, selected.DryRun
	if len(result.Topics) == 0 {
		return showLine(c, result, "nothing to resume")
	}
	names := words.List(result.Topics, namesShown)
	if ok, err := base.ConfirmEffects(c, "this deletes or dead-letters what has expired in "+names); !ok {
		return err
	}
	if request.DryRun {
		return showLine(c, result, "would resume %s; nothing was changed", names)
	}
	if result, err = base.CallAPI(c, send); err != nil {
		return err
	}
	return showLine(c, result, "resumed %s", words.List(result.Topics, namesShown))
}
