package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// What an operator does with a broker: drain, undrain, decommission, cancel. Each only sets a mark in the metadata
// (docs/design/operate.md); what it takes is done by whoever it concerns, again and again, whatever crashes meanwhile. All may
// be called on any broker, and a second time. Errors are *meta.Error when they are refused.

// BrokerState says how far a drained or decommissioned broker is, as the asked broker sees it.
type BrokerState struct {
	Broker int32 `json:"broker"`
	// State: active; draining (it leads partitions yet), drained; decommissioning, decommissioned (registered no more).
	State      string `json:"state"`
	Alive      bool   `json:"alive"`
	Leads      int    `json:"leads"`
	Replicas   int    `json:"replicas"`         // partitions with a replica there
	Moving     int    `json:"moving,omitempty"` // of Replicas: on their way out
	Voter      bool   `json:"controller_voter"`
	Controller bool   `json:"controller"`
	// Temporary counts the exclusive and non-durable queues on the broker. They cannot move, so Leads and Replicas leave them out.
	Temporary int `json:"temporary_queues,omitempty"`
	// Waits says what does not go on, and why; Waiting counts all of it, the first maxWaits are named.
	Waiting int            `json:"waiting"`
	Waits   []meta.Waiting `json:"waits,omitempty"`
}

// Done says that nothing goes on, whatever was asked for: another operator may have ended it.
func (s *BrokerState) Done() bool {
	return s.State == StateActive || s.State == StateDrained || s.State == StateDecommissioned
}

// States of a broker.
const (
	StateActive          = "active"
	StateDraining        = "draining"
	StateDrained         = "drained"
	StateDecommissioning = "decommissioning"
	StateDecommissioned  = "decommissioned"
)

const maxWaits = 100

// ErrNoMajority means that half of the controller's voters or more are down: nothing in the metadata can change.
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

// graceWithoutMajority is how long an operator's command waits for voters that may come back at once.
const graceWithoutMajority = 3 * time.Second

// operate proposes what an operator asks for. If too few voters are alive to decide it, the operator hears that within
// graceWithoutMajority, not when ctx ends.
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

// majorityLost returns ErrNoMajority with the voters that are down, or nil while enough of them are alive.
func (n *Node) majorityLost() error {
	voters := n.Voters()
	down := slices.DeleteFunc(slices.Clone(voters), func(id int32) bool { return id == n.self || n.Alive(id) })
	if len(voters) == 0 || len(voters)-len(down) > len(voters)/2 {
		return nil
	}
	return fmt.Errorf("%w: brokers %v vote, and %v are down", ErrNoMajority, voters, down)
}

// Drain marks a broker as drained, or (on false) lifts the mark.
func (n *Node) Drain(ctx context.Context, node int32, on bool) error {
	_, err := n.operate(ctx, meta.DrainBroker{ID: node, Drained: on})
	return err
}

// Decommission begins to empty a broker, alive or dead, and to take it out of the cluster; with cancel it ends that. It is
// refused when there is a partition whose replica no other broker could take.
func (n *Node) Decommission(ctx context.Context, node int32, cancel bool) error {
	img, err := n.currentImage()
	if err != nil {
		return err
	}
	if b := img.Brokers[node]; !cancel && b != nil && !b.Leaving {
		if ev := meta.Evacuate(img, node, n.placeable(img), func(int32) bool { return false }); len(ev.Nowhere) > 0 {
			w := ev.Nowhere[0]
			return refused(kerr.InvalidReplicaAssignment,
				"broker %d cannot be decommissioned: of %s-%d, and %d partitions in all, every broker that is alive and not drained has a replica already. Add a broker, or lower the number of replicas (balsa partition reassign)",
				node, w.Topic, w.Partition, len(ev.Nowhere))
		}
	}
	_, err = n.operate(ctx, meta.DecommissionBroker{ID: node, Cancel: cancel})
	if !cancel && errors.Is(err, meta.ErrUnknownBroker) && wasRetired(n.Image(), node) {
		return nil // the same again. The controller says so: by now another broker may have this id
	}
	return err
}

// BrokerState of a registered broker, or of one that was decommissioned. By metadata of this run only: in that of an earlier one the
// broker may have no mark yet, and whoever waits for the end of its decommission would wipe its disk.
func (n *Node) BrokerState(node int32) (*BrokerState, error) {
	img, err := n.currentImage()
	if err != nil {
		return nil, err
	}
	b := img.Brokers[node]
	if b == nil {
		if wasRetired(img, node) {
			return &BrokerState{Broker: node, State: StateDecommissioned, Alive: n.Alive(node)}, nil
		}
		return nil, refused(kerr.BrokerIDNotRegistered, "broker %d is not registered", node)
	}
	s := &BrokerState{Broker: node, State: StateActive, Alive: n.Alive(node), Controller: n.Controller() == node}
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
		if img.Draining(node) && !n.canHandOver(img, t, p, node) {
			wait(meta.Waiting{Topic: t.Name, Partition: p.ID, Reason: "no other replica is in sync on a broker that is alive and not drained"})
		}
	})
	switch {
	case b.Leaving:
		s.State = StateDecommissioning
		n.whyNotEmpty(img, ev, wait)
		if s.Replicas == 0 && s.Voter {
			wait(meta.Waiting{Reason: "it votes in the controller group, and a majority of the other voters is not alive or they have not taken over yet"})
		}
	case b.Drained && s.Leads > 0:
		s.State = StateDraining
	case b.Drained:
		s.State = StateDrained
	}
	return s, nil
}

// wasRetired says that a broker with this id was decommissioned.
func wasRetired(img *meta.Image, node int32) bool {
	return slices.ContainsFunc(img.Retired, func(d meta.Retired) bool { return d.Node == node })
}

// eachLed calls f for the partitions that a broker leads, by name.
func (n *Node) eachLed(img *meta.Image, node int32, f func(*meta.Topic, *meta.Partition)) {
	for _, name := range slices.Sorted(maps.Keys(img.Topics)) {
		t := img.Topics[name]
		for i := range t.Partitions {
			if l, ok := n.Leader(t.ID, t.Partitions[i].ID); ok && l.Node == node {
				f(t, &t.Partitions[i])
			}
		}
	}
}

// canHandOver says that somebody is there to take a leadership from a broker.
func (n *Node) canHandOver(img *meta.Image, t *meta.Topic, p *meta.Partition, node int32) bool {
	return slices.ContainsFunc(n.InSync(t.ID, p.ID), func(id int32) bool { return id != node && !img.Draining(id) && n.Alive(id) })
}

// whyNotEmpty says what keeps the replicas on a broker that is leaving.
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
				w.Reason = fmt.Sprintf("broker %d, where its replica goes, is not alive", id)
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
		if t := img.Topics[m.Topic]; t != nil {
			check(t, &t.Partitions[m.Partition])
		}
	}
}
