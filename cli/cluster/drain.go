package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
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

func brokerArgument(c *cli.Context) (int32, error) {
	id, err := strconv.ParseInt(c.Args().First(), 10, 32)
	if err != nil || id < 0 {
		return 0, base.Usagef("%q is not a broker ID", c.Args().First())
	}
	return int32(id), nil
}

// brokerAction applies an action, such as a drain, to the broker that the command line names. With --wait, it returns
// when the action is complete.
func brokerAction(c *cli.Context, action api.BrokerAction) error {
	node, err := brokerArgument(c)
	if err != nil {
		return err
	}
	var s *api.BrokerState
	err = base.WithAPI(c, func(client api.Client) error {
		if s, err = client.Broker(c.Context, node, action); err != nil {
			return err
		}
		return followBroker(c, client, action, s)
	})
	if err == nil && c.Bool("wait") { // The command's own connections are closed by now.
		printRemainingClients(c, s)
	}
	return err
}

// followBroker prints a broker's state after an action. With --wait, it updates s until the action is complete.
func followBroker(c *cli.Context, client api.Client, action api.BrokerAction, s *api.BrokerState) error {
	if !c.Bool("wait") {
		return printBrokerState(c, s)
	}
	if err := waitForBroker(c, client, action, s); err != nil {
		return err
	}
	return checkFinalState(action, s)
}

// checkFinalState returns an error if a broker did not end in the requested state. This matters because another
// operator may have cancelled a decommission, while the caller of this command may be about to wipe the disk.
func checkFinalState(action api.BrokerAction, s *api.BrokerState) error {
	want := []string{api.StateActive, api.StateDrained} // the states that are expected after --cancel
	switch action {
	case api.Drain:
		want = []string{api.StateDrained}
	case api.Decommission:
		want = []string{api.StateDecommissioned}
	}
	if slices.Contains(want, s.State) {
		return nil
	}
	return base.Errorf(base.ExitFailed, "broker %d is %s, which is not the requested state; another operator has "+
		"changed it in the meantime", s.Broker, s.State)
}

const (
	brokerPollInterval = 500 * time.Millisecond
	// brokerStateTimeout is how long --wait tolerates failed requests, for example while the responding broker
	// restarts.
	brokerStateTimeout = 30 * time.Second
)

// waitForBroker prints the state whenever it changes, and returns when nothing is left to do.
func waitForBroker(c *cli.Context, client api.Client, action api.BrokerAction, s *api.BrokerState) error {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	shown, heard := "", time.Now()
	for {
		if action == api.Drain && operations.ConfirmDrain(c.Context, client, s) && s.Done() {
			fmt.Fprintln(c.App.ErrWriter, "balsa: warning: "+operations.OnlyInSyncSets)
		}
		if line := operations.BrokerLine(s); line != shown && !base.JSONOutput(c) {
			fmt.Fprintln(c.App.Writer, line)
			shown = line
		}
		if s.Done() {
			if base.JSONOutput(c) {
				return base.PrintJSON(c.App.Writer, s)
			}
			return nil
		}
		if retry.Sleep(ctx, brokerPollInterval) != nil {
			if c.Context.Err() != nil {
				return context.Cause(c.Context)
			}
			state := s.State
			if state == api.StateDrained {
				state = "needed"
			}
			late := base.Errorf(base.ExitFailed, "broker %d is still %s after %s",
				s.Broker, state, c.Duration("timeout"))
			return errors.Join(printBrokerState(c, s), late)
		}
		if next, err := client.Broker(ctx, s.Broker, api.Inspect); err == nil {
			*s, heard = *next, time.Now()
		} else if ctx.Err() == nil && time.Since(heard) > brokerStateTimeout {
			return err
		}
	}
}

func printBrokerState(c *cli.Context, s *api.BrokerState) error {
	return base.ShowText(c, s, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, operations.BrokerLine(s))
		for i := 1; i < min(len(s.Waits), maxListed); i++ {
			fmt.Fprintln(w, "  "+operations.WaitLine(s, i))
		}
		return err
	})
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
