package membership

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
)

// fencer fences the brokers that are down or sick, and unfences those that work. It also has the one timer of each
// absent broker, by which the controller gives up its temporary queues and its replicas. A new controller waits anew.
type fencer struct {
	self     int32
	log      *slog.Logger
	timing   timing.Settings
	metadata *metaclient.Client
	peers    *peers.View

	// absentSince maps the ID of each broker that is down, sick or fenced to a time. Only Duties.Run changes it.
	absentSince sync.Map
}

// reset is called while this broker is not the controller.
func (f *fencer) reset() { f.absentSince.Clear() }

// absentFor reports whether a broker has been down, sick or fenced for at least d.
func (f *fencer) absentFor(id int32, d time.Duration) bool {
	since, absent := f.absentSince.Load(id)
	return absent && lasted(since.(time.Time), d)
}

// lost reports whether a broker is down, and has been absent for so long that no move should wait for it.
func (f *fencer) lost(id int32) bool {
	b := f.metadata.Image().Brokers[id]
	return b != nil && f.absentFor(id, f.metadata.Config().ControllerVoterTimeout()) &&
		!f.peers.AliveAs(id, b.Incarnation)
}

func lasted(since time.Time, d time.Duration) bool { return !since.IsZero() && time.Since(since) >= d }

func (f *fencer) pass(ctx context.Context, img *meta.Image) {
	for id, b := range img.Brokers {
		f.observe(b)
		var cmd meta.Command
		switch {
		case b.Fenced && f.works(b):
			cmd = meta.UnfenceBroker{ID: id, Incarnation: b.Incarnation}
		case !b.Fenced && f.absentFor(id, f.timing.FenceAfter):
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

func (f *fencer) works(b *meta.Broker) bool {
	return f.peers.AliveAs(b.ID, b.Incarnation) && f.peers.Broker(b.ID).Works()
}

// observe records since when a broker has been absent.
func (f *fencer) observe(b *meta.Broker) {
	state := f.peers.Broker(b.ID)
	absent := !f.peers.AliveAs(b.ID, b.Incarnation) || (state.Sick() && f.mayJudge()) || (b.Fenced && !f.works(b))
	since, known := f.absentSince.Load(b.ID)
	switch {
	case !absent:
		f.absentSince.Delete(b.ID)
	case !known, !b.Fenced && state.DownSince.After(since.(time.Time)): // it may have been up since the last pass
		f.absentSince.Store(b.ID, time.Now())
	}
}

// mayJudge reports whether this broker and a majority of the controller's voters work. Otherwise the fault is probably
// here: a controller that accepts no connections can still commit, and would fence all other brokers.
func (f *fencer) mayJudge() bool {
	_, majority := f.metadata.ControllerVoters(func(id int32) bool { return f.peers.Broker(id).Works() })
	return majority && f.peers.Broker(f.self).Works()
}
