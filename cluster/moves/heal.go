package moves

import (
	"context"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// The controller moves the replicas off a broker that stays down (docs/design/operate.md).

// healing is what this controller has done about a fenced broker.
type healing struct {
	logged bool
	moves  []meta.SetReplicas // those that Heal has started, and that are still copying
}

// Heal starts the next moves off each fenced broker that has been absent for balsa.heal.delay.ms, and cancels those of
// a broker that has returned. A drained broker is exempt, because an operator has announced its absence.
func (pl *Planner) Heal(
	ctx context.Context, img *meta.Image, absentFor func(int32, time.Duration) bool, lost func(int32) bool,
) {
	before, delay := pl.healings, pl.Metadata.Config().HealDelay()
	pl.healings = map[int32]*healing{}
	for id, b := range img.Brokers {
		a := before[id]
		if a == nil {
			a = new(healing)
		}
		a.moves = slices.DeleteFunc(a.moves, func(c meta.SetReplicas) bool { return !stillAdding(img, c) })

		// The replicas of a broker that returns still have their data, so they only need to catch up.
		if !b.Fenced {
			if len(a.moves) > 0 && !img.Draining(id) {
				pl.Log.Info("Broker is back: it keeps the replicas that were being moved", "peer", id)
				pl.revertMoves(ctx, id, a.moves)
			}
			continue
		}

		pl.healings[id] = a
		if delay >= 0 && absentFor(id, delay) && !img.Draining(id) && img.ReplicaCounts(id).Replicas > 0 {
			pl.healFrom(ctx, img, id, a, lost)
		}
	}
}

// healFrom starts the next moves off one absent broker.
func (pl *Planner) healFrom(ctx context.Context, img *meta.Image, id int32, a *healing, lost func(int32) bool) {
	moves := pl.nextMoves(ctx, img, meta.Evacuate(img, id, pl.Peers.Placeable(img), lost))
	if len(moves) == 0 {
		return
	}
	if !a.logged {
		a.logged = true
		pl.Log.Warn("Broker stays down: its replicas are rebuilt on other brokers", "peer", id,
			"replicas", img.ReplicaCounts(id).Replicas)
	}
	pl.proposeMoves(ctx, id, moves)

	// A move that only gets a new target may be an operator's, which must not be cancelled.
	for _, c := range moves {
		if _, p, _ := img.Lookup(c.Topic, c.Partition); p.Reassign == nil {
			a.moves = append(a.moves, c)
		}
	}
}

// stillAdding reports whether a move is in progress, and its new replica does not vote yet.
func stillAdding(img *meta.Image, c meta.SetReplicas) bool {
	_, p, ok := img.Lookup(c.Topic, c.Partition)
	return ok && p.Recovery == nil && len(p.AddingNodes()) > 0 && slices.Equal(p.Nodes(), c.Nodes)
}

// replacesAbsent reports whether a replica is being added in place of one whose broker is fenced. A decommission is
// exempt, because it has its own throttle.
func replacesAbsent(img *meta.Image, key meta.PartitionKey, replica uint64) bool {
	_, p, ok := img.Lookup(key.Topic, key.Partition)
	if !ok || p.Reassign == nil || !slices.Contains(p.Reassign.Adding, replica) {
		return false
	}
	return slices.ContainsFunc(p.RemovingNodes(), func(id int32) bool {
		b := img.Brokers[id]
		return b != nil && b.Fenced && !b.Leaving
	})
}
