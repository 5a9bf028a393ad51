// Package cluster makes one broker a member of a cluster. It owns the broker's replicas, and opens, moves, repairs,
// recovers, compacts and deletes them as the metadata requires.
//
// This package assembles a Node from its subpackages, which docs/design/cluster.md lists in the order of their imports.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/membership"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/opener"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/repair"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/safety"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/temporary"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/cluster/upkeep"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/cluster/witness"
	"github.com/balsa-broker/balsa/internal/loglevel"
)

// Node is this broker's part of the cluster. It assembles its parts (parts.go), starts and stops them, passes events
// between them (wiring.go, image.go), and answers the most common questions for them (queries.go). No part refers back
// to it. There may be several in one process.
type Node struct {
	Metadata *metaclient.Client
	Admin    *admin.Admin
	Lease    *lease.Lease
	Surveys  *safety.Surveyor
	Tiers    *upkeep.Tierer
	Repair   *repair.Repairer
	Recovery *repair.Recoverer

	Credentials *trust.Rollout

	self        int32
	incarnation uint64 // of the data directory
	opt         *Options
	log         *slog.Logger
	timing      timing.Settings
	ctx         context.Context // ends when the node stops
	tasks       *sync.WaitGroup // goroutines that Close waits for

	// The cluster.
	mux          *transport.Mux
	ctl          *controller.Controller
	gossip       *gossip.Membership
	peers        *peers.View
	clock        *clock.Clock
	bootstrapper *membership.Bootstrapper
	registrar    *membership.Registrar
	duties       *membership.Duties
	departure    *membership.Departure
	stopGate     *safety.StopGate
	availability *safety.AvailabilityLog
	witness      *witness.Witness

	// The leaders of partitions.
	leaders  *leaders.Table
	announce *leaders.Announcer
	locator  *locate.Locator
	failover *failover.Driver

	// The local replicas, and the background work on them.
	store         *storage.Store
	disk          *storage.Disk
	replicas      *replica.Table
	opener        *opener.Opener
	temporary     *temporary.Table
	sleep         *sleep.Sleeper
	balancer      *moves.Balancer
	planner       *moves.Planner
	reassigner    *moves.Reassigner
	sleepMover    *moves.SleepMover
	throttler     *moves.Throttler
	retention     *upkeep.Retention
	scrubber      *upkeep.Scrubber
	cleaner       *upkeep.Cleaner
	fullFollowers *upkeep.FullFollowers

	identity     datadir.Identity // its ClusterID is not updated; use the method ClusterID
	registration meta.Broker
	kafka        atomic.Pointer[ServeForwarded]
	started      chan struct{} // closed when the fields above are set; handlers and callbacks wait for it
	cancel       context.CancelFunc
	once         sync.Once
}

// Start opens the data directory and begins to join the cluster. It returns once the broker listens; Ready reports when
// it has joined. The Node runs until Close, even if ctx ends.
func Start(ctx context.Context, o Options) (_ *Node, err error) {
	o, err = o.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{
		self: o.NodeID, opt: &o, log: o.Logger, timing: o.Timing, tasks: new(sync.WaitGroup),
		leaders: leaders.NewTable(), started: make(chan struct{}),
	}
	n.store, err = storage.Open(storage.Options{
		FS: o.FS, DataDir: o.DataDir, Logger: o.Logger, OnFailure: o.OnFailure,
		ReserveBytes: o.ReserveBytes, JournalFrom: o.JournalFrom, JournalGrows: o.JournalGrows, VoteStore: o.VoteStore,
	})
	if err != nil {
		return nil, err
	}
	n.ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		if err != nil {
			_ = n.release(n.store.LastStop()) // a failed start has opened no replica
		}
	}()
	if n.identity, err = datadir.Load(o.FS, o.DataDir, o.NodeID); err != nil {
		return nil, err
	}
	n.incarnation = n.identity.Incarnation
	if o.Keeper == nil {
		if o.Keeper, err = OpenKeeper(ctx, o); err != nil {
			return nil, err
		}
	}
	if err = o.Keeper.Save(); err != nil {
		return nil, err
	}
	n.assembleBase()
	if n.witness, err = n.openWitness(); err != nil {
		return nil, err
	}
	if n.temporary, err = n.openTemporary(); err != nil {
		return nil, err
	}
	if err = n.listen(); err != nil {
		return nil, err
	}
	if err = n.store.OpenJournal(o.Config, n.disk.IsTight); err != nil {
		return nil, err
	}
	if err = n.store.OpenVotes(n.ClusterID() != ""); err != nil {
		return nil, err
	}
	if err = n.demoteOutdatedDisk(); err != nil {
		return nil, err
	}
	if err = n.openReplicaTable(); err != nil {
		return nil, err
	}
	if n.ctl, err = n.openController(); err != nil {
		return nil, err
	}
	n.assembleCluster()
	n.assembleMembership()
	n.assembleReplicas()
	n.assembleSafety()
	if err = n.join(ctx); err != nil {
		return nil, err
	}
	n.peers.Start(n.mux, n.ctl, n.gossip)
	close(n.started)
	n.startLoops()
	n.registerMetrics()
	return n, nil
}

