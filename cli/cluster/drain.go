package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// brokerFlags returns the flags of drain and decommission.
func brokerFlags(more ...cli.Flag) []cli.Flag {
	return base.APIFlags(append([]cli.Flag{
		&cli.BoolFlag{Name: "wait", Usage: "wait for completion and show progress"},
		&cli.DurationFlag{
			Name:  "timeout",
			Usage: "with --wait: stop waiting after this time, while the operation continues; 0 waits forever",
		},
		base.OutputFlag(),
	}, more...)...)
}

func clusterDrainCommand() *cli.Command {
	return &cli.Command{
		Name: "drain", Usage: "move leadership off a broker before maintenance", ArgsUsage: "BROKER",
		Description: `Transfers the leadership of each of the broker's partitions to another in-sync replica, and
does so again if the broker later becomes a leader. It keeps a partition that no other broker can lead. A drained
broker gets new replicas or a vote in the controller quorum only if there are too few other brokers.

The broker keeps its replicas, its client connections and their temporary queues; --wait reports how many connections
remain. It stays drained, even across restarts, until you run balsa cluster undrain.

Examples:
  balsa cluster drain 3 --wait  # until it leads nothing and can stop
  balsa cluster drain 3 --brokers broker-1:9092`,
		Flags:  brokerFlags(),
		Action: func(c *cli.Context) error { return brokerAction(c, api.Drain) },
	}
}

func clusterUndrainCommand() *cli.Command {
	return &cli.Command{
		Name: "undrain", Usage: "let a drained broker lead partitions again", ArgsUsage: "BROKER",
		Description: `As soon as the broker is in sync, it leads the partitions for which it is the preferred leader
again.

Examples:
  balsa cluster undrain 3`,
		Flags:  base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return brokerAction(c, api.Undrain) },
	}
}

// brokerArguments returns the distinct brokers that the arguments name, each alone or in a list such as 4,5.
func brokerArguments(c *cli.Context) (brokers []int32, err error) {
	for word := range strings.SplitSeq(strings.Join(c.Args().Slice(), ","), ",") {
		id, err := parseBroker(word)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(brokers, id) {
			brokers = append(brokers, id)
		}
	}
	return brokers, nil
}

func parseBroker(word string) (int32, error) {
	id, err := strconv.ParseInt(word, 10, 32)
	if err != nil || id < 0 {
		return 0, base.Usagef("%q is not a broker ID", word)
	}
	return int32(id), nil
}

// brokerAction applies an action, such as a drain, to the broker that the command line names. With --wait, it returns
// when the action is complete.
func brokerAction(c *cli.Context, action api.BrokerAction) error {
	node, err := parseBroker(c.Args().First())
	if err != nil {
		return err
	}
	var s *api.BrokerState
	err = base.WithAPI(c, func(client api.Client) error {
		if s, err = client.Broker(c.Context, node, action); err != nil {
			return err
		}
		if err := followBrokers(c, client, action, []*api.BrokerState{s}); err != nil {
			return err
		}
		if s.Temporary > 0 && s.Alive && action == api.Drain {
			warnOfTemporary(c, client, node)
		}
		return nil
	})
	if err == nil && c.Bool("wait") { // The command's own connections are closed by now.
		printRemainingClients(c, s)
	}
	return err
}

// warnOfTemporary says how many messages a stop would delete. The drain has succeeded in any case, so nothing is
// printed if the broker does not say.
func warnOfTemporary(c *cli.Context, client api.Client, node int32) {
	if p, err := client.At(node).Pulse(c.Context, ""); err == nil && p.Broker == node && p.Temporary > 0 {
		base.Notef(c, "warning: stopping %s", operations.StopDeletes(p))
	}
}

// printRemainingClients prints how many clients are still connected to a drained broker, because stopping it will
// disconnect them. The drain has succeeded in any case, so nothing is printed if the connections cannot be listed.
func printRemainingClients(c *cli.Context, s *api.BrokerState) {
	if base.JSONOutput(c) || s.State != api.StateDrained || !s.Alive {
		return
	}
	_ = withConnections(c, func(of connections) error {
		all, err := of.list(c.Context)
		remaining := slices.DeleteFunc(all, func(k api.Connection) bool { return k.Broker != s.Broker })
		if len(remaining) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "broker %d still has %s: balsa connection list --broker %d\n",
				s.Broker, humanize.Plural(len(remaining), "client connection"), s.Broker)
		}
		return err
	})
}
