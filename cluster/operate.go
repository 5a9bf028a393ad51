package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file has the operator's commands for a broker: drain, undrain, decommission and cancel (docs/design/operate.md).
// Each only sets a flag in the metadata. The brokers concerned then do the work, and resume it after any crash. The
// commands are idempotent and may be sent to any broker. A rejected command returns a *meta.Error.

const maxWaits = 100

// ErrNoMajority means that at least half of the controller's voters are down, so the metadata cannot change.
var ErrNoMajority = errors.New("the controller has no majority")

// Voters returns the brokers that vote for the controller, as this broker knows them.
func (n *Node) Voters() (ids []int32) {
	for _, m := range n.ctl.Members() {
		if m.Voter {
			ids = append(ids, m.Node)
		}
	}
	return ids
}

// graceWithoutMajority is how long an operator's command waits for voters that may be about to return.
const graceWithoutMajority = 3 * time.Second

// operate proposes an operator's command. If too few voters are alive to commit it, it fails after graceWithoutMajority
// instead of waiting for ctx to end.
func (n *Node) operate(ctx context.Context, cmd meta.Command) (any, error) {
	lost := n.majorityLost()
	if lost != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, graceWithoutMajority)
		defer cancel()
	}
	result, err := n.ctl.Propose(ctx, cmd)
	if lost != nil && ctx.Err() != nil {
		err = lost
	}
	return result, err
}

// OutcomeUnknown reports whether a change that failed with err may still take effect.
func OutcomeUnknown(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, ErrNoMajority)
}

// majorityLost returns ErrNoMajority with the voters that are down, or nil while enough of them are alive.
func (n *Node) majorityLost() error {
	voters := n.Voters()
	down := slices.DeleteFunc(slices.Clone(voters), func(id int32) bool { return id == n.self || n.Alive(id) })
	if len(voters) == 0 || len(voters)-len(down) > len(voters)/2 {
		return nil
	}
	return fmt.Errorf("%w: brokers %v vote, and %v are down", ErrNoMajority, voters, down)
}

// Drain marks a broker as drained, or removes the mark if on is false.
func (n *Node) Drain(ctx context.Context, node int32, on bool) error {
	_, err := n.operate(ctx, meta.DrainBroker{ID: node, Drained: on})
	return err
}

// Decommission starts moving all replicas off a broker, alive or dead, and then removes the broker from the cluster. If
// cancel is true, it stops a decommission instead. The request is refused if no other broker could take one of the
// replicas.
func (n *Node) Decommission(ctx context.Context, node int32, cancel bool) error {
	img, err := n.currentImage()
	if err != nil {
		return err
	}
	if b := img.Brokers[node]; !cancel && b != nil && !b.Leaving {
		if ev := meta.Evacuate(img, node, n.placeable(img), func(int32) bool { return false }); len(ev.Nowhere) > 0 {
			w := ev.Nowhere[0]
			return refused(kerr.InvalidReplicaAssignment,
				"broker %d cannot be decommissioned: every broker that is alive and not drained already has "+
					"a replica of %s-%d (affected partitions: %d). "+
					"Add a broker, or lower the number of replicas (balsa partition reassign)",
				node, w.Topic, w.Partition, len(ev.Nowhere))
		}
	}
	_, err = n.operate(ctx, meta.DecommissionBroker{ID: node, Cancel: cancel})
	if !cancel && errors.Is(err, meta.ErrUnknownBroker) && wasRetired(n.Image(), node) {
		// The request was repeated. It was still proposed, because only the controller knows that the ID has not been
		// reused.
		return nil
	}
	return err
}

