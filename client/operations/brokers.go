package operations

import (
	"context"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// OnBrokers applies an action to one broker after the other, and returns their states. It stops at the first error.
func OnBrokers(
	ctx context.Context, client api.Client, brokers []int32, action api.BrokerAction,
) (states []*api.BrokerState, err error) {
	for i, id := range brokers {
		s, err := client.Broker(ctx, id, action)
		if err != nil && i > 0 && action != api.Inspect {
			err = fmt.Errorf("%w; the request for %s was accepted and is not undone", err, BrokersText(brokers[:i]))
		}
		if err != nil {
			return states, err
		}
		states = append(states, s)
	}
	return states, nil
}

// BrokerLine describes the progress of a drain or decommission in one line.
func BrokerLine(s *api.BrokerState) string {
	line := fmt.Sprintf("broker %d: %s, leads %s, holds %s", s.Broker, s.State, humanize.Plural(s.Leads, "partition"), humanize.Plural(s.Replicas, "replica"))
	switch s.State {
	case api.StateDecommissioned:
		return fmt.Sprintf("broker %d: %s", s.Broker, s.State)
	case api.StateDecommissioning:
		line += fmt.Sprintf(" (%d on their way out)", s.Moving)
		if s.Voter {
			line += ", votes in the controller group"
		}
	}
	if s.Temporary > 0 {
		line += fmt.Sprintf(", keeps %s until it stops", humanize.Plural(s.Temporary, "temporary queue"))
	}
	if !s.Alive {
		line += ", is not alive"
	}
	if s.Waiting > 0 {
		line += fmt.Sprintf("; %d blocked, the first: %s", s.Waiting, WaitLine(s, 0))
	}
	if s.Safety != nil {
		line += "; it " + StopText(s.Safety)
	}
	return line
}

// WaitLine returns the reason why the i-th blocked step cannot continue.
func WaitLine(s *api.BrokerState, i int) string {
	w := s.Waits[i]
	if w.Topic == "" {
		return w.Reason
	}
	return fmt.Sprintf("%s:%d %s", w.Topic, w.Partition, w.Reason)
}
