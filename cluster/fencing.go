package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
)

// fencer fences the brokers that are down or sick, and unfences those that work. It belongs to controllerLoop.
type fencer struct {
	local
	metadata *Metadata
	peers    *peerView

	deadSince, sickSince map[int32]time.Time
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
	for id, b := range img.Brokers {
		f.observe(b)
		overdue := lasted(f.deadSince[id], f.timing.FenceAfter) || lasted(f.sickSince[id], f.timing.FenceAfter)
		var cmd meta.Command
		switch {
		case b.Fenced && f.peers.aliveAs(id, b.Incarnation) && f.peers.Broker(id).Works():
			cmd = meta.UnfenceBroker{ID: id, Incarnation: b.Incarnation}
		case !b.Fenced && overdue:
			cmd = meta.FenceBroker{ID: id, Incarnation: b.Incarnation}
		default:
			continue
		}
		if err := f.metadata.Propose(ctx, timing.ChangeTimeout, cmd); err != nil {
			f.log.Debug("Fencing", "peer", id, "err", err)
		} else if !b.Fenced {
			// The cause has its own warning, unless it is a planned stop.
			f.log.Info("Broker fenced", "peer", id)
		} else {
			f.log.Info("Broker unfenced", "peer", id)
		}
	}
}

// observe records since when a broker has been down or sick.
func (f *fencer) observe(b *meta.Broker) {
	id := b.ID
	if f.peers.aliveAs(id, b.Incarnation) {
		delete(f.deadSince, id)
	} else if lost := f.peers.Broker(id).DownSince; f.deadSince[id].IsZero() || lost.After(f.deadSince[id]) {
		// The broker may have been up since the last pass, so its downtime starts now.
		f.deadSince[id] = time.Now()
	}
	if b.Fenced || !f.peers.Broker(id).Sick() || !f.mayJudge() {
		delete(f.sickSince, id)
	} else if f.sickSince[id].IsZero() {
		f.sickSince[id] = time.Now()
	}
}

// mayJudge reports whether this broker and a majority of the controller's voters work. Otherwise the fault is probably
// here: a controller that accepts no connections can still commit, and would fence all other brokers.
func (f *fencer) mayJudge() bool {
	_, majority := f.metadata.controllerVoters(func(id int32) bool { return f.peers.Broker(id).Works() })
	return majority && f.peers.Broker(f.self).Works()
}
