package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
)

func clusterNodesCommand() *cli.Command {
	return &cli.Command{
		Name: "nodes", Usage: "list brokers with their address, state and replicas",
		Description: `The list includes brokers that are down, with their downtime if the responding broker knows it.
Sizes are shown only for brokers that are up.

Examples:
  balsa cluster nodes
  balsa cluster nodes --watch
  balsa cluster nodes -o json | jq '.[] | select(.up | not) | .id'`,
		Flags: base.ClientFlags(watchFlag(), base.HTTPFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return showOrWatch(c, func(ctx context.Context) error {
				nodes, err := readNodes(ctx, c)
				if err != nil {
					return err
				}
				return base.ShowText(c, nodes, func(w io.Writer) error { return printNodes(w, nodes, time.Now()) })
			})
		},
	}
}

// readNodes queries the brokers at --brokers. If none accepts Kafka clients, it falls back to a broker's HTTP port.
func readNodes(ctx context.Context, c *cli.Context) (nodes []operations.Node, err error) {
	err = base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
		v, err := operations.ViewCluster(ctx, adm)
		if err == nil {
			nodes = v.Nodes
		}
		return err
	})
	if base.ExitCode(err) != base.ExitUnreachable {
		return nodes, err
	}
	client, ok := base.FallbackAPI(ctx, c)
	if !ok {
		return nil, err
	}
	s, err := client.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range s.Brokers {
		nodes = append(nodes, operations.Node{
			ID: b.ID, Address: operations.KafkaAddress(&b), Rack: b.Rack, Up: b.Alive, Leads: b.Leads, Replicas: b.Replicas,
			Version: b.Version, Drained: b.Drained, Leaving: b.Leaving, Voter: b.Voter,
			DiskFull: b.DiskFull,
		})
	}
	return nodes, nil
}

func printNodes(w io.Writer, nodes []operations.Node, now time.Time) error {
	var rows [][]string
	for _, n := range nodes {
		size := base.OptionalBytes(n.Bytes)
		state := n.State()
		if !n.Down.IsZero() {
			state += ", for " + max(0, now.Sub(n.Down)).Truncate(time.Second).String()
		}
		rows = append(rows, []string{
			strconv.Itoa(int(n.ID)), n.Address, cmp.Or(n.Rack, "-"), cmp.Or(n.Version, "-"), state,
			strconv.Itoa(n.Leads), strconv.Itoa(n.Replicas), size, n.FreeText(),
		})
	}
	return base.PrintTable(w, []string{"BROKER", "ADDRESS", "RACK", "VERSION", "STATE", "LEADS", "REPLICAS", "BYTES", "FREE"}, rows)
}

func watchFlag() cli.Flag {
	return &cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every second until interrupted"}
}

// clearScreen moves the cursor home and clears what is below.
const clearScreen = "\x1b[H\x1b[J"

// showOrWatch runs show once, or with --watch every second until interrupted. On a terminal, each page replaces the
// previous one. If no broker responds, it prints the error and continues.
func showOrWatch(c *cli.Context, show func(ctx context.Context) error) error {
	if c.Bool("watch") && base.JSONOutput(c) {
		return base.Usagef("--watch cannot be combined with -o json")
	}
	once := func() error {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		defer cancel()
		return show(ctx)
	}
	if !c.Bool("watch") {
		return once()
	}
	w := c.App.Writer
	defer func() { c.App.Writer = w }()
	clean := ""
	if base.IsTerminal(w) {
		clean = clearScreen
	}
	for {
		var page bytes.Buffer
		c.App.Writer = &page
		err := once()
		var ke *kerr.Error
		var wrong base.UsageError
		switch {
		case c.Context.Err() != nil:
		case err == nil:
			fmt.Fprintf(base.Unescaped(w), "%s%s\n%s", clean, time.Now().Format(time.DateTime), base.AppendEscaped(nil, page.Bytes()))
		case errors.As(err, &ke) && !ke.Retriable, errors.As(err, &wrong):
			return err
		default:
			fmt.Fprintf(w, "%s  no answer: %v\n", time.Now().Format(time.DateTime), err)
		}
		if retry.Sleep(c.Context, watchInterval) != nil {
			return context.Cause(c.Context)
		}
	}
}
