package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// fencer fences the brokers that are down or sick, and unfences those that work. It belongs to controllerLoop.
type fencer struct {
	node                 *Node
	deadSince, sickSince map[int32]time.Time
}

func newFencer(n *Node) *fencer {
	return &fencer{node: n, deadSince: map[int32]time.Time{}, sickSince: map[int32]time.Time{}}
}

// reset is called while this broker is not the controller.
func (f *fencer) reset() {
	clear(f.deadSince)
	clear(f.sickSince)
}

// deadFor reports whether a broker has been down for at least d.
func (f *fencer) deadFor(id int32, d time.Duration) bool { return lasted(f.deadSince[id], d) }

func lasted(since time.Time, d time.Duration) bool { return !since.IsZero() && time.Since(since) >= d }

func (f *fencer) pass(ctx context.Context, img *meta.Image) {
	n := f.node
	for id, b := range img.Brokers {
		f.observe(b)
		overdue := lasted(f.deadSince[id], n.timing.FenceAfter) || lasted(f.sickSince[id], n.timing.FenceAfter)
		var cmd meta.Command
		switch {
		case b.Fenced && n.aliveAs(id, b.Incarnation) && n.Works(id):
			cmd = meta.UnfenceBroker{ID: id, Incarnation: b.Incarnation}
		case !b.Fenced && overdue:
			cmd = meta.FenceBroker{ID: id, Incarnation: b.Incarnation}
		default:
			continue
		}
		if err := n.propose(ctx, memberTimeout, cmd); err != nil {
			n.log.Debug("Fencing", "peer", id, "err", err)
		} else if !b.Fenced {
			// The cause has its own warning, unless it is a planned stop.
			n.log.Info("Broker fenced", "peer", id)
		} else {
			n.log.Info("Broker unfenced", "peer", id)
		}
	}
}

// observe records since when a broker has been down or sick.
func (f *fencer) observe(b *meta.Broker) {
	n, id := f.node, b.ID
	if n.aliveAs(id, b.Incarnation) {
		delete(f.deadSince, id)
	} else if lost, _ := n.alive.DownSince(id); f.deadSince[id].IsZero() || lost.After(f.deadSince[id]) {
		// The broker may have been up since the last pass, so its downtime starts now.
		f.deadSince[id] = time.Now()
	}
	if b.Fenced || !n.sick(id) || !f.mayJudge() {
		delete(f.sickSince, id)
	} else if f.sickSince[id].IsZero() {
		f.sickSince[id] = time.Now()
	}
}

// mayJudge reports whether this broker and a majority of the controller's voters work. Otherwise the fault is probably
// here: a controller that accepts no connections can still commit, and would fence all other brokers.
func (f *fencer) mayJudge() bool {
	_, majority := f.node.controllerVoters(f.node.Works)
	return majority && f.node.Works(f.node.self)
}
