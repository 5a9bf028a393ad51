package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
)

// This file has the operator's commands for a broker: drain, undrain, decommission and cancel (docs/design/operate.md).
// Each only sets a flag in the metadata. The brokers concerned then do the work, and resume it after any crash. The
// commands are idempotent and may be sent to any broker. A rejected command returns a *meta.Error.

const maxWaits = 100

// graceWithoutMajority is how long an operator's command waits for voters that may be about to return.
const graceWithoutMajority = 3 * time.Second

// Operate proposes an operator's command. If too few voters are alive to commit it, it fails after graceWithoutMajority
// instead of waiting for ctx to end.
func (ad *Admin) Operate(ctx context.Context, cmd meta.Command) (any, error) {
	lost := ad.peers.MajorityLost()
	if lost != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, graceWithoutMajority)
		defer cancel()
	}
	result, err := ad.ctl.Propose(ctx, cmd)
	if lost != nil && ctx.Err() != nil {
		err = lost
	}
	return result, err
}

// OutcomeUnknown reports whether a change that failed with err may still take effect.
func OutcomeUnknown(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) ||
		errors.Is(err, peers.ErrNoMajority)
}

// ActOnBroker applies an action, and returns the broker's state afterwards. The state after a change needs no
// CurrentImage, because a proposal returns only when this broker's image includes it.
func (ad *Admin) ActOnBroker(ctx context.Context, node int32, do api.BrokerAction) (*api.BrokerState, error) {
	var err error
	switch do {
	case api.Drain, api.Undrain:
		err = ad.Drain(ctx, node, do == api.Drain)
	case api.Decommission, api.CancelDecommission:
		err = ad.Decommission(ctx, node, do == api.CancelDecommission)
	case api.Inspect:
		return ad.BrokerState(node)
	}
	if err != nil {
		return nil, err
	}
	return ad.stateIn(ad.metadata.Image(), node)
}

// Drain marks a broker as drained, or removes the mark if on is false.
func (ad *Admin) Drain(ctx context.Context, node int32, on bool) error {
	_, err := ad.Operate(ctx, meta.DrainBroker{ID: node, Drained: on})
	return err
}

// Decommission starts moving all replicas off a broker, alive or dead, and then removes the broker from the cluster. If
// cancel is true, it stops a decommission instead. The request is refused if no other broker could take one of the
// replicas.
func (ad *Admin) Decommission(ctx context.Context, node int32, cancel bool) error {
	img, err := ad.metadata.CurrentImage()
	if err != nil {
		return err
	}
	if b := img.Brokers[node]; !cancel && b != nil && !b.Leaving {
		ev := meta.Evacuate(img, node, ad.peers.Placeable(img), func(int32) bool { return false })
		if len(ev.Nowhere) > 0 {
			w := ev.Nowhere[0]
			return &meta.Error{Code: meta.ErrInvalidAssignment.Code, Message: fmt.Sprintf(
				"broker %d cannot be decommissioned: every broker that is alive and not drained already has "+
					"a replica of %s-%d (affected partitions: %d). "+
					"Add a broker, or lower the number of replicas (balsa partition reassign)",
				node, w.Topic, w.Partition, len(ev.Nowhere))}
		}
	}
	_, err = ad.Operate(ctx, meta.DecommissionBroker{ID: node, Cancel: cancel})
	if !cancel && errors.Is(err, meta.ErrUnknownBroker) && metaclient.WasRetired(ad.metadata.Image(), node) {
		// The request was repeated. It was still proposed, because only the controller knows that the ID has not been
		// reused.
		return nil
	}
	return err
}

// BrokerState returns the state of a registered or decommissioned broker. It requires current metadata. Stale metadata
// may not show that the broker is still being decommissioned, and an operator might then wipe its disk too early.
func (ad *Admin) BrokerState(node int32) (*api.BrokerState, error) {
	img, err := ad.metadata.CurrentImage()
	if err != nil {
		return nil, err
	}
	return ad.stateIn(img, node)
}

