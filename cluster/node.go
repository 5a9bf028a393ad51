// Package cluster makes one broker a member of a cluster. It owns the broker's replicas, and opens, moves, repairs,
// recovers, compacts and deletes them as the metadata requires.
//
// Its subpackages provide membership (gossip), the table of partition leaders (leaders), fast elections (failover) and
// the replicated metadata (controller, meta).
package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// Node is this broker's part of the cluster. There may be several in one process.
type Node struct {
	// Components that carry out an operator's commands.
	Repair   *Repairer
	Recovery *Recoverer
	Balancer *Balancer

	opt      Options
	self     int32
	log      *slog.Logger
	timing   timing.Settings
	identity datadir.Identity       // its ClusterID is not updated; use the field cluster
	cluster  atomic.Pointer[string] // the cluster ID, once known
	config   atomic.Pointer[config.Broker]
	settings followedSettings

	store        storage
	mux          *transport.Mux
	ctl          *controller.Controller
	ctlReplica   *failover.Replica // ctl, as the failover driver sees it
	gossip       *gossip.Membership
	alive        *gossip.Liveness
	health       *health.Monitor
	peerLog      *peerLog
	diskProbe    health.DiskProbe
	leaders      *leaders.Table
	announce     *leaders.Announcer
	failover     *failover.Driver
	replicas     *replicaTable
	sleep        *sleeper
	temporary    temporaryTable
	bootstrapper *bootstrapper
	disk         *diskGuard
	clock        clusterClock
	lease        metadataLease
	holders      leaseHolders

	reassigner *reassigner
	planner    *planner
	retention  *retention
	tierer     *tierer
	scrubber   *scrubber
	cleaner    *cleaner
	throttler  *throttler
	appointer  *appointer
	surveys    *surveyor

	kafka     atomic.Pointer[ServeForwarded]
	onChange  atomic.Pointer[func(context.Context)]
	won, lost atomic.Uint64 // how often a local replica gained or lost leadership

	registration meta.Broker
	features     map[string]meta.FeatureRange // supported by this broker
	registered   atomic.Bool                  // the controller has accepted this process's registration

	started chan struct{} // closed when the fields above are set; handlers and callbacks wait for it
	links   sync.Map      // broker ID -> when its connection was last lost or established
	ended   sync.Map      // broker ID -> the *meta.Image when its process was found to have ended
	linked  chan struct{} // signalled when the map links changes

	mu       sync.Mutex // guards refused and imageErr
	refused  error      // result of the last registration
	imageErr error

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	once   sync.Once
}

// Leader is the leader of a partition, as announced by that leader. The announcement with the highest epoch applies.
type Leader struct {
	Node  int32
	Epoch int32
}

