// Package peers holds what a broker knows about the brokers of its cluster: whether they are up and work, and how much
// disk space and memory they have left. It exchanges this knowledge in pings, and sends requests to the other brokers.
package peers

import (
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
)

// Options connects a View to its broker.
type Options struct {
	Self        int32
	Incarnation uint64 // of this broker's data directory
	Logger      *slog.Logger
	Timing      timing.Settings
	Now         func() time.Time // the wall clock

	Metadata *metaclient.Client
	Disk     *storage.Disk
	Memory   *memory.Budget

	// ProbeFile is the file in FS that ProbeDisk writes to find out whether the disk hangs.
	FS        vfs.FS
	ProbeFile string
	// DNSCache is how long resolvers may keep the old address of a restarted broker. It is 0 if addresses never change.
	DNSCache time.Duration

	// OnAlive is called when another broker goes down or comes back. OnHealth is called when the state of a live broker
	// changes. Neither is called before Start, and neither may block.
	OnAlive  func(node int32, alive bool)
	OnHealth func(to health.State)
}

// View is what this broker knows about the brokers of the cluster, including itself, and how it reaches them
// (docs/design/liveness.md). It is safe for concurrent use.
type View struct {
	opt         Options
	self        int32
	incarnation uint64
	log         *slog.Logger
	timing      timing.Settings
	metadata    *metaclient.Client
	disk        *storage.Disk

	started chan struct{} // closed when Start has set the fields in this block; callbacks do nothing before
	ctl     *controller.Controller
	mux     *transport.Mux
	gossip  *gossip.Membership

	began     time.Time // the start of this process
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

// New returns a view that knows no other broker yet. The transport, the controller group and gossip may call it at
// once, because they need its callbacks to start.
func New(o Options) *View {
	pv := &View{
		opt: o, self: o.Self, incarnation: o.Incarnation, log: o.Logger, timing: o.Timing, metadata: o.Metadata,
		disk: o.Disk, started: make(chan struct{}), linked: make(chan struct{}, 1), began: time.Now(),
	}
	pv.health = health.NewMonitor(health.Options{
		Self: o.Self, Unheard: o.Timing.Unheard, Stall: o.Timing.Stall, OnChange: pv.onHealth,
	})
	pv.alive = gossip.NewLiveness(o.Self, o.Timing.Silence, pv.KnownMembers, pv.onAlive)
	pv.peerLog = &peerLog{log: o.Logger, members: pv.KnownMembers, stops: &pv.stops}
	return pv
}

// Start connects the view to the other brokers. Whatever Options.OnAlive and Options.OnHealth use must be ready.
func (pv *View) Start(mux *transport.Mux, ctl *controller.Controller, members *gossip.Membership) {
	pv.mux = mux
	pv.ctl = ctl
	pv.gossip = members
	close(pv.started)
}

func (pv *View) onAlive(node int32, alive bool) {
	if alive {
		pv.peerLog.up(node)
	} else {
		pv.peerLog.down(node)
	}
	pv.opt.OnAlive(node, alive)
}

func (pv *View) onHealth(node int32, from, to health.State) {
	switch {
	case !pv.Alive(node):
		return
	case to.Sick() && !from.Sick():
		pv.peerLog.sick(node, to)
	case from.Sick() && !to.Sick():
		pv.peerLog.works(node)
	}
	pv.opt.OnHealth(to)
}

// Gossip returns the membership, or nil before Start.
func (pv *View) Gossip() *gossip.Membership { return pv.gossip }

// Liveness returns the record of which brokers are up.
func (pv *View) Liveness() *gossip.Liveness { return pv.alive }

// Health returns the record of which brokers work.
func (pv *View) Health() *health.Monitor { return pv.health }

// DiskHung returns the flag that is set while this broker's disk hangs. The caller must only read it.
func (pv *View) DiskHung() *atomic.Bool { return &pv.diskProbe.Hung }

// Linked returns a channel that is signalled when a connection is made or lost. It is for one receiver.
func (pv *View) Linked() <-chan struct{} { return pv.linked }

// Stopping reports whether a broker stops, or has stopped, on purpose.
func (pv *View) Stopping(id int32) bool { return pv.peerLog.stopping(id) }

// ReceiveStop handles wire.KindStopping.
func (pv *View) ReceiveStop(from int32, payload []byte) ([]byte, error) {
	return pv.stops.receive(from, payload)
}

// StopEnd implements partition.Options.StopEnd.
func (pv *View) StopEnd(id int32) time.Time { return pv.stops.end(id) }

// Broker describes a broker, which may be this one. It takes no lock.
func (pv *View) Broker(id int32) health.Broker {
	b := health.Broker{Presence: pv.alive.Presence(id), State: pv.health.State(id)}
	if img, ended := pv.ended.Load(id); ended {
		b.EndedAt = img.(*meta.Image)
	}
	return b
}

// Alive is a shortcut for Broker(id).Alive.
func (pv *View) Alive(id int32) bool { return pv.alive.IsAlive(id) }

// Replicates reports whether it is worth waiting for a broker's replicas. Raft does not need current metadata.
func (pv *View) Replicates(id int32) bool {
	return pv.Alive(id) && pv.health.State(id).Replicates()
}

// Dependable reports whether a survey may count a broker's replicas.
func (pv *View) Dependable(id int32) bool { return pv.Broker(id).Works() && !pv.health.Stalled(id) }

// FaultOf returns why a live broker is not dependable, or "" if no reason is known.
func (pv *View) FaultOf(id int32) string {
	switch state := pv.health.State(id); {
	case state.Sick():
		return state.String()
	case pv.health.Stalled(id):
		return "its disk has not completed a sync for several seconds"
	}
	return ""
}

// AliveAs reports whether a broker is alive and runs on the disk with the given incarnation.
func (pv *View) AliveAs(id int32, incarnation uint64) bool {
	if id == pv.self {
		return incarnation == pv.incarnation
	}
	if !pv.Alive(id) {
		return false
	}
	m, ok := pv.gossip.Member(id)
	return !ok || m.Incarnation == incarnation
}

// Runs reports whether gossip lists a broker as alive. Unlike Alive, it does not depend on a connection, which a broker
// of an unsupported version never gets.
func (pv *View) Runs(id int32) bool {
	m, ok := pv.gossip.Member(id)
	return id == pv.self || (ok && m.Alive)
}

// Placeable returns a function that reports whether a broker is unfenced, alive and not sick in this broker's view.
func (pv *View) Placeable(img *meta.Image) func(int32) bool {
	return func(id int32) bool { return img.Unfenced(id) && pv.Alive(id) && !pv.Broker(id).Sick() }
}

// LiveBrokers returns the IDs of the registered brokers that are up, in ascending order. This broker counts as up.
func (pv *View) LiveBrokers() []int32 {
	ids := slices.Sorted(maps.Keys(pv.metadata.Image().Brokers))
	return slices.DeleteFunc(ids, func(id int32) bool { return id != pv.self && !pv.Alive(id) })
}

func (pv *View) knownBrokers() []int32 {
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
func (pv *View) Controller() int32 {
	if id, ok := pv.ctl.Leader(); ok && pv.Alive(id) {
		return id
	}
	return -1
}

// MajorityLost returns ErrNoMajority with the voters that are down or have empty disks, or nil while enough others are
// left.
func (pv *View) MajorityLost() error {
	v := pv.Voting()
	if err := v.RecoveryError(); err != nil {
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

// RecordLink records that a connection to a broker was made or lost.
func (pv *View) RecordLink(e transport.PeerEvent) {
	pv.links.Store(e.Node, time.Now())
	work.Signal(pv.linked)
	pv.health.Linked(e.Node, e.Up)
	if e.Ended {
		pv.ended.Store(e.Node, pv.metadata.Image())
	} else {
		pv.ended.Delete(e.Node)
	}

	switch {
	case e.Up:
		pv.stops.connected(e.Node)
		pv.alive.SetRefused(e.Node, false)
	case e.Refused:
		pv.alive.SetRefused(e.Node, true)
	}
}

// LinkChanged reports whether the connection to a broker was lost or established after a time.
func (pv *View) LinkChanged(node int32, since time.Time) bool {
	at, ok := pv.links.Load(node)
	return ok && since.Before(at.(time.Time))
}

// IsStarted reports whether Start has been called.
func (pv *View) IsStarted() bool {
	select {
	case <-pv.started:
		return true
	default:
		return false
	}
}

// KnownMembers returns the other brokers according to gossip, or nil before Start.
func (pv *View) KnownMembers() map[int32]gossip.Member {
	if !pv.IsStarted() {
		return nil
	}
	return pv.gossip.Known()
}

// ErrNoMajority means that at least half of the controller's voters are down or have empty disks, so the metadata
// cannot change.
var ErrNoMajority = errors.New("the controller has no majority")
