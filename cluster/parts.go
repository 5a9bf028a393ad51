package cluster

import (
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/membership"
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
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/cluster/upkeep"
	"github.com/balsa-broker/balsa/cluster/witness"
	"github.com/balsa-broker/balsa/partition"
)

// assembleBase creates the parts that must exist before the transport and the controller group start.
func (n *Node) assembleBase() {
	n.Metadata = metaclient.New(metaclient.Options{
		Self: n.self, ClusterID: n.identity.ClusterID, Logger: n.log,
		Config: n.opt.Config, SecurityEpoch: n.opt.SecurityEpoch, OnClosure: n.opt.OnClosure,
	})
	minFree := func(total int64) int64 { return n.Config().DiskMinFree(total) }
	n.disk = storage.NewDisk(n.opt.FS, n.opt.DataDir, minFree)
	n.peers = peers.New(peers.Options{
		Self: n.self, Incarnation: n.incarnation, Logger: n.log, Timing: n.timing, Now: n.opt.Now,
		Metadata: n.Metadata, Disk: n.disk, Memory: n.opt.Memory, DNSCache: n.opt.DNSCache,
		FS: n.opt.FS, ProbeFile: filepath.Join(n.opt.DataDir, datadir.ProbeFile),
		OnAlive: n.onAlive, OnHealth: n.onHealth,
	})
	n.Credentials = trust.NewRollout(n.opt.Keeper)
	n.clock = clock.New(clock.Options{
		Now: n.opt.Now, Metadata: n.Metadata, Peers: n.peers, Timing: n.timing, Logger: n.log,
	})

	// These register their handlers before they receive their Env.
	n.Repair = repair.NewRepairer()
	n.planner, n.sleepMover = new(moves.Planner), &moves.SleepMover{Queue: replica.NewQueue()}
}

// openWitness reads the history of this disk.
func (n *Node) openWitness() (*witness.Witness, error) {
	return witness.Open(n.ctx, witness.Options{
		Logger: n.log, Timing: n.timing, Now: n.opt.Now, Tasks: n.tasks,
		FS: n.opt.FS, DataDir: n.opt.DataDir, Identity: n.identity,
		Unasked: n.opt.bootstrapsUnasked(), OnFailure: n.opt.OnFailure, Metadata: n.Metadata, Peers: n.peers,
	})
}

// openTemporary creates the table of temporary queues.
func (n *Node) openTemporary() (*temporary.Table, error) {
	return temporary.New(temporary.Options{
		Self: n.self, Logger: n.log, Now: n.opt.Now, RetentionInterval: n.timing.Retention,
		Memory: n.opt.Memory, FS: n.opt.FS, Dir: filepath.Join(n.opt.DataDir, datadir.TemporaryDir),
		Machine: n.opt.Machine, Shares: n.opt.Shares,
		Metadata: n.Metadata, DiskFull: n.disk.IsFull, ClockTrusted: n.clock.Trusted,
	})
}

// openReplicaTable creates the table of the local replicas, which opens none of them yet.
func (n *Node) openReplicaTable() (err error) {
	o := n.opt
	n.opener = opener.New(n.ctx, opener.Options{
		FS: o.FS, Logger: n.log, Timing: n.timing, Now: o.Now, Memory: o.Memory, BootID: o.BootID,
		Machine: o.Machine, Shares: o.Shares, OnExpired: o.OnExpired,
		Metadata: n.Metadata, Peers: n.peers, Clock: n.clock, Mux: n.mux, Disk: n.disk, Store: n.store,
	})

	topics := filepath.Join(o.DataDir, datadir.TopicsDir)
	n.replicas, err = replica.NewTable(n.opener, o.FS, topics, n.self, n.incarnation, n.log)
	return err
}

// assembleCluster creates the parts that deal with the cluster as a whole.
func (n *Node) assembleCluster() {
	md, peers := n.Metadata, n.peers
	md.Start(n.ctl)

	n.Credentials.Env = trust.Env{
		Self: n.self, Incarnation: n.incarnation, Metadata: md, Peers: peers,
		Review: n.mux.Review, Announce: n.announceSecurity, Opens: n.opt.Opens,
	}
	n.Lease = lease.New(n.ctx, lease.Options{
		Self: n.self, Incarnation: n.incarnation, Logger: n.log, Timing: n.timing, Now: n.opt.Now, Tasks: n.tasks,
		Metadata: md, Peers: peers, Controller: n.ctl,
	})
	n.locator = locate.New(locate.Options{
		Self: n.self, Logger: n.log, Timing: n.timing, Tasks: n.tasks,
		Metadata: md, Controller: n.ctl, Peers: peers, Leaders: n.leaders, Temporary: n.temporary,
	})
	n.Admin = admin.New(n.ctx, admin.Options{
		Self: n.self, Logger: n.log, Now: n.opt.Now,
		BootstrapExpect: n.opt.BootstrapExpect, Remote: n.opt.Remote, SecurityEpoch: n.opt.SecurityEpoch,
		Metadata: md, Controller: n.ctl, Peers: peers, Lease: n.Lease, Locator: n.locator, Planner: n.planner,
	})
	n.witness.Start(n.mux, n.ctl, n.Lease)

	n.planner.Env = n.envOfMoves()
	n.planner.Leader = n.locator.LeaderNode
	n.planner.Asleep = n.locator.Asleep
	n.planner.DeleteTopics = n.Admin.DeleteTopics
}

