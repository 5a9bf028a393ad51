package cluster

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

var _ partition.Heartbeats = (*transport.Endpoint)(nil)

var _ partition.Elections = (*transport.Endpoint)(nil)

// openPartition opens or creates one replica of t. A resting replica is opened asleep.
func (n *Node) openPartition(r *replica, t *meta.Topic, bootstrap []partition.Replica, cfg func() config.Topic) (*partition.Partition, error) {
	rest := n.replicas.stateOf(r).rest
	fsys := n.opt.FS
	if rest != restUnwritten {
		var opened func()
		fsys, opened = n.store.opens.begin()
		defer opened()
	}
	var made *staging.Dir
	if rest == restUnwritten {
		made = n.store.opens.stage(r.dir)
		fsys = made
	} else if n.store.isNew(r) {
		made = n.store.opens.stage(r.dir)
		if err := made.Discard(); err != nil { // remains of an earlier attempt
			return nil, err
		}
		fsys = made
	}
	o := n.partitionOptions(r, t, fsys, cfg)
	o.Bootstrap, o.OldMetadata, o.Asleep = bootstrap, r.old, rest == restStored
	if maySleep(t) {
		o.Host = &sleepHost{s: n.sleep, r: r, staged: made}
		o.AppointedEpoch = func() int32 { return n.Image().Appointment(r.key).Epoch }
	}
	if _, ok := o.Machine.(partition.Ledger); ok {
		if err := n.store.folder.MarkQueues(n.opt.FS); err != nil {
			return nil, err
		}
	}
	if rest == restUnwritten {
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

// recoverPartition makes a closed replica the only voter of its group.
func (n *Node) recoverPartition(r *replica, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error {
	fsys, done := n.store.opens.begin()
	defer done()
	o := n.partitionOptions(r, t, fsys, cfg)
	if p := &t.Partitions[r.key.Partition]; p.InitialReplica(r.Self.ID) {
		o.Bootstrap = initialVoters(p) // the replica may never have been written
	}
	return partition.Recover(o, c.Term, c.Last.Term, c.Last.Index)
}

func (n *Node) partitionOptions(r *replica, t *meta.Topic, fsys vfs.FS, cfg func() config.Topic) partition.Options {
	c := n.Config()
	var machine partition.StateMachine
	if n.opt.Machine != nil {
		machine = n.opt.Machine(t, r.key.Partition)
	}
	var shares partition.Shares
	if n.opt.Shares != nil {
		shares = n.opt.Shares(t, r.key.Partition)
	}
	n.replicas.overrule(n.Image, r)
	return partition.Options{
		Machine: machine, Shares: shares, BeforeShares: func() error { return n.store.folder.MarkShares(n.opt.FS) },
		Topic: r.topic, TopicID: r.key.Topic, ID: r.key.Partition, Self: r.Self, Dir: r.dir, FS: fsys,
		Sync: n.store.syncer, Scheduler: &n.store.scheduler, Votes: n.store.votes.Replica(r.Self.ID),
		VotesLost: r.Self.ID < n.store.votes.ForgottenBelow(), Config: cfg, ClockTrusted: n.clock.trusted,
		DiskFull: func() error { return n.diskFull(r) }, DiskTight: n.disk.isTight, Overruled: &r.overruled,
		Memory: n.opt.Memory,
		ReplicationFactor: func() int {
			if _, p, ok := n.Image().Lookup(r.key.Topic, r.key.Partition); ok {
				return p.ReplicationFactor()
			}
			return 0
		},
		DiskReserved: &n.disk.reserved, DiskExhausted: &n.disk.exhausted,
		NewTransport: func(p *partition.Group) (raft.Transport, error) {
			e, err := n.mux.Register(r.Self.Node, r.Self.ID, p)
			if err != nil {
				return nil, err
			}
			e.SetThrottle(func(c transport.Copying) transport.Throttle { return n.throttler.throttleOf(r, cfg, c) })
			r.endpoint.Store(e)
			return e, nil
		},
		OnLeader: func(p *partition.Partition, leading bool, epoch int32) {
			for _, rider := range []any{machine, shares} {
				if leads, ok := rider.(Leading); ok {
					leads.Leads(p, leading, epoch)
				}
			}
			n.onLeader(r, p, leading, epoch)
		},
		TierCache: n.tierer.cache, ShortMoves: func() bool { return n.Config().ShortMoves() },
		OnSettled: func() { n.retention.retainSoon(r) },
		ReplicaLag: func(x partition.Replica) (time.Duration, uint64, bool) {
			match, last, ok := r.progress(x.ID)
			if !ok || last.IsZero() {
				return 0, match, false
			}
			return time.Since(last), match, true
		},
		DiskHung: &n.diskProbe.Hung, Timing: n.timing.Raft(), Logger: n.log, Now: n.opt.Now,
		ReplicaLagMax: c.ReplicaLagTimeMax(), ProducerExpiry: func() time.Duration { return n.Config().ProducerIDExpiration() }, BootID: n.opt.BootID,
	}
}
