package cluster

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/clock"
	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/upkeep"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/tiered"
)

var _ partition.Heartbeats = (*transport.Endpoint)(nil)

var _ partition.Elections = (*transport.Endpoint)(nil)

// opener implements Host. It connects each partition that it opens to the other parts of the broker.
type opener struct {
	local
	metadata  *metaclient.Client
	peers     *peers.View
	clock     *clock.Clock
	sleep     *sleep.Sleeper
	mux       *transport.Mux
	disk      *storage.Disk
	store     *storage.Store
	replicas  *replica.Table
	failover  *failover.Driver
	throttler *moves.Throttler
	retention *upkeep.Retention
	tierCache *tiered.Cache
}

// OpenPartition opens or creates one replica of t. A resting replica is opened asleep.
func (op *opener) OpenPartition(
	r *replica.Local, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic,
) (*partition.Partition, error) {
	state := op.replicas.StateOf(r)
	rest, fsys := state.Rest, op.opt.FS
	if rest != replica.RestUnwritten {
		var opened func()
		fsys, opened = op.store.Opens().Begin()
		defer opened()
	}
	var made *staging.Dir
	if rest == replica.RestUnwritten {
		made = op.store.Opens().Stage(r.Dir)
		fsys = made
	} else if !state.Found && op.store.IsNew(r) {
		made = op.store.Opens().Stage(r.Dir)
		if err := made.Discard(); err != nil { // remains of an earlier attempt
			return nil, err
		}
		fsys = made
	}
	o, err := op.openOptions(r, t, fsys, made, cfg)
	if err != nil {
		return nil, err
	}
	o.Bootstrap, o.OldMetadata, o.Asleep = bootstrap, state.Old, rest == replica.RestStored
	if rest == replica.RestUnwritten {
		return partition.OpenUnwritten(o), nil
	}
	if made == nil {
		return partition.Open(o)
	}
	// Commit the staging directory before the replica gets a transport. Without a transport the replica has
	// acknowledged nothing to other replicas, so losing it in a crash is safe. Each wake gets a new transport.
	transport, commit := o.NewTransport, sync.OnceValue(made.Commit)
	o.NewTransport = func(p *partition.Group) (raft.Transport, error) {
		if err := commit(); err != nil {
			return nil, err
		}
		return transport(p)
	}
	p, err := partition.Open(o)
	if err != nil {
		err = errors.Join(err, made.Discard())
	}
	return p, err
}

// openOptions returns the options of a replica that will serve, and prepares the data directory for it. staged is the
// directory of a new replica, or nil.
func (op *opener) openOptions(
	r *replica.Local, t *meta.Topic, fsys vfs.FS, staged *staging.Dir, cfg func() config.Topic,
) (partition.Options, error) {
	o := op.partitionOptions(r, t, fsys, cfg)
	if locate.MaySleep(t) {
		o.Host = op.sleep.Host(r, staged)
		o.AppointedEpoch = func() int32 { return op.metadata.Image().Appointment(r.Key).Epoch }
	}
	if _, ok := o.Machine.(partition.Ledger); ok {
		return o, op.store.Dir().MarkQueues(op.opt.FS)
	}
	return o, nil
}

// CopyOpener returns the function that creates a new replica from a copy of its sleeping group's log.
func (op *opener) CopyOpener(at *partition.SleepPoint, log *partition.LogCopy) replica.OpenFunc {
	return func(
		r *replica.Local, t *meta.Topic, _ []partition.Replica, cfg func() config.Topic,
	) (*partition.Partition, error) {
		staged := op.store.Opens().Stage(r.Dir)
		o, err := op.openOptions(r, t, staged, staged, cfg)
		if err != nil {
			return nil, err
		}
		return partition.OpenCopy(o, at, log)
	}
}