// Start opens the data directory and begins to join the cluster. It returns once the broker listens; Ready reports when
// it has joined. The Node runs until Close, even if ctx ends.
func Start(ctx context.Context, o Options) (_ *Node, err error) {
	o, err = o.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{
		opt: o, self: o.NodeID, log: o.Logger, timing: o.Timing, leaders: leaders.NewTable(),
		started: make(chan struct{}), linked: make(chan struct{}, 1),
	}
	n.lease.wallClock = o.Now
	n.clock.origin, n.clock.peers = time.Now(), map[int32]clockRange{}
	n.clock.limit = func() time.Duration { return n.Config().ClockMaxOffset() }
	n.clock.alive = func() []int32 { return n.alive.Peers() }
	topics := filepath.Join(o.DataDir, datadir.TopicsDir)
	n.store = storage{
		opt: &n.opt, log: n.log, syncer: segment.NewSyncer(0), syncTimes: newSyncTimes(),
		opens: &openSync{fs: o.FS, dir: topics},
	}
	n.store.syncer.OnSync = func(d time.Duration) { n.store.syncTimes.Observe(d.Seconds()) }
	n.ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	n.config.Store(o.Config)
	if err := o.FS.MkdirAll(o.DataDir, 0o755); err != nil {
		return nil, fmt.Errorf("cluster: --data-dir %s: %w", o.DataDir, err)
	}
	if n.store.folder, err = datadir.Lock(o.DataDir); err != nil {
		return nil, err
	}
	lastStop := n.store.beginRun()
	defer func() {
		if err != nil {
			_ = n.release(lastStop) // a failed start has opened no replica
		}
	}()
	if n.identity, err = datadir.Load(o.FS, o.DataDir, o.NodeID); err != nil {
		return nil, err
	}
	if id := n.identity.ClusterID; id != "" {
		n.cluster.Store(&id)
	}
	n.disk = &diskGuard{fs: o.FS, dir: o.DataDir, minFree: func(total int64) int64 { return n.Config().DiskMinFree(total) }}
	n.sleep = newSleeper(n)
	if err = n.initTemporary(); err != nil {
		return nil, err
	}
	if err = n.listen(); err != nil {
		return nil, err
	}
	if n.store.journal, err = n.store.openJournal(o.Config, n.disk.isTight); err != nil {
		return nil, err
	}
	if n.store.votes, err = n.store.openVotes(n.ClusterID() != ""); err != nil {
		return nil, err
	}
	if n.replicas, err = newReplicaTable(n, o.FS, topics, n.self, n.identity.Incarnation, n.log); err != nil {
		return nil, err
	}
	n.failover = failover.New(campaigner{n.mux, n}, replicating{n}, electable{n}, n.self, n.timing, n.log)
	n.replicas.sleep, n.replicas.newest = n.sleep, n.Image
	n.failover.OnPoll = n.sleep.starts.polled
	if n.ctl, err = n.openController(); err != nil {
		return nil, err
	}
	n.ctlReplica = n.newControllerReplica()
	n.newComponents()
	n.appointer = &appointer{node: n, pending: make(chan struct{}, 1)}
	n.surveys = newSurveyor(n)
	if err = n.join(ctx); err != nil {
		return nil, err
	}
	close(n.started)
	for _, loop := range []func(context.Context){
		n.bootstrapLoop, n.imageLoop, n.registerLoop, n.controllerLoop, n.pingLoop, n.leadersLoop, n.reassigner.run,
		n.appointer.run, newAvailabilityLog(n).run,
		n.Balancer.rebalanceLoop, n.planner.autoRebalanceLoop, n.Balancer.drainLoop, n.retention.run, n.diskLoop,
		n.Recovery.overruleLoop, n.Repair.run, n.scrubber.run, n.cleaner.run, n.Recovery.run, n.clockLoop, n.leaseLoop,
		n.failover.Run, n.temporaryLoop, n.sleep.run, n.sleep.start, n.sleep.watch, n.tierer.run,
	} {
		n.wg.Go(func() { loop(n.ctx) })
	}
	n.wg.Go(func() { n.disk.watch(n.ctx, n.timing.Disk) })
	n.wg.Go(func() { n.probeDisk(n.ctx) })
	n.wg.Go(func() { n.surveys.run(n.ctx) })
	n.wg.Go(func() {
		select {
		case <-n.ctl.Failed():
			go n.opt.OnFailure(n.ctl.Err()) // OnFailure may call Close, which waits for this goroutine
		case <-n.ctx.Done():
		}
	})
	n.registerMetrics()
	return n, nil
}