// BrokerState returns the state of a registered or decommissioned broker. It requires current metadata. Stale metadata
// may not show that the broker is still being decommissioned, and an operator might then wipe its disk too early.
func (n *Node) BrokerState(node int32) (*api.BrokerState, error) {
	img, err := n.currentImage()
	if err != nil {
		return nil, err
	}
	b := img.Brokers[node]
	if b == nil {
		if wasRetired(img, node) {
			return &api.BrokerState{Broker: node, State: api.StateDecommissioned, Alive: n.Alive(node)}, nil
		}
		return nil, refused(kerr.BrokerIDNotRegistered, "broker %d is not registered", node)
	}
	s := &api.BrokerState{Broker: node, State: api.StateActive, Alive: n.Alive(node), Controller: n.Controller() == node}
	s.Voter = slices.Contains(n.Voters(), node)
	wait := func(w meta.Waiting) {
		if s.Waiting++; s.Waiting <= maxWaits {
			s.Waits = append(s.Waits, w)
		}
	}
	ev := meta.Evacuate(img, node, n.placeable(img), func(int32) bool { return false })
	s.Replicas, s.Moving, s.Temporary = ev.Replicas, len(ev.Moving), len(img.TemporaryOn(node))
	n.eachLed(img, node, func(t *meta.Topic, p *meta.Partition) {
		if t.Temporary() {
			return
		}
		s.Leads++
		// A leaving broker does not wait for an existing replica, because its moves create new ones.
		if b.Drained && !b.Leaving && !n.canHandOver(img, t, p, node) {
			wait(meta.Waiting{Topic: t.Name, Partition: p.ID, Reason: "no other replica is in sync on a broker that is alive and not drained"})
		}
	})
	switch {
	case b.Leaving:
		s.State = api.StateDecommissioning
		n.whyNotEmpty(img, ev, wait)
		if s.Replicas == 0 && s.Voter {
			wait(meta.Waiting{Reason: "it is still a controller voter: a majority of the other voters is down, or " +
				"they have not taken over yet"})
		}
	case b.Drained && s.Leads > 0:
		s.State = api.StateDraining
	case b.Drained:
		s.State = api.StateDrained
	}
	return s, nil
}

// wasRetired reports whether a broker with this id was decommissioned.
func wasRetired(img *meta.Image, node int32) bool {
	return slices.ContainsFunc(img.Retired, func(d meta.Retired) bool { return d.Node == node })
}

// eachLed calls f for each partition that a broker leads, in the order of topic names.
func (n *Node) eachLed(img *meta.Image, node int32, f func(*meta.Topic, *meta.Partition)) {
	for t := range img.Topics() {
		for i := range t.Partitions {
			if leader, _ := n.Leadership(t, &t.Partitions[i]); leader.Node == node {
				f(t, &t.Partitions[i])
			}
		}
	}
}

// canHandOver reports whether another live, undrained broker has an in-sync replica of the partition.
func (n *Node) canHandOver(img *meta.Image, t *meta.Topic, p *meta.Partition, node int32) bool {
	return slices.ContainsFunc(n.InSync(t.ID, p.ID), func(id int32) bool { return id != node && !img.Draining(id) && n.Alive(id) })
}

// whyNotEmpty calls the function wait for each obstacle to moving the replicas off a broker.
func (n *Node) whyNotEmpty(img *meta.Image, ev meta.Evacuation, wait func(meta.Waiting)) {
	for _, w := range ev.Stuck {
		wait(w)
	}
	check := func(t *meta.Topic, p *meta.Partition) {
		w := meta.Waiting{Topic: t.Name, Partition: p.ID}
		if _, led := n.Leader(t.ID, p.ID); !led {
			w.Reason = "it has no leader: its log cannot be copied"
			wait(w)
			return
		}
		for _, id := range p.AddingNodes() {
			if !n.Alive(id) {
				w.Reason = fmt.Sprintf("broker %d, the target of the move, is down", id)
				wait(w)
			}
		}
	}
	for _, c := range ev.Next {
		if t, p, ok := img.Lookup(c.Topic, c.Partition); ok {
			check(t, p)
		}
	}
	for _, m := range ev.Moving {
		if t := img.Topic(m.Topic); t != nil {
			check(t, &t.Partitions[m.Partition])
		}
	}
}
