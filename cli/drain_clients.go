package cli

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// printRemainingClients says how many clients are still connected to a drained broker, because stopping it will disconnect them. The drain has
// succeeded in any case, so nothing is printed if the connections cannot be listed.
func printRemainingClients(c *cli.Context, s *cluster.BrokerState) {
	if jsonOutput(c) || s.State != cluster.StateDrained || !s.Alive {
		return
	}
	_ = withConnections(c, func(of connections) error {
		all, err := of.list(c.Context)
		remaining := slices.DeleteFunc(all, func(k operations.Connection) bool { return k.Broker != s.Broker })
		if len(remaining) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "broker %d still has %s: balsa connection list --broker %d\n",
				s.Broker, words.Plural(len(remaining), "client connection"), s.Broker)
		}
		return err
	})
}
