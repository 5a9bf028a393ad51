package cluster

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/internal/work"
)

// peerView is what this broker knows about the brokers of the cluster, including itself, and how it reaches them
// (docs/design/liveness.md). It is safe for concurrent use.
type peerView struct {
	local
	metadata *metaclient.Client
	ctl      *controller.Controller
	mux      *transport.Mux
	disk     *storage.Disk
	rollout  *trust.Rollout

	began     time.Time     // the start of this process
	started   chan struct{} // closed when Start has set all fields; callbacks do nothing before
	gossip    *gossip.Membership
	alive     *gossip.Liveness
	health    *health.Monitor
	peerLog   *peerLog
	stops     plannedStops
	others    otherDisks
	diskProbe health.DiskProbe
	offer     atomic.Uint32 // this broker's offer to stand in, which its pings carry

	links  sync.Map      // broker ID -> when its connection was last lost or established
	ended  sync.Map      // broker ID -> the *meta.Image when its process was found to have ended
	linked chan struct{} // signalled when the map links changes
}

// Broker describes a broker, which may be this one. It takes no lock.
func (pv *peerView) Broker(id int32) health.Broker {
	b := health.Broker{Presence: pv.alive.Presence(id), State: pv.health.State(id)}
	if img, ended := pv.ended.Load(id); ended {
		b.EndedAt = img.(*meta.Image)
	}
	return b
}

// Alive is a shortcut for Broker(id).Alive.
func (pv *peerView) Alive(id int32) bool { return pv.alive.IsAlive(id) }

// replicates reports whether it is worth waiting for a broker's replicas. Raft does not need current metadata.
func (pv *peerView) replicates(id int32) bool {
	return pv.Alive(id) && pv.health.State(id).Replicates()
}

// dependable reports whether a survey may count a broker's replicas.
func (pv *peerView) dependable(id int32) bool { return pv.Broker(id).Works() && !pv.health.Stalled(id) }

// faultOf returns why a live broker is not dependable, or "" if no reason is known.
func (pv *peerView) faultOf(id int32) string {
	switch state := pv.health.State(id); {
	case state.Sick():
		return state.String()
	case pv.health.Stalled(id):
		return "its disk has not completed a sync for several seconds"
	}
	return ""
}

// aliveAs reports whether a broker is alive and runs on the disk with the given incarnation.
func (pv *peerView) aliveAs(id int32, incarnation uint64) bool {
	if id == pv.self {
		return incarnation == pv.incarnation
	}
	if !pv.Alive(id) {
		return false
	}
	m, ok := pv.gossip.Member(id)
	return !ok || m.Incarnation == incarnation
}

// Placeable returns a function that reports whether a broker is unfenced, alive and not sick in this broker's view.
func (pv *peerView) Placeable(img *meta.Image) func(int32) bool {
	return func(id int32) bool { return img.Unfenced(id) && pv.Alive(id) && !pv.Broker(id).Sick() }
}

// LiveBrokers returns the IDs of the registered brokers that are up, in ascending order. This broker counts as up.
func (pv *peerView) LiveBrokers() []int32 {
	ids := slices.Sorted(maps.Keys(pv.metadata.Image().Brokers))
	return slices.DeleteFunc(ids, func(id int32) bool { return id != pv.self && !pv.Alive(id) })
}

func (pv *peerView) knownBrokers() []int32 {
	img := pv.metadata.Image()
	var ids []int32
	for id := range img.Brokers {
		if id != pv.self {
			ids = append(ids, id)
		}
	}
	for id, m := range pv.gossip.Known() {
		if m.Alive && img.Brokers[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// Controller returns the broker that leads the controller group, or -1 if none is known or that broker is down.
func (pv *peerView) Controller() int32 {
	if id, ok := pv.ctl.Leader(); ok && pv.Alive(id) {
		return id
	}
	return -1
}

// majorityLost returns ErrNoMajority with the voters that are down or have empty disks, or nil while enough others are
// left.
func (pv *peerView) majorityLost() error {
	v := pv.voting()
	if err := v.recoveryError(); err != nil {
		return err
	}

	voters, empty := v.Voters, v.emptyVoters()
	down := slices.DeleteFunc(slices.Clone(voters), func(id int32) bool { return id == pv.self || pv.Alive(id) })
	switch {
	case len(voters) == 0 || len(voters)-len(down)-len(empty) > len(voters)/2:
		return nil
	case len(empty) > 0:
		return fmt.Errorf("%w: brokers %v vote, %v are down, and %v have empty disks",
			ErrNoMajority, voters, down, empty)
	}
	return fmt.Errorf("%w: brokers %v vote, and %v are down", ErrNoMajority, voters, down)
}

// recordLink records that a connection to a broker was made or lost.
func (pv *peerView) recordLink(e transport.PeerEvent) {
	pv.links.Store(e.Node, time.Now())
	work.Signal(pv.linked)
	pv.health.Linked(e.Node, e.Up)
	if e.Ended {
		pv.ended.Store(e.Node, pv.metadata.Image())
	} else {
		pv.ended.Delete(e.Node)
	}
}

// linkChanged reports whether the connection to a broker was lost or established after a time.
func (pv *peerView) linkChanged(node int32, since time.Time) bool {
	at, ok := pv.links.Load(node)
	return ok && since.Before(at.(time.Time))
}

func (pv *peerView) isStarted() bool {
	select {
	case <-pv.started:
		return true
	default:
		return false
	}
}

func (pv *peerView) knownMembers() map[int32]gossip.Member {
	if !pv.isStarted() {
		return nil
	}
	return pv.gossip.Known()
}