// startLoops starts the background work of all parts.
func (n *Node) startLoops() {
	for _, loop := range []func(context.Context){
		n.bootstrapper.Run, n.imageLoop, n.registrar.Run, n.duties.Run, n.peers.PingLoop,
		n.bootstrapper.CheckRecovery, n.Credentials.Run, n.witness.Run,
		n.sleep.Publisher().Run, n.reassigner.Run, n.locator.Run, n.availability.Run,
		n.balancer.RebalanceLoop, n.planner.AutoRebalanceLoop, n.balancer.DrainLoop, n.retention.Run, n.diskLoop,
		n.Recovery.OverruleLoop, n.Repair.Run, n.scrubber.Run, n.cleaner.Run, n.Recovery.Run, n.clock.Run,
		n.Lease.Run, n.failover.Run, n.temporary.Run, n.sleep.Run, n.sleep.Start, n.sleep.Watch,
		n.Tiers.Run, n.peers.ProbeDisk, n.Surveys.Run, n.sleepMover.Run, n.departure.Run,
	} {
		n.tasks.Go(func() { loop(n.ctx) })
	}
	n.tasks.Go(func() { n.disk.Watch(n.ctx, n.timing.Disk) })
	n.tasks.Go(func() {
		select {
		case <-n.ctl.Failed():
			go n.opt.OnFailure(n.ctl.Err()) // OnFailure may call Close, which waits for this goroutine
		case <-n.ctx.Done():
		}
	})
}

// listen starts the transport.
func (n *Node) listen() error {
	l, err := n.opt.Listen(n.opt.ClusterListen)
	if err != nil {
		return fmt.Errorf("cluster: --cluster-listen %s: %w", n.opt.ClusterListen, err)
	}
	n.registration = meta.Broker{
		ID: n.self, Incarnation: n.incarnation, Rack: n.opt.Rack, Version: n.opt.Version, Listeners: n.opt.Listeners,
		ClusterAddr: advertised(n.opt.ClusterAdvertise, l.Addr()),
	}
	to := transport.Options{
		Node: n.self, Incarnation: n.incarnation, ClusterID: n.ClusterID, Version: n.opt.Version, Listener: l,
		Resolve: n.peers.Resolve, Dial: n.opt.Dial, OnPeer: n.onPeer, Relay: n.peers.MayRelay,
		Replicates: n.peers.Replicates, Logger: n.log, Stopping: n.peers.Stopping, Memory: n.opt.Memory,
		VitalKinds:    []wire.Kind{wire.KindVersion, wire.KindPing, wire.KindRound, wire.KindTerms},
		ElectionKinds: []wire.Kind{wire.KindRound},
		Heartbeat:     n.timing.Gather, Repeat: n.timing.Repeat, PingInterval: n.timing.ConnPing, SilenceTimeout: n.timing.ConnSilence,
	}
	to.Shortcut = n.peers.Shortcut
	to.Witness = n.witness
	secureTransport(&to, n.opt, n.registration.ClusterAddr)
	n.mux, err = transport.New(to)
	if err != nil {
		_ = l.Close()
		return err
	}
	n.announce = leaders.NewAnnouncer(n.ctx, n.mux, n.peers.Liveness(), n.leaders, n.self, n.timing, n.resigned, n.log)
	n.registerHandlers()
	return nil
}

