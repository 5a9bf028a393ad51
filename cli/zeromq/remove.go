package zeromq

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func removeCommand() *cli.Command {
	return &cli.Command{
		Name: "remove", Aliases: []string{"delete", "unbind", "disconnect"}, ArgsUsage: "ENDPOINT",
		Usage: "close a port, or stop connecting to a peer",
		Description: `The queue or stream and its messages remain.

Examples:
  balsa zeromq remove 5557
  balsa zeromq remove tcp://sensor:5556`,
		Flags:  base.ClientFlags(base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: remove,
	}
}

func remove(c *cli.Context) error {
	e, err := endpointArgument(c)
	if err != nil {
		return err
	}
	topics, peers := map[string]bool{}, 0
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		states, err := statesOf(ctx, c, adm, e.Name())
		for _, state := range states {
			topics[state.Topic] = true
			peers += state.Peers
		}
		return err
	})
	if len(topics) == 0 {
		return cmp.Or(err, operations.Missing("there is no endpoint %s; balsa zeromq status lists them", e.Name()))
	}
	effect := fmt.Sprintf("this closes the endpoint %s, which has %s", e.Name(), humanize.Plural(peers, "peer"))
	if ok, err := base.PreviewOrConfirm(c, effect); !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		for topic := range topics {
			if err := operations.SetEndpoint(ctx, adm, topic, e.Name(), ""); err != nil {
				return err
			}
		}
		_, _ = operations.ListEndpoints(ctx, adm) // A broker closes the port before it responds.
		return base.ShowText(c, map[string]string{"endpoint": e.Name(), "status": "removed"}, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s: removed\n", e.Name())
			return err
		})
	})
}