// assembleMembership creates the parts that bring brokers into the cluster and out of it.
func (n *Node) assembleMembership() {
	o := membership.Options{
		Logger: n.log, Timing: n.timing, Tasks: n.tasks,
		FS: n.opt.FS, DataDir: n.opt.DataDir, Identity: n.identity, Registration: n.registration,
		Features: n.opt.Features, Expect: n.opt.BootstrapExpect, Unasked: n.opt.bootstrapsUnasked(),
		Contacted: n.witness.Contacted, Trusted: n.witness.Trusted(), DismissClients: n.opt.DismissClients,
		Metadata: n.Metadata, Controller: n.ctl, Peers: n.peers, Replicas: n.replicas, Planner: n.planner,
	}
	n.bootstrapper = membership.NewBootstrapper(o)
	n.registrar = membership.NewRegistrar(o)
	n.departure = membership.NewDeparture(o)
	n.duties = membership.NewDuties(o, n.bootstrapper)
}

// assembleReplicas creates the parts that work on the local replicas.
func (n *Node) assembleReplicas() {
	md, peers, replicas := n.Metadata, n.peers, n.replicas
	elections := campaigner{Mux: n.mux, self: n.self, metadata: md, replicas: replicas}
	groups := electable{metadata: md, replicas: replicas, ctlReplica: &failover.Replica{
		Self: partition.ReplicaOf(n.identity.Member().ServerID()), Controller: controllerGroup{n.ctl.Election(), md},
	}}
	n.failover = failover.New(elections, replicating{peers}, groups, n.self, n.timing, n.log)
	n.balancer, n.throttler = moves.NewBalancer(n.envOfMoves()), moves.NewThrottler(n.envOfMoves())

	n.sleep = sleep.New(n.ctx, sleep.Options{
		Self: n.self, Logger: n.log, Timing: n.timing, Now: n.opt.Now, Tasks: n.tasks,
		Memory: n.opt.Memory, MaxOpenFiles: n.opt.MaxOpenFiles, MaxAwake: n.opt.MaxAwake,
		Metadata: md, Peers: peers, Locator: n.locator, Disk: n.disk, Store: n.store, Replicas: replicas,
		Leaders: n.leaders, Announcer: n.announce, Failover: n.failover, Balancer: n.balancer,
		Mover: n.sleepMover.Queue, Campaign: elections.TimeoutNow,
	})
	replicas.Newest = md.Image
	n.failover.OnPoll = n.sleep.Polled
	n.announce.OnChange = n.sleep.LeaderChanged

	n.sleepMover.Env, n.sleepMover.Throttler = n.envOfMoves(), n.throttler
	n.sleepMover.Sleeper = moverHost{Sleeper: n.sleep, opener: n.opener}
	n.reassigner = moves.NewReassigner(n.ctx, n.envOfMoves(), n.tasks,
		n.sleep.Publisher().AnnounceChanges, n.sleep.Review)
	n.Repair.Env = repair.Env{
		Self: n.self, Log: n.log, Timing: n.timing, Replicas: replicas, Metadata: md, Peers: peers,
		Probe:  replica.Prober{Replicas: replicas, Peers: peers},
		Leader: n.locator.LeaderNode, Operate: n.Admin.Operate,
	}
	n.Recovery = repair.NewRecoverer(n.Repair, n.ctl, n.leaders, n.opt.Now)

	work := upkeep.Options{
		Logger: n.log, Timing: n.timing, Tasks: n.tasks, Memory: n.opt.Memory, Remote: n.opt.Remote,
		Metadata: md, Peers: peers, Locator: n.locator, Leaders: n.leaders, Disk: n.disk, Replicas: replicas,
	}
	n.retention = upkeep.NewRetention(work)
	n.Tiers = upkeep.NewTierer(work)
	n.scrubber = upkeep.NewScrubber(work)
	n.cleaner = upkeep.NewCleaner(work)
	n.fullFollowers = upkeep.NewFullFollowers(work)

	n.opener.Start(opener.Parts{
		Replicas: replicas, Sleep: n.sleep, Failover: n.failover, Throttler: n.throttler,
		Retention: n.retention, TierCache: n.Tiers.Cache(),
	})
}

// assembleSafety creates the parts that decide whether brokers can stop.
func (n *Node) assembleSafety() {
	o := safety.Options{
		Self: n.self, Incarnation: n.incarnation, Logger: n.log, Timing: n.timing,
		Refusal: n.refusalOf, Serves: n.Serves,
		Metadata: n.Metadata, Controller: n.ctl, Peers: n.peers, Lease: n.Lease, Locator: n.locator, Leaders: n.leaders,
		Sleep: n.sleep, Replicas: n.replicas,
	}
	n.Surveys = safety.NewSurveyor(n.ctx, o)
	n.stopGate = safety.NewStopGate(o, n.Surveys)
	n.availability = safety.NewAvailabilityLog(o)
}

func (n *Node) envOfMoves() moves.Env {
	return moves.Env{
		Self: n.self, Log: n.log, Timing: n.timing, Replicas: n.replicas, Metadata: n.Metadata, Peers: n.peers,
	}
}
