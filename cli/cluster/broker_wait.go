package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

// followBrokers prints the states of brokers after an action. With --wait, it updates them until the action is
// complete.
func followBrokers(c *cli.Context, client api.Client, action api.BrokerAction, states []*api.BrokerState) error {
	if !c.Bool("wait") {
		return printBrokerStates(c, states)
	}
	if err := waitForBrokers(c, client, action, states); err != nil {
		return err
	}
	var failures []error
	for _, s := range states {
		failures = append(failures, checkFinalState(action, s))
	}
	return errors.Join(failures...)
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

// waitForBrokers shows the states whenever they change, and returns when nothing is left to do.
func waitForBrokers(c *cli.Context, client api.Client, action api.BrokerAction, states []*api.BrokerState) error {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	view := &brokerView{c: c, live: newLiveView(c), most: map[int32]int{}}
	heard := time.Now()
	for {
		pending := slices.DeleteFunc(slices.Clone(states), (*api.BrokerState).Done)
		if len(pending) == 0 {
			view.clear()
			return printBrokerStates(c, states)
		}
		view.show(action, states)
		if retry.Sleep(ctx, brokerPollInterval) != nil {
			return stopWaiting(c, states, pending[0])
		}
		for _, s := range pending {
			if next, err := client.Broker(ctx, s.Broker, api.Inspect); err == nil {
				*s, heard = *next, time.Now()
			} else if ctx.Err() == nil && time.Since(heard) > brokerStateTimeout {
				return err
			}
		}
	}
}

// stopWaiting reports an interruption or the end of --timeout.
func stopWaiting(c *cli.Context, states []*api.BrokerState, pending *api.BrokerState) error {
	if c.Context.Err() != nil {
		base.Notef(c, "the operation continues; repeat the command to wait for it")
		return context.Cause(c.Context)
	}
	state := pending.State
	if state == api.StateDrained {
		state = "needed"
	}
	late := base.Errorf(base.ExitFailed, "broker %d is still %s after %s", pending.Broker, state, c.Duration("timeout"))
	return errors.Join(printBrokerStates(c, states), late)
}

// brokerView shows the progress of drains and decommissions.
type brokerView struct {
	c     *cli.Context
	live  *liveView     // nil unless the output is a terminal
	most  map[int32]int // by broker: the most leaderships or replicas that it has had to give up
	shown string
}

func (v *brokerView) show(action api.BrokerAction, states []*api.BrokerState) {
	if v.live == nil {
		if lines := brokerLines(states); lines != v.shown && !base.JSONOutput(v.c) {
			fmt.Fprint(v.c.App.Writer, lines)
			v.shown = lines
		}
		return
	}
	var b strings.Builder
	width, _ := v.live.size()
	for _, s := range states {
		left := s.Leads
		if action == api.Decommission {
			left = s.Replicas
		}
		most := max(v.most[s.Broker], left)
		v.most[s.Broker] = most
		fmt.Fprintln(&b, base.WrapText(operations.BrokerLine(s), width-1, ""))
		fmt.Fprintln(&b, operations.ProgressBar(int64(most-left), int64(most)))
	}
	v.live.draw(b.String())
}

func (v *brokerView) clear() {
	if v.live != nil {
		v.live.draw("")
	}
}

func brokerLines(states []*api.BrokerState) string {
	var b strings.Builder
	for _, s := range states {
		fmt.Fprintln(&b, operations.BrokerLine(s))
	}
	return b.String()
}

// oneOrAll returns the JSON output: an object for one broker, and an array for several.
func oneOrAll(states []*api.BrokerState) any {
	if len(states) == 1 {
		return states[0]
	}
	return states
}

func printBrokerStates(c *cli.Context, states []*api.BrokerState) error {
	return base.ShowText(c, oneOrAll(states), func(w io.Writer) error {
		for _, s := range states {
			if _, err := fmt.Fprintln(w, operations.BrokerLine(s)); err != nil {
				return err
			}
			for i := 1; i < min(len(s.Waits), maxListed); i++ {
				fmt.Fprintln(w, "  "+operations.WaitLine(s, i))
			}
		}
		return nil
	})
}
