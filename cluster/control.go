package cluster

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

func (n *Node) startController() (*controller.Controller, error) {
	return controller.Open(controller.Options{
		Dir: filepath.Join(n.opt.DataDir, datadir.ControllerDir), Node: n.self, Incarnation: n.identity.Member().Incarnation, Mux: n.mux,
		WasMember: n.ClusterID() != "", ReserveBytes: n.opt.ReserveBytes, OnStore: n.opt.ControllerStore,
		OnVote: n.opt.VoteStore, Timing: n.timing.Controller, Logger: n.log,
		Voters:       func() int { return n.Config().ControllerVoters() },
		VoterTimeout: func() time.Duration { return n.Config().ControllerVoterTimeout() },
		Peers: func() []int32 {
			if !n.isStarted() {
				return nil
			}
			return n.alive.Peers()
		},
	})
}

// Controller returns the broker that leads the controller group, or -1 if none is known or that broker is down.
func (n *Node) Controller() int32 {
	if id, ok := n.ctl.Leader(); ok && n.Alive(id) {
		return id
	}
	return -1
}

// HandOver transfers the leadership of all partitions and of the controller group to other brokers. It is the first
// step of a graceful shutdown. The broker keeps serving meanwhile.
func (n *Node) HandOver(ctx context.Context) {
	n.sleep.handOver(ctx)
	n.Balancer.handOver(ctx, n.Balancer.shutdownTarget)
	img := n.Image()
	for _, drained := range []bool{false, true} {
		for _, m := range n.ctl.Members() {
			if !m.Voter || m.Node == n.self || !n.Works(m.Node) || !n.ctl.Follows(m.Member) ||
				img.Draining(m.Node) != drained {
				continue
			}
			ctx, cancel := context.WithTimeout(ctx, memberTimeout)
			defer cancel()
			if err := n.ctl.HandOver(ctx, m.Member); err != nil {
				n.log.Debug("Transferring the controller's leadership", "err", err)
			}
			return
		}
	}
}

// reconcileController adjusts the membership of the controller group to the live brokers. It runs on the controller.
func (n *Node) reconcileController(ctx context.Context, img *meta.Image) error {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	for {
		changed, err := n.ctl.Reconcile(ctx, n.aliveMembers())
		if !changed || err != nil {
			return err
		}
	}
}

func (n *Node) aliveMembers() []controller.Member {
	list := []controller.Member{n.bootstrapper.self}
	for id, m := range n.gossip.Known() {
		if n.Alive(id) {
			list = append(list, controller.MemberOf(id, m.Incarnation, m.Generation))
		}
	}
	slices.SortFunc(list, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// controllerVoters returns the brokers of the controller's voters that meet a condition, sorted by ID, and whether
// they are a majority.
func (n *Node) controllerVoters(meets func(id int32) bool) (ids []int32, majority bool) {
	voters := 0
	for _, m := range n.ctl.Members() {
		if !m.Voter {
			continue
		}
		voters++
		if meets(m.Node) {
			ids = append(ids, m.Node)
		}
	}
	slices.Sort(ids)
	return ids, len(ids) > voters/2
}

// replaceController is called when a broker is down or cannot replicate. If that broker is the controller, the
// remaining voter with the lowest ID starts an election; brokers that are not drained are preferred. If the election
// fails, Raft's timers start another after 2 s. This is a fallback for voters that are too old to answer the failover
// driver's polls.
func (n *Node) replaceController(gone int32) {
	if id, ok := n.ctl.Leader(); !ok || id != gone {
		return
	}
	img := n.Image()
	voters, majority := n.controllerVoters(n.replicates)
	first := max(0, slices.IndexFunc(voters, func(id int32) bool { return !img.Draining(id) }))
	if !majority || voters[first] != n.self {
		return
	}
	if err := n.ctl.Campaign(); err != nil {
		n.log.Debug("Starting a controller election", "err", err)
	}
}

// controllerLoop does the controller's periodic work. It fences and unfences brokers, moves replicas off brokers that
// are leaving, raises replication factors, and adjusts the membership of the controller group. On the other brokers it
// replaces a sick controller, whose heartbeats may keep Raft from doing so.
func (n *Node) controllerLoop(ctx context.Context) {
	var featuresAgain, controllerFit time.Time
	fences := newFencer(n)
	evacuate := func() {
		n.planner.evacuate(ctx, n.Image(), func(id int32) bool {
			return fences.deadFor(id, n.Config().ControllerVoterTimeout())
		})
	}
	for n.awaitDuties(ctx, evacuate) == nil {
		if !n.ctl.IsLeader() {
			fences.reset()
			// The delay lets a broker whose own fault has just ended reconnect to all others first.
			id := n.Controller()
			if id < 0 || n.replicates(id) {
				controllerFit = time.Now()
			} else if lasted(controllerFit, n.timing.FenceAfter) {
				n.replaceController(id)
			}
			continue
		}
		img := n.Image()
		fences.pass(ctx, img)
		if img.Features.Epoch == 0 && len(img.Brokers) > 0 && !time.Now().Before(featuresAgain) {
			featuresAgain = time.Now().Add(featuresEvery)
			n.firstFeatures(ctx, img)
		}
		evacuate()
		n.planner.raiseFactors(ctx, img)
		if err := n.reconcileController(ctx, img); err != nil && ctx.Err() == nil {
			n.log.Debug("Controller members", "err", err)
		}
	}
}

// awaitDuties waits for the controller's next periodic pass. While a broker is leaving, it calls evacuate after changes
// of the metadata, so that a move that has ended is followed by the next. Planning visits every partition, so it gets at
// most a quarter of the time.
func (n *Node) awaitDuties(ctx context.Context, evacuate func()) error {
	wait, cancel := context.WithTimeout(ctx, n.timing.Duties)
	defer cancel()
	for changed := n.ctl.Changed(); wait.Err() == nil && n.ctl.IsLeader() && anyLeaving(n.Image()); {
		select {
		case <-wait.Done():
		case <-changed:
			changed = n.ctl.Changed()
			began := time.Now()
			evacuate()
			_ = retry.Sleep(wait, max(3*time.Since(began), n.timing.Duties/50)) // the loop checks the context
		}
	}
	<-wait.Done()
	return ctx.Err()
}

// aliveAs reports whether a broker is alive and runs on the disk with the given incarnation.
func (n *Node) aliveAs(id int32, incarnation uint64) bool {
	if id == n.self {
		return incarnation == n.identity.Incarnation
	}
	if !n.Alive(id) {
		return false
	}
	m, ok := n.gossip.Member(id)
	return !ok || m.Incarnation == incarnation
}

func (n *Node) propose(ctx context.Context, limit time.Duration, c meta.Command) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := n.ctl.Propose(ctx, c)
	return err
}