// listen starts the transport.
func (n *Node) listen() error {
	l, err := n.opt.Listen(n.opt.ClusterListen)
	if err != nil {
		return fmt.Errorf("cluster: --cluster-listen %s: %w", n.opt.ClusterListen, err)
	}
	n.registration = meta.Broker{
		ID: n.self, Incarnation: n.identity.Incarnation, Rack: n.opt.Rack, Version: n.opt.Version, Listeners: n.opt.Listeners,
		ClusterAddr: advertised(n.opt.ClusterAdvertise, l.Addr()),
	}
	n.features = map[string]meta.FeatureRange{
		meta.FeatureMetadata: {Min: meta.MetadataLevel, Max: meta.MetadataLevel}, meta.FeatureBalsa: {Max: meta.BalsaLevel},
	}
	maps.Copy(n.features, n.opt.Features)
	n.alive = gossip.NewLiveness(n.self, n.timing.Silence, n.knownMembers, n.onAlive)
	n.health = n.newHealthMonitor()
	n.peerLog = &peerLog{log: n.log, members: n.knownMembers}
	to := transport.Options{
		Node: n.self, Incarnation: n.identity.Incarnation, ClusterID: n.ClusterID, Version: n.opt.Version, Listener: l,
		Resolve: n.resolve, Dial: n.opt.Dial, OnPeer: n.onPeer, Relay: n.mayRelay, Replicates: n.replicates, Logger: n.log,
		Stopping: n.peerLog.stopping, Memory: n.opt.Memory,
		VitalKinds:    []wire.Kind{wire.KindVersion, wire.KindPing, wire.KindRound, wire.KindTerms},
		ElectionKinds: []wire.Kind{wire.KindRound},
		Heartbeat:     n.timing.Gather, Repeat: n.timing.Repeat, PingInterval: n.timing.ConnPing, SilenceTimeout: n.timing.ConnSilence,
	}
	secureTransport(&to, &n.opt)
	n.mux, err = transport.New(to)
	if err != nil {
		_ = l.Close()
		return err
	}
	n.announce = leaders.NewAnnouncer(n.ctx, n.mux, n.alive, n.leaders, n.self, n.timing, n.resigned, n.log)
	n.announce.OnChange = n.sleep.leaderChanged
	n.announce.Incremental = func() bool { return supportsSleep(n.Image()) }
	handle := func(k wire.Kind, f func(from int32, payload []byte) ([]byte, error)) {
		n.OnCall(k, func(_ context.Context, from int32, payload []byte) ([]byte, error) { return f(from, payload) })
	}
	handle(wire.KindPing, func(from int32, b []byte) ([]byte, error) {
		n.disk.recordPing(from, b)
		if len(b) > 1 {
			n.health.Pinged(from, health.ParseReport(b[2:]))
			n.sleep.recordOffer(from, min(offer(b[1]), offerReady))
		} else {
			n.health.Pinged(from, nil)
		}
		return binary.BigEndian.AppendUint64(nil, uint64(n.opt.Now().UnixMicro())), nil
	})
	handle(wire.KindRound, func(_ int32, b []byte) ([]byte, error) { return n.failover.Answer(b) })
	handle(wire.KindAnnounce, func(_ int32, b []byte) ([]byte, error) { return n.announce.Receive(b) })
	handle(wire.KindPull, func(_ int32, b []byte) ([]byte, error) { return n.announce.AnswerPull(b) })
	handle(wire.KindChanges, func(_ int32, b []byte) ([]byte, error) { return n.announce.AnswerChanges(b) })
	handle(wire.KindTerms, func(_ int32, b []byte) ([]byte, error) { return n.sleep.terms.answer(b) })
	handle(wire.KindStopping, n.peerLog.receiveStop)
	handle(wire.KindDigest, n.announce.AnswerDigest)
	handle(wire.KindDamages, func(from int32, b []byte) ([]byte, error) { return n.Repair.receiveFailures(from, b) })
	handle(wire.KindBootstrap, func(int32, []byte) ([]byte, error) { return json.Marshal(n.bootstrapView()) })
	handle(wire.KindRecovery, func(_ int32, b []byte) ([]byte, error) { return n.replicas.answerReports(b) })
	handle(wire.KindConfirm, func(_ int32, b []byte) ([]byte, error) { return n.answerConfirm(b) })
	handle(wire.KindCleaned, func(_ int32, b []byte) ([]byte, error) { return n.cleaner.answerCleaned(b) })
	handle(wire.KindThrottle, func(_ int32, b []byte) ([]byte, error) { return n.throttler.answerThrottle(b) })
	handle(wire.KindOffsets, func(_ int32, b []byte) ([]byte, error) { return n.answerOffsets(b) })
	calls.Serve(n,
		methodLag.Handler(n.answerLags),
		methodDamaged.HandlerFrom(func(_ context.Context, from int32, d damageReport) (damageAnswer, error) {
			return n.Repair.answerDamaged(n.ctx, from, d), nil
		}),
		methodRebuild.Handler(func(_ context.Context, q rebuildRequest) (api.Rebuild, error) {
			return n.Repair.answerRebuild(n.ctx, q)
		}),
	)
	n.mux.Handle(wire.KindKafka, n.answerForwarded)
	n.mux.Handle(wire.KindVersion, n.answerVersion)
	return nil
}

