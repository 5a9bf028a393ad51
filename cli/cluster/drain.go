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

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// brokerFlags returns the flags of commands that change what one broker is to be.
func brokerFlags(more ...cli.Flag) []cli.Flag {
	return base.APIFlags(append([]cli.Flag{
		&cli.BoolFlag{Name: "wait", Usage: "wait until it is done, and show how far it is"},
		&cli.DurationFlag{Name: "timeout", Usage: "with --wait: give up after this long (the cluster goes on); 0: never"},
		base.OutputFlag(),
	}, more...)...)
}

func clusterDrainCommand() *cli.Command {
	return &cli.Command{
		Name: "drain", Usage: "take the leaderships from a broker, before its machine is worked on", ArgsUsage: "BROKER",
		Description: "Every partition that the broker leads is handed to another in-sync replica, also later when it leads one again; one that\n" +
			"nobody else can lead stays. It gets new replicas, or a vote in the controller group, only if the other brokers are\n" +
			"too few. It keeps its replicas, its clients and their temporary queues; --wait says how many clients remain. The mark\n" +
			"stays, also over restarts, until balsa cluster undrain.\n\n" +
			"Examples:\n" +
			"  balsa cluster drain 3 --wait                   returns when broker 3 leads nothing\n" +
			"  balsa cluster drain 3 --brokers broker-1:9092",
		Flags:  brokerFlags(),
		Action: func(c *cli.Context) error { return brokerAction(c, api.Drain) },
	}
}

func clusterUndrainCommand() *cli.Command {
	return &cli.Command{
		Name: "undrain", Usage: "let a drained broker lead again", ArgsUsage: "BROKER",
		Description: "It gets back the partitions whose preferred leader it is as soon as it is in sync.\n\n" +
			"Examples:\n" +
			"  balsa cluster undrain 3",
		Flags:  base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error { return brokerAction(c, api.Undrain) },
	}
}

func clusterDecommissionCommand() *cli.Command {
	return &cli.Command{
		Name: "decommission", Usage: "empty a broker and take it out of the cluster", ArgsUsage: "BROKER",
		Description: "It is drained, and every replica that it holds moves to the broker with fewest replicas in a rack with fewest of the\n" +
			"partition's; balsa.decommission.moves partitions at a time. When nothing is left, and it has no vote of the controller\n" +
			"group, it is registered no more: stop it then. It goes on by itself, whatever crashes meanwhile, also for a broker that\n" +
			"is dead. What its data dir holds is not let in again; with an empty one the same id may join anew.\n\n" +
			"--cancel ends it: moves under way go back, what has moved stays.\n\n" +
			"Examples:\n" +
			"  balsa cluster decommission 4 --wait            shows how far it is, and what stands in the way\n" +
			"  balsa cluster decommission 4 --cancel",
		Flags: brokerFlags(&cli.BoolFlag{Name: "cancel", Usage: "let the broker stay"}),
		Action: func(c *cli.Context) error {
			if c.Bool("cancel") {
				return brokerAction(c, api.CancelDecommission)
			}
			return brokerAction(c, api.Decommission)
		},
	}
}

// brokerAction asks any broker to drain, decommission or take back the broker in the argument. With --wait it returns when that is done.
func brokerAction(c *cli.Context, action api.BrokerAction) error {
	args := c.Args().Slice()
	node, err := strconv.ParseInt(args[0], 10, 32)
	if err != nil || node < 0 {
		return base.Usagef("%q is not the id of a broker", args[0])
	}
	var s *api.BrokerState
	err = base.WithAPI(c, func(client api.Client) error {
		if s, err = client.Broker(c.Context, int32(node), action); err != nil {
			return err
		}
		if !c.Bool("wait") {
			return printBrokerState(c, s)
		}
		if err := waitForBroker(c, client, s); err != nil {
			return err
		}
		return checkFinalState(action, s)
	})
	if err == nil && c.Bool("wait") { // after the command's own connections are closed
		printRemainingClients(c, s)
	}
	return err
}

// checkFinalState returns an error if a broker did not end in the state that was asked for. Another operator may have cancelled a decommission, and
// the caller of this command may be about to wipe the disk.
func checkFinalState(action api.BrokerAction, s *api.BrokerState) error {
	want := []string{api.StateActive, api.StateDrained} // after a cancellation
	switch action {
	case api.Drain:
		want = []string{api.StateDrained}
	case api.Decommission:
		want = []string{api.StateDecommissioned}
	}
	if slices.Contains(want, s.State) {
		return nil
	}
	return base.Errorf(base.ExitFailed, "broker %d is %s: that is not what was asked for, somebody has changed it meanwhile", s.Broker, s.State)
}

const (
	brokerPollInterval = 500 * time.Millisecond
	// brokerStateTimeout is how long the wait goes on without an answer. The broker that answers may be restarted meanwhile.
	brokerStateTimeout = 30 * time.Second
)

// waitForBroker prints the state whenever it changes, and returns when nothing is left to do.
func waitForBroker(c *cli.Context, client api.Client, s *api.BrokerState) error {
	ctx := c.Context
	if limit := c.Duration("timeout"); limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	shown, heard := "", time.Now()
	for {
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
			return errors.Join(printBrokerState(c, s), base.Errorf(base.ExitFailed, "broker %d is still %s after %s", s.Broker, s.State, c.Duration("timeout")))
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

// printRemainingClients says how many clients are still connected to a drained broker, because stopping it will disconnect them. The drain has
// succeeded in any case, so nothing is printed if the connections cannot be listed.
func printRemainingClients(c *cli.Context, s *api.BrokerState) {
	if base.JSONOutput(c) || s.State != api.StateDrained || !s.Alive {
		return
	}
	_ = withConnections(c, func(of connections) error {
		all, err := of.list(c.Context)
		remaining := slices.DeleteFunc(all, func(k api.Connection) bool { return k.Broker != s.Broker })
		if len(remaining) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "broker %d still has %s: balsa connection list --broker %d\n",
				s.Broker, words.Plural(len(remaining), "client connection"), s.Broker)
		}
		return err
	})
}