// RecoverPartition makes a closed replica the only voter of its group.
func (op *opener) RecoverPartition(r *replica.Local, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error {
	fsys, done := op.store.Opens().Begin()
	defer done()
	o := op.partitionOptions(r, t, fsys, cfg)
	if p := &t.Partitions[r.Key.Partition]; p.InitialReplica(r.Self.ID) {
		o.Bootstrap = replica.InitialVoters(p) // the replica may never have been written
	}
	return partition.Recover(o, c.Term, c.Last.Term, c.Last.Index)
}

func (op *opener) partitionOptions(
	r *replica.Local, t *meta.Topic, fsys vfs.FS, cfg func() config.Topic,
) partition.Options {
	c := op.metadata.Config()
	var machine partition.StateMachine
	if op.opt.Machine != nil {
		machine = op.opt.Machine(t, r.Key.Partition)
	}
	var shares partition.Shares
	if op.opt.Shares != nil {
		shares = op.opt.Shares(t, r.Key.Partition)
	}
	op.replicas.Overrule(op.metadata.Image, r)
	return partition.Options{
		Machine: machine, Shares: shares, BeforeShares: func() error { return op.store.Dir().MarkShares(op.opt.FS) },
		Topic: r.Topic, TopicID: r.Key.Topic, ID: r.Key.Partition, Self: r.Self, Dir: r.Dir, FS: fsys,
		Sync: op.store.Syncer(), Scheduler: op.store.Scheduler(), Votes: op.store.Votes().Replica(r.Self.ID),
		VotesLost: r.Self.ID < op.store.Votes().ForgottenBelow(), Config: cfg, ClockTrusted: op.clock.Trusted,
		DiskFull: func() error { return op.peers.CheckDisks(r) }, DiskTight: op.disk.IsTight, Overruled: &r.Overruled,
		Memory:    op.opt.Memory,
		CheckRoom: func(from memory.Pressure) error { return op.peers.CheckReplicaRoom(from, r.Key) },
		ReplicationFactor: func() int {
			if _, p, ok := op.metadata.Image().Lookup(r.Key.Topic, r.Key.Partition); ok {
				return p.ReplicationFactor()
			}
			return 0
		},
		DiskReserved: op.disk.Reserved(), DiskExhausted: op.disk.Exhausted(),
		NewTransport: func(p *partition.Group) (raft.Transport, error) {
			e, err := op.mux.Register(r.Self.Node, r.Self.ID, p)
			if err != nil {
				return nil, err
			}
			e.SetThrottle(func(c transport.Copying) transport.Throttle { return op.throttler.ThrottleOf(r, cfg, c) })
			r.Endpoint.Store(e)
			return e, nil
		},
		OnLeader: func(p *partition.Partition, leading bool, epoch int32) {
			for _, rider := range []any{machine, shares} {
				if leads, ok := rider.(replica.Leading); ok {
					leads.Leads(p, leading, epoch)
				}
			}
			op.sleep.Publisher().OnLeader(r, p, leading, epoch)
		},
		TierCache: op.tierCache, ShortMoves: func() bool { return op.metadata.Config().ShortMoves() },
		OnSettled: func() { op.retention.RetainSoon(r) },
		OnExpired: func(offsets int64) {
			if t := op.metadata.Image().TopicByID(r.Key.Topic); t != nil && op.opt.OnExpired != nil {
				op.opt.OnExpired(t, offsets)
			}
		},
		ReplicaLag: func(x partition.Replica) (time.Duration, uint64, bool) {
			match, last, ok := r.Progress(x.ID)
			if !ok || last.IsZero() {
				return 0, match, false
			}
			return time.Since(last), match, true
		},
		StopEnd:  op.peers.StopEnd,
		DiskHung: op.peers.DiskHung(), Timing: op.timing.Raft(), Logger: op.log, Now: op.opt.Now,
		ReplicaLagMax: c.ReplicaLagTimeMax(), BootID: op.opt.BootID,
		ProducerExpiry: func() time.Duration { return op.metadata.Config().ProducerIDExpiration() },
	}
}

func (op *opener) DeleteVotes(id uint64) error    { return op.store.Votes().Delete(id) }
func (op *opener) ReleaseLog(dir string) error    { return op.store.Journal().Release(dir) }
func (op *opener) ReplicaOpened(r *replica.Local) { op.failover.Opened(&r.Replica) }

func (op *opener) TopicConfig(t *meta.Topic) config.Topic { return op.metadata.TopicConfig(t) }

// The transport finds these optional interfaces only at run time.
var (
	_ transport.Resumer        = (*partition.Group)(nil)
	_ transport.CommitObserver = (*partition.Group)(nil)
)