// join starts gossip.
func (n *Node) join(ctx context.Context) error {
	g, err := gossip.Start(ctx, gossip.Options{
		Self: gossip.Member{
			Node: n.self, Incarnation: n.incarnation, Generation: n.identity.Generation, Run: gossip.NewRun(),
			ClusterAddr: n.registration.ClusterAddr,
			Rack:        n.opt.Rack, Version: n.opt.Version, ClusterID: n.ClusterID(), Expect: n.opt.BootstrapExpect,
			HasState: n.ctl.HasState(),
			Security: securityTag(n.opt.Keeper.Stage()), CachedName: n.opt.DNSCache > 0,
		},
		Listen: n.opt.GossipListen, Advertise: n.opt.GossipAdvertise, Join: n.opt.Join, Hints: gossip.LoadHints(n.opt.FS, n.opt.DataDir),
		Timing: n.timing, Logger: loglevel.For(n.log, loglevel.Gossip), Transport: n.opt.GossipTransport,
		Encryption: gossipEncryption(n.opt, n.log), OnToken: n.opt.Keeper.ServeToken,
		Keys: func() gossip.Keys { return gossipKeys(n.opt.Keeper.GossipKeys()) },
		OnChange: func(int32) {
			if n.peers.IsStarted() {
				n.peers.Liveness().Update()
			}
		},
		OnHints: func(h map[int32]gossip.Hint) {
			if err := gossip.SaveHints(n.opt.FS, n.opt.DataDir, h); err != nil {
				n.log.Warn("Saving the brokers' addresses", "err", err)
			}
		},
	})
	if err != nil {
		return err
	}
	n.gossip = g
	return nil
}

// Addresses returns the advertised cluster and gossip addresses.
func (n *Node) Addresses() (clusterAddr, gossipAddr string) {
	return n.registration.ClusterAddr, n.gossip.Addr
}

// AwaitStop returns when this broker can stop without interrupting the cluster, when further waiting is useless, or
// when ctx ends. The broker works as usual meanwhile. The caller must then stop it, because the others wait for that.
func (n *Node) AwaitStop(ctx context.Context) { n.stopGate.Await(ctx) }

// HandOver transfers the leadership of all partitions and of the controller group to other brokers. It is the first
// step of a graceful shutdown. The broker keeps serving meanwhile.
func (n *Node) HandOver(ctx context.Context) {
	n.stopGate.Claim()
	n.sleep.HandOver(ctx)
	n.balancer.HandOverAll(ctx)
	img := n.Image()
	for _, drained := range []bool{false, true} {
		for _, m := range n.ctl.Members() {
			if !m.Voter || m.Node == n.self || !n.Broker(m.Node).Works() || !n.ctl.Follows(m.Member) ||
				img.Draining(m.Node) != drained {
				continue
			}
			ctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
			defer cancel()
			if err := n.ctl.HandOver(ctx, m.Member); err != nil {
				n.log.Debug("Transferring the controller's leadership", "err", err)
			}
			return
		}
	}
}

// Close shuts the node down gracefully. It transfers leadership until ctx ends, announces that it is leaving, and
// closes every replica cleanly.
func (n *Node) Close(ctx context.Context) error {
	var err error
	n.once.Do(func() {
		n.HandOver(ctx)
		n.witness.MarkStop()
		n.peers.Broadcast(wire.KindStopping, nil)
		n.gossip.Leave()
		err = n.stop(datadir.CleanStop)
	})
	return err
}

// Kill simulates a crash as far as possible within a process: the other brokers only see broken connections. It is for
// tests and `balsa dev`.
func (n *Node) Kill() {
	n.once.Do(func() {
		_ = n.mux.Close()
		n.gossip.Kill()
		_ = n.stop(datadir.UncleanStop)
	})
}

// stop ends the background loops and closes all components, each before the components that it depends on.
func (n *Node) stop(kind datadir.Stop) error {
	n.cancel()
	n.tasks.Wait()
	n.announce.Wait()
	err := n.replicas.CloseAll()
	if err != nil {
		kind = datadir.UncleanStop
	}
	return errors.Join(err, n.release(kind))
}

// release closes whatever Start has opened so far. If that succeeds, it records the kind of stop for the next start.
func (n *Node) release(kind datadir.Stop) error {
	n.cancel()
	var errs []error
	if n.gossip != nil {
		n.gossip.Kill()
	}
	if n.ctl != nil {
		errs = append(errs, n.ctl.Close())
	}
	if n.mux != nil {
		errs = append(errs, n.mux.Close())
	}
	return n.store.Close(kind, errors.Join(errs...))
}