// stateIn returns the state of a broker according to an image that is known to be current.
func (ad *Admin) stateIn(img *meta.Image, node int32) (*api.BrokerState, error) {
	b := img.Brokers[node]
	if b == nil {
		if metaclient.WasRetired(img, node) {
			return ad.retiredState(node), nil
		}
		message := fmt.Sprintf("broker %d is not registered", node)
		return nil, &meta.Error{Code: meta.ErrUnknownBroker.Code, Message: message}
	}
	s := &api.BrokerState{
		Broker: node, State: api.StateActive, Alive: ad.peers.Alive(node),
		Controller: ad.peers.Controller() == node,
	}
	s.Voter = slices.Contains(ad.metadata.Voters(), node)
	wait := func(w meta.Waiting) {
		if s.Waiting++; s.Waiting <= maxWaits {
			s.Waits = append(s.Waits, w)
		}
	}
	ev := meta.Evacuate(img, node, ad.peers.Placeable(img), func(int32) bool { return false })
	s.Replicas, s.Moving, s.Temporary = ev.Replicas, len(ev.Moving), len(img.TemporaryOn(node))
	ad.locator.EachLed(img, node, func(t *meta.Topic, p *meta.Partition) {
		if t.Temporary() {
			return
		}
		s.Leads++
		// A leaving broker does not wait for an existing replica, because its moves create new ones.
		if b.Drained && !b.Leaving && !ad.canHandOver(img, t, p, node) {
			wait(meta.Waiting{Topic: t.Name, Partition: p.ID, Reason: "no other replica is in sync on a broker that is alive and not drained"})
		}
	})
	switch {
	case b.Leaving:
		s.State = api.StateDecommissioning
		ad.whyNotEmpty(img, ev, wait)
		for _, w := range ad.planner.WaitsForRoom(ad.ctx, img, ev) {
			wait(w)
		}
		if s.Replicas == 0 && s.Voter {
			wait(meta.Waiting{Reason: "it is still a controller voter: a majority of the other voters is down, or " +
				"they have not taken over yet"})
		}
		if s.Replicas == 0 && !s.Voter && s.Alive {
			wait(meta.Waiting{Reason: "it is closing the connections of its AMQP and ZeroMQ clients"})
		}
	case b.Drained && s.Leads > 0:
		s.State = api.StateDraining
	case b.Drained:
		s.State = api.StateDrained
	}
	return s, nil
}

// retiredState returns the state of a broker that a decommission has removed. The decommission ends only with the
// broker's metadata lease. If its machine were switched off earlier, changes on all other brokers would wait for that.
func (ad *Admin) retiredState(node int32) *api.BrokerState {
	s := &api.BrokerState{Broker: node, State: api.StateDecommissioned, Alive: ad.peers.Alive(node)}
	if ad.lease.AwaitsRemoved(node) {
		s.State = api.StateDecommissioning
		s.Waits = []meta.Waiting{{Reason: "it has been removed, and its metadata lease ends in a few seconds"}}
		s.Waiting = len(s.Waits)
	}
	return s
}

// canHandOver reports whether another live, undrained broker has an in-sync replica of the partition.
func (ad *Admin) canHandOver(img *meta.Image, t *meta.Topic, p *meta.Partition, node int32) bool {
	return slices.ContainsFunc(ad.locator.InSync(t.ID, p.ID), func(id int32) bool {
		return id != node && !img.Draining(id) && ad.peers.Alive(id)
	})
}

// whyNotEmpty calls the function wait for each obstacle to moving the replicas off a broker.
func (ad *Admin) whyNotEmpty(img *meta.Image, ev meta.Evacuation, wait func(meta.Waiting)) {
	for _, w := range ev.Stuck {
		wait(w)
	}
	check := func(t *meta.Topic, p *meta.Partition) {
		w := meta.Waiting{Topic: t.Name, Partition: p.ID}
		if _, led := ad.locator.Leader(t.ID, p.ID); !led {
			w.Reason = "it has no leader: its log cannot be copied"
			wait(w)
			return
		}
		for _, id := range p.AddingNodes() {
			if !ad.peers.Alive(id) {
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

// Quorum is the state of the controller group as this broker sees it.
type Quorum struct {
	Leader    int32 // -1: none is known
	Term      uint64
	Committed uint64
	Members   []controller.Progress
}

// Quorum asks the members of the controller group for their progress.
func (ad *Admin) Quorum(ctx context.Context) Quorum {
	members := ad.ctl.Progress(ctx)
	status := ad.ctl.Raft()
	return Quorum{Leader: ad.peers.Controller(), Term: status.Term, Committed: status.Commit, Members: members}
}