// join starts gossip.
func (n *Node) join(ctx context.Context) error {
	n.bootstrapper = newBootstrapper(n.identity.Member(), n.opt.BootstrapExpect)
	g, err := gossip.Start(ctx, gossip.Options{
		Self: gossip.Member{
			Node: n.self, Incarnation: n.identity.Incarnation, Generation: n.identity.Generation, Run: gossip.NewRun(), ClusterAddr: n.registration.ClusterAddr,
			Rack: n.opt.Rack, Version: n.opt.Version, ClusterID: n.ClusterID(), Expect: n.opt.BootstrapExpect,
			HasState: n.ctl.HasState(),
			Security: securityTag(n.opt.Config),
		},
		Listen: n.opt.GossipListen, Advertise: n.opt.GossipAdvertise, Join: n.opt.Join, Hints: gossip.LoadHints(n.opt.FS, n.opt.DataDir),
		Timing: n.timing, Logger: loglevel.For(n.log, loglevel.Gossip), Transport: n.opt.GossipTransport, Encryption: gossipEncryption(n.opt.Config, n.log),
		OnChange: func(int32) {
			if n.isStarted() {
				n.alive.Update()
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

// Close shuts the node down gracefully. It transfers leadership until ctx ends, announces that it is leaving, and
// closes every replica cleanly.
func (n *Node) Close(ctx context.Context) error {
	var err error
	n.once.Do(func() {
		n.HandOver(ctx)
		for _, id := range n.alive.Peers() {
			n.mux.Notify(id, wire.KindStopping, nil)
		}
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
	n.wg.Wait()
	n.announce.Wait()
	err := n.replicas.closeAll()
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
	if n.store.journal != nil {
		errs = append(errs, n.store.journal.Close())
	}
	if n.store.votes != nil {
		errs = append(errs, n.store.votes.Close())
	}
	if n.store.folder != nil {
		if errors.Join(errs...) == nil {
			n.store.recordStop(kind)
		}
		n.store.folder.Release()
	}
	return errors.Join(errs...)
}

// Self is this broker's id.
func (n *Node) Self() int32 { return n.self }

// Damaged is Repairer.Damaged, for the front ends.
func (n *Node) Damaged(node int32) []api.ReplicaFailure { return n.Repair.Damaged(node) }

// ElectPreferred is Balancer.ElectPreferred, for the front ends.
func (n *Node) ElectPreferred(ctx context.Context, t *meta.Topic, part int32) error {
	return n.Balancer.ElectPreferred(ctx, t, part)
}

// Image returns the newest metadata that this broker has.
func (n *Node) Image() *meta.Image { return n.ctl.Image() }

var errOldMetadata = errors.New("this broker has not reached the controller since it started: try again, or use " +
	"another broker")

// currentImage returns the newest image, or errOldMetadata until the broker has registered. Before the registration,
// the image may lack changes that were made while this broker was down.
func (n *Node) currentImage() (*meta.Image, error) {
	if !n.registered.Load() {
		return nil, errOldMetadata
	}
	return n.Image(), nil
}

// Config returns an immutable snapshot of the broker's configuration, including dynamic settings.
func (n *Node) Config() *config.Broker { return n.config.Load() }

// Memory returns the broker's memory budget.
func (n *Node) Memory() *memory.Budget { return n.opt.Memory }

// Alive reports whether a broker is alive, as far as this one knows.
func (n *Node) Alive(id int32) bool { return n.alive.IsAlive(id) }

// Silent reports whether a broker still counts as alive but has just stopped sending pings, so that a request to it may
// time out. A broker stops being silent when it responds or is declared down. If other brokers can still reach it, it
// stops being silent after a few seconds.
func (n *Node) Silent(id int32) bool { return n.alive.Silent(id) }

// DownSince returns when a broker went down. The time is known only if this broker saw it alive before.
func (n *Node) DownSince(id int32) (at time.Time, known bool) { return n.alive.DownSince(id) }

// Partition returns the local replica of a partition, if that replica exists and is open or sleeps. It does not wake
// the replica, but may have to read its files.
func (n *Node) Partition(t meta.TopicID, p int32) (*partition.Partition, bool) {
	r, ok := n.replicas.find(meta.PartitionKey{Topic: t, Partition: p})
	if !ok {
		return n.temporaryPartition(t, p)
	}
	pt := n.replicas.load(r)
	if pt == nil {
		return nil, false
	}
	n.sleep.standIfDue(r, pt)
	return pt, true
}

// ReplicaError returns the reason why the local replica of a partition is not open. It is nil if there is no local
// replica or no error.
func (n *Node) ReplicaError(t meta.TopicID, p int32) error {
	r, ok := n.replicas.find(meta.PartitionKey{Topic: t, Partition: p})
	if !ok {
		return nil
	}
	n.replicas.mu.RLock()
	defer n.replicas.mu.RUnlock()
	return r.err
}

// ClusterID is "" until the broker belongs to a cluster.
func (n *Node) ClusterID() string {
	if id := n.cluster.Load(); id != nil {
		return *id
	}
	return ""
}
