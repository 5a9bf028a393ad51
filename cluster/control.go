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
)

func (n *Node) startController() (*controller.Controller, error) {
	return controller.Open(controller.Options{
		Dir: filepath.Join(n.opt.DataDir, datadir.ControllerDir), Node: n.self, Incarnation: n.identity.Member().Incarnation, Mux: n.mux,
		WasMember: n.ClusterID() != "", ReserveBytes: n.opt.ReserveBytes, OnStore: n.opt.ControllerStore, Timing: n.timing.Controller, Logger: n.log,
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

// Controller is the broker that leads the controller group. It is -1 if none is known.
func (n *Node) Controller() int32 {
	if id, ok := n.ctl.Leader(); ok && n.Alive(id) {
		return id
	}
	return -1
}

// HandOver hands over every leadership held here, also that of the controller. The broker goes on serving meanwhile. A graceful
// stop begins with it.
func (n *Node) HandOver(ctx context.Context) {
	n.Balancer.handOver(ctx, n.Balancer.heirOf)
	img := n.Image()
	for _, drained := range []bool{false, true} {
		for _, m := range n.ctl.Members() {
			if !m.Voter || m.Node == n.self || !n.Alive(m.Node) || !n.ctl.Follows(m.Member) || img.Draining(m.Node) != drained {
				continue
			}
			ctx, cancel := context.WithTimeout(ctx, memberTimeout)
			defer cancel()
			if err := n.ctl.HandOver(ctx, m.Member); err != nil {
				n.log.Debug("Handing the controller over", "err", err)
			}
			return
		}
	}
}

// reconcileController is the controller's duty towards its own group.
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
	list := []controller.Member{n.founding.self}
	for id, m := range n.gossip.Known() {
		if n.Alive(id) {
			list = append(list, controller.MemberOf(id, m.Incarnation, m.Generation))
		}
	}
	slices.SortFunc(list, func(a, b controller.Member) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// replaceController is called when the controller's broker is gone. The lowest living voter stands for election, one that is
// not drained if possible. If it loses, Raft's own timers find another controller after 2 s.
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
		n.log.Debug("Standing for controller", "err", err)
	}
}
