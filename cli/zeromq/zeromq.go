// Package zeromq has the command balsa zeromq, which manages the endpoints for ZeroMQ sockets.
package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// Command returns balsa zeromq.
func Command() *cli.Command {
	return &cli.Command{
		Name: "zeromq", Usage: "give queues and streams endpoints for ZeroMQ sockets",
		Subcommands: []*cli.Command{bindCommand(), connectCommand(), statusCommand(), removeCommand(), keyCommand()},
	}
}

func endpointArgument(c *cli.Context) (config.Endpoint, error) {
	e, err := config.ParseEndpoint(c.Args().First())
	if err != nil {
		return e, base.Usagef("%s %q: %v", base.CommandPath(c), c.Args().First(), err)
	}
	return e, nil
}

// statesOf returns the states of one endpoint. Brokers that do not respond cause an error only if none has it.
func statesOf(ctx context.Context, c *cli.Context, adm operations.Client, name string) ([]api.Endpoint, error) {
	all, err := operations.ListEndpoints(ctx, adm)
	all = slices.DeleteFunc(all, func(e api.Endpoint) bool { return e.Endpoint != name })
	if err != nil && len(all) > 0 {
		base.Notef(c, "warning: %v", err)
		return all, nil
	}
	return all, err
}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Aliases: []string{"list", "ls"},
		Usage: "show the endpoints and their problems on each live broker",
		Description: `REFUSED counts connections, and DROPPED counts messages. The last reasons follow the table,
and so do subscribers that lag because they do not read, and senders that a full queue blocks.

Examples:
  balsa zeromq status
  balsa zeromq status -o json`,
		Flags: base.ClientFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				all, err := operations.ListEndpoints(ctx, adm)
				if err != nil && len(all) == 0 {
					return err
				}
				return errors.Join(err, show(c, all))
			})
		},
	}
}

func show(c *cli.Context, all []api.Endpoint) error {
	header := []string{
		"ENDPOINT", "TOPIC", "CONFIRM", "AS", "BROKER", "ADDRESS", "STATE", "PEERS", "REFUSED", "DROPPED",
	}
	var rows [][]string
	var problems strings.Builder
	for _, e := range all {
		rows = append(rows, []string{
			e.Endpoint, e.Topic, strconv.FormatBool(e.Confirm), cmp.Or(e.User, "-"), fmt.Sprint(e.Broker),
			cmp.Or(e.Address, "-"), e.State, fmt.Sprint(e.Peers),
			fmt.Sprint(e.Refused.Count), fmt.Sprint(e.Dropped.Count),
		})
		for _, sentence := range operations.EndpointProblems(&e, time.Now()) {
			fmt.Fprintln(&problems, base.OneLine(sentence))
		}
		if e.Cleartext {
			fmt.Fprintf(&problems, "The ZeroMQ endpoint %s on broker %d allows passwords in clear text.\n",
				e.Endpoint, e.Broker)
		}
		if lag := operations.EndpointLag(&e); lag != "" {
			fmt.Fprintln(&problems, base.OneLine(lag))
		}
		if blocked := operations.EndpointBlocked(&e); blocked != "" {
			fmt.Fprintln(&problems, base.OneLine(blocked))
		}
	}
	if container.Inside() && slices.ContainsFunc(all, cannotBePublished) {
		defer base.Notef(c, "%s", container.ZeroMQAdvice)
	}
	return base.ShowText(c, all, func(w io.Writer) error {
		err := base.PrintTable(w, header, rows)
		if err == nil && problems.Len() > 0 {
			_, err = fmt.Fprint(w, "\n", problems.String())
		}
		return err
	})
}
