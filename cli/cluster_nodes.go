package cli

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/operations"
)

func clusterNodesCommand() *cli.Command {
	return &cli.Command{
		Name: "nodes", Usage: "list the brokers: where they are, how they are, what they hold", ArgsUsage: "",
		Description: "Also those that are down, and since when, if the broker that answers has seen it. Sizes are those of the brokers that are up.\n\n" +
			"Examples:\n" +
			"  balsa cluster nodes\n" +
			"  balsa cluster nodes --watch\n" +
			"  balsa cluster nodes -o json | jq '.[] | select(.up | not) | .id'",
		Flags: clientFlags(watchFlag(), httpFlag(), outputFlag()),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			return showOrWatch(c, func(ctx context.Context) error {
				nodes, err := readNodes(ctx, c)
				if err != nil {
					return err
				}
				return showText(c, nodes, func(w io.Writer) error { return printNodes(w, nodes, time.Now()) })
			})
		},
	}
}

// readNodes asks the brokers at --brokers. If none takes Kafka clients, a broker's HTTP server tells what it knows.
func readNodes(ctx context.Context, c *cli.Context) (nodes []operations.Node, err error) {
	err = withAdmin(c, func(_ context.Context, adm operations.Client) error {
		v, err := operations.ViewCluster(ctx, adm)
		if err == nil {
			nodes = v.Nodes
		}
		return err
	})
	if exitCode(err) != exitUnreachable {
		return nodes, err
	}
	o, ok := fallbackOperator(ctx, c)
	if !ok {
		return nil, err
	}
	var s admin.ClusterStatus
	if err := o.call(ctx, http.MethodGet, "/v1/cluster?local=false", "", &s); err != nil {
		return nil, err
	}
	for _, b := range s.Brokers {
		nodes = append(nodes, operations.Node{
			ID: b.ID, Address: operations.KafkaAddress(&b), Rack: b.Rack, Up: b.Alive, Leads: b.Leads, Replicas: b.Replicas,
			NodeInfo: kafka.NodeInfo{Version: b.Version, Drained: b.Drained, Leaving: b.Leaving, Voter: b.Voter, DiskFull: b.DiskFull},
		})
	}
	return nodes, nil
}

func printNodes(w io.Writer, nodes []operations.Node, now time.Time) error {
	var rows [][]string
	for _, n := range nodes {
		dash := func(s string) string {
			if s == "" {
				return "-"
			}
			return s
		}
		size := "-"
		if n.Bytes != nil {
			size = words.Bytes(*n.Bytes)
		}
		state := n.State()
		if !n.Down.IsZero() {
			state += ", for " + max(0, now.Sub(n.Down)).Truncate(time.Second).String()
		}
		rows = append(rows, []string{
			strconv.Itoa(int(n.ID)), n.Address, dash(n.Rack), dash(n.Version), state, strconv.Itoa(n.Leads), strconv.Itoa(n.Replicas), size, n.FreeText(),
		})
	}
	return printTable(w, []string{"BROKER", "ADDRESS", "RACK", "VERSION", "STATE", "LEADS", "REPLICAS", "BYTES", "FREE"}, rows)
}
