package cli

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/amqp/client"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

func queueCommitCommand() *cli.Command {
	return decisionCommand(message.Commit, "let the half messages of transactions go on to their target")
}

func queueRollbackCommand() *cli.Command {
	return decisionCommand(message.Rollback, "drop the half messages of transactions")
}

// decisionCommand makes a command that publishes decisions to a half queue.
func decisionCommand(decision, usage string) *cli.Command {
	return &cli.Command{
		Name: decision, Usage: usage, ArgsUsage: "QUEUE ID...",
		Description: "ID is the header balsa-half-id of the messages. The first decision about a transaction counts, and one without messages does " +
			"nothing. balsa queue peek shows the half messages that wait.\n\n" +
			"Examples:\n" +
			"  balsa queue " + decision + " checkout order-7",
		Flags: clientFlags(vhostFlag(), outputFlag()),
		Action: func(c *cli.Context) error {
			args, err := arguments(c, 2, -1, "QUEUE and ID")
			if err != nil {
				return err
			}
			if err := publishDecisions(c, args[0], args[1:], decision); err != nil {
				return amqpError(err)
			}
			if jsonOutput(c) {
				return printJSON(c.App.Writer, map[string]any{"queue": args[0], "decision": decision, "ids": args[1:]})
			}
			for _, id := range args[1:] {
				fmt.Fprintf(c.App.Writer, "%s: %s is stored\n", id, decision)
			}
			return nil
		},
	}
}

func publishDecisions(c *cli.Context, queue string, ids []string, decision string) error {
	p := newPublisher(c.Duration("timeout"))
	cl, err := connectAMQP(c, client.Options{Confirmed: p.confirmed, Returned: p.returned, Blocked: p.setBlocked})
	if err != nil {
		return err
	}
	err = cl.Confirm(c.Context)
	for _, id := range ids {
		if err != nil {
			break
		}
		properties := wire.Properties{Headers: wire.Table{message.HeaderHalfID: id, message.HeaderHalfDecision: decision}}
		p.change(func() { p.sent++ })
		_, err = cl.Publish("", queue, true, properties.Append(nil), nil)
	}
	if err == nil {
		err = p.wait(c.Context, cl, 0)
	}
	return errors.Join(err, closeAfter(cl, err))
}
