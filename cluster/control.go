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
		Timing: n.timing.Controller, Logger: n.log,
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
			if !m.Voter || m.Node == n.self || !n.Alive(m.Node) || !n.ctl.Follows(m.Member) ||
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

// replaceController is called when a broker is down. If that broker was the controller, the live voter with the lowest
// ID starts an election; brokers that are not drained are preferred. If the election fails, Raft's timers start another
// after 2 s.
func (n *Node) replaceController(gone int32) {
	if id, ok := n.ctl.Leader(); !ok || id != gone {
		return
	}
	img, lowest := n.Image(), int32(-1)
	voters, living := 0, 0
	for _, m := range n.ctl.Members() {
		if !m.Voter {
			continue
		}
		voters++
		if n.Alive(m.Node) {
			living++
			if d, e := img.Draining(m.Node), img.Draining(lowest); lowest < 0 || e && !d || d == e && m.Node < lowest {
				lowest = m.Node
			}
		}
	}
	if lowest != n.self || living < voters/2+1 {
		return
	}
	if err := n.ctl.Campaign(); err != nil {
		n.log.Debug("Starting a controller election", "err", err)
	}
}

// controllerLoop does the controller's periodic work. It marks dead brokers as fenced and clears that mark for live
// brokers. It also moves replicas off brokers that are leaving, raises replication factors, and adjusts the membership
// of the controller group.
func (n *Node) controllerLoop(ctx context.Context) {
	var featuresAgain time.Time
	deadSince := make(map[int32]time.Time)
	for retry.Sleep(ctx, n.timing.Duties) == nil {
		if !n.ctl.IsLeader() {
			clear(deadSince)
			continue
		}
		img := n.Image()
		now := time.Now()
		for id, b := range img.Brokers {
			alive := n.aliveAs(id, b.Incarnation)
			if alive {
				delete(deadSince, id)
			} else if lost, _ := n.alive.DownSince(id); deadSince[id].IsZero() || lost.After(deadSince[id]) {
				// The broker may have been up since the last iteration, so its downtime starts now.
				deadSince[id] = now
			}
			var cmd meta.Command
			switch {
			case alive && b.Fenced:
				cmd = meta.UnfenceBroker{ID: id, Incarnation: b.Incarnation}
			case !alive && !b.Fenced && now.Sub(deadSince[id]) >= n.timing.FenceAfter:
				cmd = meta.FenceBroker{ID: id, Incarnation: b.Incarnation}
			default:
				continue
			}
			if err := n.propose(ctx, 2*time.Second, cmd); err != nil && ctx.Err() == nil {
				n.log.Debug("Fencing", "node", id, "err", err)
			} else if !alive {
				n.log.Warn("Broker fenced", "node", id)
			}
		}
		if img.Features.Epoch == 0 && len(img.Brokers) > 0 && !time.Now().Before(featuresAgain) {
			featuresAgain = time.Now().Add(featuresEvery)
			n.firstFeatures(ctx, img)
		}
		n.planner.evacuate(ctx, n.Image(), func(id int32) bool {
			since := deadSince[id]
			return !since.IsZero() && now.Sub(since) >= n.Config().ControllerVoterTimeout()
		})
		n.planner.raiseFactors(ctx, img)
		if err := n.reconcileController(ctx, img); err != nil && ctx.Err() == nil {
			n.log.Debug("Controller members", "err", err)
		}
	}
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
