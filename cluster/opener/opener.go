// Package opener builds the partition of a local replica, and connects it to the other parts of the broker. It is the
// only place that fills in partition.Options for a replicated partition.
package opener

import (
	"context"
	"errors"
	"log/slog"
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
	"github.com/balsa-broker/balsa/cluster/timing"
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

// Options holds what exists before the replica table. The fields without a comment are passed to every partition,
// and are described in partition.Options.
type Options struct {
	FS     vfs.FS
	Logger *slog.Logger
	Timing timing.Settings
	Now    func() time.Time
	Memory *memory.Budget
	BootID string

	// Machine and Shares create the state machine and the share group state of a replica. OnExpired receives the number
	// of offsets that retention has deleted. All are optional.
	Machine   func(t *meta.Topic, partition int32) partition.StateMachine
	Shares    func(t *meta.Topic, partition int32) partition.Shares
	OnExpired func(t *meta.Topic, offsets int64)

	Metadata *metaclient.Client
	Peers    *peers.View
	Clock    *clock.Clock
	Mux      *transport.Mux
	Disk     *storage.Disk
	Store    *storage.Store
}

// Parts holds the replica table and the parts that depend on it.
type Parts struct {
	Replicas  *replica.Table
	Sleep     *sleep.Sleeper
	Failover  *failover.Driver
	Throttler *moves.Throttler
	Retention *upkeep.Retention
	TierCache *tiered.Cache // nil if the broker has no object store
}

// Opener implements replica.Host. It is safe for concurrent use after Start.
type Opener struct {
	opt      Options
	ctx      context.Context // ends when the broker stops
	metadata *metaclient.Client
	peers    *peers.View
	clock    *clock.Clock
	mux      *transport.Mux
	disk     *storage.Disk
	store    *storage.Store

	// These are set by Start.
	replicas  *replica.Table
	sleep     *sleep.Sleeper
	failover  *failover.Driver
	throttler *moves.Throttler
	retention *upkeep.Retention
	tierCache *tiered.Cache
}

// New returns the host for a new replica table. Restores end with ctx.
func New(ctx context.Context, o Options) *Opener {
	return &Opener{
		opt: o, ctx: ctx, metadata: o.Metadata, peers: o.Peers, clock: o.Clock, mux: o.Mux, disk: o.Disk,
		store: o.Store,
	}
}

// Start must be called before the table opens a replica.
func (op *Opener) Start(p Parts) {
	op.replicas = p.Replicas
	op.sleep = p.Sleep
	op.failover = p.Failover
	op.throttler = p.Throttler
	op.retention = p.Retention
	op.tierCache = p.TierCache
}

// OpenPartition opens or creates one replica of t. A resting replica is opened asleep.
func (op *Opener) OpenPartition(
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
func (op *Opener) openOptions(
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
func (op *Opener) CopyOpener(at *partition.SleepPoint, log *partition.LogCopy) replica.OpenFunc {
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

// KindOf implements replica.Host.
func (op *Opener) KindOf(
	img *meta.Image, r *replica.Local, t *meta.Topic, found bool,
) (replica.RestKind, *partition.SleepPoint) {
	return op.sleep.KindOf(img, r, t, found)
}

// BeforeUse implements replica.Host.
func (op *Opener) BeforeUse(r *replica.Local, p *partition.Partition) { op.sleep.BeforeUse(r, p) }

// RecoverPartition makes a closed replica the only voter of its group.
func (op *Opener) RecoverPartition(r *replica.Local, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error {
	fsys, done := op.store.Opens().Begin()
	defer done()
	o := op.partitionOptions(r, t, fsys, cfg)
	if p := &t.Partitions[r.Key.Partition]; p.InitialReplica(r.Self.ID) {
		o.Bootstrap = replica.InitialVoters(p) // the replica may never have been written
	}
	return partition.Recover(o, c.Term, c.Last.Term, c.Last.Index)
}

func (op *Opener) partitionOptions(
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
		Memory: op.opt.Memory, Team: t.VHost(),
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
		DiskHung: op.peers.DiskHung(), Timing: op.opt.Timing.Raft(), Logger: op.opt.Logger, Now: op.opt.Now,
		ReplicaLagMax: c.ReplicaLagTimeMax(), BootID: op.opt.BootID,
		ProducerExpiry: func() time.Duration { return op.metadata.Config().ProducerIDExpiration() },
	}
}

func (op *Opener) DeleteVotes(id uint64) error    { return op.store.Votes().Delete(id) }
func (op *Opener) ReleaseLog(dir string) error    { return op.store.Journal().Release(dir) }
func (op *Opener) ReplicaOpened(r *replica.Local) { op.failover.Opened(&r.Replica) }

func (op *Opener) TopicConfig(t *meta.Topic) config.Topic { return op.metadata.TopicConfig(t) }

// The transport finds these optional interfaces only at run time.
var (
	_ transport.Resumer        = (*partition.Group)(nil)
	_ transport.CommitObserver = (*partition.Group)(nil)
)
