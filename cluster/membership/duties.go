package membership

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
)

// Duties does the periodic work of the controller, and replaces a controller that has failed.
type Duties struct {
	self         int32
	log          *slog.Logger
	timing       timing.Settings
	metadata     *metaclient.Client
	peers        *peers.View
	bootstrapper *Bootstrapper
	ctl          *controller.Controller
	planner      *moves.Planner
	fences       *fencer
}

// NewDuties returns a Duties, which does its work in Run. b finalizes the first feature levels.
func NewDuties(o Options, b *Bootstrapper) *Duties {
	self := o.Registration.ID
	return &Duties{
		self: self, log: o.Logger, timing: o.Timing,
		metadata: o.Metadata, peers: o.Peers, bootstrapper: b, ctl: o.Controller, planner: o.Planner,
		fences: &fencer{self: self, log: o.Logger, timing: o.Timing, metadata: o.Metadata, peers: o.Peers},
	}
}

// AbsentFor reports whether this broker is the controller, and has found another one down, sick or fenced for at least
// the given time.
func (cd *Duties) AbsentFor(id int32, d time.Duration) bool {
	return cd.fences.absentFor(id, d)
}

// reconcileController adjusts the membership of the controller group to the live brokers. It runs on the controller.
func (cd *Duties) reconcileController(ctx context.Context, img *meta.Image) error {
	ctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
	defer cancel()
	for {
		changed, err := cd.ctl.Reconcile(ctx, cd.aliveMembers())
		if !changed || err != nil {
			return err
		}
	}
}

func (cd *Duties) aliveMembers() []controller.Member {
	list := []controller.Member{cd.bootstrapper.member}
	for id, m := range cd.peers.Gossip().Known() {
		if cd.peers.Alive(id) {
			list = append(list, controller.MemberOf(id, m.Incarnation, m.Generation))
		}
	}
	slices.SortFunc(list, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// replaceController is called when a broker cannot replicate. If that broker is the controller, the remaining voter
// with the lowest ID starts an election; brokers that are not drained are preferred. If the election fails, Raft's
// timers start another after 2 s.
func (cd *Duties) replaceController(gone int32) {
	if id, ok := cd.ctl.Leader(); !ok || id != gone {
		return
	}
	img := cd.metadata.Image()
	voters, majority := cd.metadata.ControllerVoters(cd.peers.Replicates)
	first := max(0, slices.IndexFunc(voters, func(id int32) bool { return !img.Draining(id) }))
	if !majority || voters[first] != cd.self {
		return
	}
	if err := cd.ctl.Campaign(); err != nil {
		cd.log.Debug("Starting a controller election", "err", err)
	}
}

// Run does the controller's periodic work. It fences and unfences brokers, moves replicas off brokers that
// are leaving or stay down, raises replication factors, and adjusts the membership of the controller group. On the
// other brokers it replaces a sick controller, whose heartbeats may keep Raft from doing so.
func (cd *Duties) Run(ctx context.Context) {
	var featuresAgain, controllerFit time.Time
	evacuate := func() { cd.planner.Evacuate(ctx, cd.metadata.Image(), cd.fences.lost) }
	for cd.awaitDuties(ctx, evacuate) == nil {
		if !cd.ctl.IsLeader() {
			cd.fences.reset()
			cd.planner.Reset()
			// The delay lets a broker whose own fault has just ended reconnect to all others first.
			id := cd.peers.Controller()
			if id < 0 || cd.peers.Replicates(id) {
				controllerFit = time.Now()
			} else if lasted(controllerFit, cd.timing.FenceAfter) {
				cd.replaceController(id)
			}
			continue
		}
		img := cd.metadata.Image()
		cd.fences.pass(ctx, img)
		if img.Features.Epoch == 0 && len(img.Brokers) > 0 && !time.Now().Before(featuresAgain) {
			featuresAgain = time.Now().Add(featuresEvery)
			cd.bootstrapper.firstFeatures(ctx, img)
		}
		evacuate()
		cd.planner.Heal(ctx, cd.metadata.Image(), cd.fences.absentFor, cd.fences.lost)
		cd.planner.RaiseFactors(ctx, img)
		if err := cd.reconcileController(ctx, img); err != nil && ctx.Err() == nil {
			cd.log.Debug("Controller members", "err", err)
		}
	}
}

// awaitDuties waits for the controller's next periodic pass. While a broker is leaving, it calls evacuate after changes
// of the metadata, so that a move that has ended is followed by the next. Planning visits every partition, so it gets at
// most a quarter of the time.
func (cd *Duties) awaitDuties(ctx context.Context, evacuate func()) error {
	wait, cancel := context.WithTimeout(ctx, cd.timing.Duties)
	defer cancel()
	for changed := cd.ctl.Changed(); wait.Err() == nil && cd.ctl.IsLeader() && moves.AnyLeaving(cd.metadata.Image()); {
		select {
		case <-wait.Done():
		case <-changed:
			changed = cd.ctl.Changed()
			began := time.Now()
			evacuate()
			_ = retry.Sleep(wait, max(3*time.Since(began), cd.timing.Duties/50)) // the loop checks the context
		}
	}
	<-wait.Done()
	return ctx.Err()
}
