package queue

import (
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

func queuePauseCommand() *cli.Command {
	return &cli.Command{
		Name: "pause", Usage: "deliver no messages until the queue is resumed", ArgsUsage: "QUEUE...",
		Description: `Consumers stay connected, and can acknowledge the messages that they have. The queue still accepts
messages. Its TTL and length limit still apply.

Examples:
  balsa queue pause orders
  balsa queue pause orders invoices --vhost shop`,
		Flags:  managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return pauseQueues(c, true, "paused") },
	}
}

func queueResumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "deliver the messages of a paused queue again", ArgsUsage: "QUEUE...",
		Description: `Examples:
  balsa queue resume orders
  balsa queue resume orders invoices --vhost shop`,
		Flags:  managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return pauseQueues(c, false, "resumed") },
	}
}

// pauseQueues pauses or resumes the queues in the arguments. The failure of one does not stop the others.
func pauseQueues(c *cli.Context, paused bool, status string) error {
	type result struct {
		Name   string `json:"name"`
		Status string `json:"status"`
	}
	_, errs := base.EachName(c, base.AnyOrder, func(name string) (struct{}, error) {
		return struct{}{}, missingQueue(c, name, base.WithAPI(c, func(client api.Client) error {
			return client.PauseQueue(c.Context, c.String("vhost"), name, paused)
		}))
	})

	done := []result{}
	for i, name := range c.Args().Slice() {
		if errs[i] == nil {
			done = append(done, result{name, status})
		}
	}
	line := func(r result) string { return r.Name + ": " + r.Status }
	return errors.Join(append(errs, base.ShowLines(c, done, line))...)
}
