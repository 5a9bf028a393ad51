package safety

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
)

// stopIntent says how far a broker is from stopping. The numbers are part of the wire format.
type stopIntent int32

const (
	intentUnknown stopIntent = -1 // the broker has not answered; never sent
	intentNone    stopIntent = 0
	intentWaiting stopIntent = 1
	intentClaimed stopIntent = 2 // the broker stops, or makes its last check before it does
)

var methodStopIntent = calls.Method[struct{}, stopIntent]{Kind: wire.KindStopIntent, Envelope: calls.Plain}

const (
	// stopPause is the least time between two checks.
	stopPause = 500 * time.Millisecond
	// futileWait is how long a broker waits although waiting seems useless. It gives a broker that has just stopped
	// the time to return, so that a restart of all brokers at once becomes a rolling restart.
	futileWait = 30 * time.Second
	// stopReminder is how often the reason for the wait is logged again.
	stopReminder = time.Minute
)

// StopGate delays the stop of this broker while the cluster needs it (docs/design/operate.md). Brokers that wait at the
// same time pass it one after another.
type StopGate struct {
	self        int32
	incarnation uint64
	log         *slog.Logger
	metadata    *metaclient.Client
	peers       *peers.View
	lease       *lease.Lease
	surveys     *Surveyor

	intent atomic.Int32 // a stopIntent
}

// NewStopGate returns the gate of a broker that is not stopping.
func NewStopGate(o Options, surveys *Surveyor) *StopGate {
	return &StopGate{
		self: o.Self, incarnation: o.Incarnation, log: o.Logger,
		metadata: o.Metadata, peers: o.Peers, lease: o.Lease, surveys: surveys,
	}
}

// IntentHandler returns the handler that tells other brokers whether this one is stopping. The function get is called
// for each request, so the handler can be registered before the gate exists.
func IntentHandler(get func() *StopGate) calls.Handler {
	return methodStopIntent.Handler(func(context.Context, struct{}) (stopIntent, error) {
		return stopIntent(get().intent.Load()), nil
	})
}

// Claim tells the other brokers that this one stops, whether or not it has waited.
func (g *StopGate) Claim() { g.set(intentClaimed) }

// Waiting reports whether the broker waits in Await because the cluster needs it.
func (g *StopGate) Waiting() bool { return stopIntent(g.intent.Load()) == intentWaiting }

func (g *StopGate) set(intent stopIntent) { g.intent.Store(int32(intent)) }

// Await returns when this broker can stop, when further waiting is useless, or when ctx ends. The caller must then stop
// the broker, because the others wait for that.
func (g *StopGate) Await(ctx context.Context) {
	defer g.set(intentClaimed)
	var logged string
	var loggedAt time.Time
	for usefulAt := time.Now(); g.isMember(); {
		// The first check holds no claim, so a broker that must stay does not hold up one that can stop.
		began := time.Now()
		g.set(intentWaiting)
		others := g.askOthers(ctx)
		obstacle := g.obstacle(ctx, others)
		if obstacle == "" {
			// Of two brokers that claim at once, at least one sees the other's claim.
			g.set(intentClaimed)
			if obstacle = g.obstacle(ctx, g.askOthers(ctx)); obstacle == "" {
				return
			}
			g.set(intentWaiting)
		}

		// Give up if the whole cluster shuts down, or if this broker is of no use to it.
		if futile := g.whyFutile(others); futile == "" {
			usefulAt = time.Now()
		} else if time.Since(usefulAt) >= futileWait {
			g.log.Warn("Stopping without further waiting", "reason", futile)
			return
		}

		if obstacle != logged || time.Since(loggedAt) >= stopReminder {
			logged, loggedAt = obstacle, time.Now()
			g.log.Info("Waiting until this broker can stop", "reason", obstacle)
		}

		// The random part separates brokers whose claims have collided. The last part limits the load of surveys.
		if retry.Sleep(ctx, stopPause+rand.N(stopPause)+time.Since(began)) != nil {
			g.log.Warn("Stopping although the cluster may need this broker, because the wait has reached its limit",
				"reason", obstacle)
			return
		}
	}
}

// isMember reports whether this process has joined the cluster, and has not been removed from it. Otherwise it may
// never get a survey, for example because of a wrong setting that its restart is meant to correct.
func (g *StopGate) isMember() bool {
	b := g.metadata.Image().Brokers[g.self]
	return g.metadata.Registered() && b != nil && b.Incarnation == g.incarnation
}

// askOthers returns the intents of the other registered brokers that are alive.
func (g *StopGate) askOthers(ctx context.Context) map[int32]stopIntent {
	ctx, cancel := context.WithTimeout(ctx, surveyCallTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(g.peers.LiveBrokers(), func(id int32) bool { return id == g.self })
	intents := map[int32]stopIntent{}
	for _, o := range methodStopIntent.CallAll(ctx, g.peers, nodes, struct{}{}) {
		intents[o.Node] = intentUnknown
		if o.Err == nil {
			intents[o.Node] = o.Result
		}
	}
	return intents
}

// obstacle returns why this broker must not stop now, or "". Its survey begins after the others have told their
// intents, so a broker that has lost its claim by stopping confirms nothing.
func (g *StopGate) obstacle(ctx context.Context, others map[int32]stopIntent) string {
	safety := g.surveys.Safety(ctx)
	if own := safety.Of(g.self); !own.CanStop {
		return g.culprit(safety) + own.Reason
	}

	// The survey counts on the brokers that are up, so they must also stay.
	img, shutdown := g.metadata.Image(), allWait(others)
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		if id == g.self || !safety.Of(id).Up {
			continue
		}
		switch intent, asked := others[id]; {
		case !asked || intent == intentUnknown:
			return fmt.Sprintf("broker %d has not said whether it is stopping", id)
		case intent == intentClaimed:
			return fmt.Sprintf("broker %d is stopping", id)
		case img.Draining(id) && !img.Draining(g.self):
			return fmt.Sprintf("broker %d is drained, so it may be stopped at any time", id)
		case g.peers.NameMayBeStale(id) && !shutdown:
			return fmt.Sprintf("broker %d has just started, and clients may still have its old address", id)
		}
	}
	return ""
}

// culprit begins a reason with the first other broker on which the cluster cannot rely. It returns "" if there is none.
func (g *StopGate) culprit(safety *api.Safety) string {
	for _, b := range safety.Brokers {
		switch {
		case b.ID == g.self:
		case !b.Up:
			return fmt.Sprintf("broker %d is down or does not work, so ", b.ID)
		case b.Unconfirmed.Partitions > 0:
			return fmt.Sprintf("broker %d has not caught up, so ", b.ID)
		}
	}
	return ""
}

// whyFutile returns why waiting is unlikely to help, or "".
func (g *StopGate) whyFutile(others map[int32]stopIntent) string {
	if err := g.lease.Fault(); err != nil {
		return err.Error()
	}
	if allWait(others) {
		return "no other broker is meant to keep running"
	}
	return ""
}

func allWait(others map[int32]stopIntent) bool {
	for _, intent := range others {
		if intent != intentWaiting && intent != intentClaimed {
			return false
		}
	}
	return true
}
