package partition

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// Options configure a replica.
type Options struct {
	Topic   string
	TopicID [16]byte
	Team    string // the virtual host that owns the topic; see Scheduler
	ID      int32  // partition number
	Self    Replica
	// Bootstrap lists the voters of a partition that is being created, including Self. It is nil if the replica already
	// exists or joins later as a learner (safety rule 1).
	Bootstrap []Replica
	Dir       string
	FS        vfs.FS
	Sync      *segment.Syncer
	Scheduler *Scheduler // shared by the replicas of a broker; if it is nil, no proposal waits for a round
	Votes     raft.StableStore
	// VotesLost means that the vote store was lost and recreated after this replica was placed here. The replica may
	// then have voted although the store has no record of it (safety rule 1).
	VotesLost bool
	// OldMetadata means that the metadata that assigns the replica to this broker may be from before the broker
	// started. See ErrChosen.
	OldMetadata bool
	// NewTransport registers the replica with the broker's transport. The argument is its transport.Group.
	NewTransport func(g *Group) (raft.Transport, error)
	Config       func() config.Topic
	// AppointedEpoch returns the highest leader epoch with which a stand-in was appointed, or 0. It may be nil.
	AppointedEpoch func() int32
	// ReplicationFactor returns the number of replicas in the metadata, which caps min.insync.replicas. If it is nil
	// or returns 0, there is no cap.
	ReplicationFactor func() int
	// DiskFull returns an error that wraps ErrDiskFull while produce requests must be rejected for lack of disk space
	// (safety rule 14).
	DiskFull func() error
	// DiskReserved is set while the remaining disk space is reserved for commands (safety rule 14). A follower then
	// rejects client batches, and the leader resends them later. It may be nil.
	DiskReserved *atomic.Bool
	// DiskExhausted is set while so little of the reserve is left that a follower also rejects the client batches that
	// cannot be committed without it. It may be nil.
	DiskExhausted *atomic.Bool
	// DiskHung is set while the disk completes no sync. A stand-in then does not serve. It may be nil.
	DiskHung *atomic.Bool
	// Overruled is set while a recovery continues the partition from another replica's log (safety rule 13). The leader
	// then rejects all appends, because they would be lost. It may be nil.
	Overruled *atomic.Bool
	// DiskTight reports that the disk is nearly full, so segments should preallocate as little as possible.
	DiskTight func() bool
	// CheckRoom returns an error if the memory of a broker with a replica has reached a pressure. It may be nil.
	CheckRoom func(from memory.Pressure) error
	// ClockTrusted returns an error if now, this broker's time, cannot be trusted. It is checked before anything is
	// deleted or expired by age (safety rule 19). By default the clock is trusted.
	ClockTrusted func(now time.Time) error
	// OnLeader is called, in order, when this replica becomes the serving leader (after its barrier is applied) and
	// when it stops being one. That includes a stand-in (see Stand). It is not called when the serving leader falls
	// asleep or wakes. It must not block.
	OnLeader func(p *Partition, leading bool, epoch int32)
	// OnSettled is called repeatedly while Retain could immediately delete records that the Ledger no longer needs. It
	// must not block.
	OnSettled func()
	// OnExpired is called on the leader with the number of offsets that retention has deleted. It may be nil.
	OnExpired func(offsets int64)
	// ReplicaLag returns how long ago a follower last acknowledged the end of the leader's log, and its match index.
	ReplicaLag func(r Replica) (lag time.Duration, matchIndex uint64, ok bool)
	// StopEnd returns when a broker came back from its last announced stop, a time in the future while the stop lasts,
	// and the zero time if there was none. It may be nil.
	StopEnd func(node int32) time.Time
	Machine StateMachine // may be nil
	Shares  Shares       // may be nil
	// BeforeShares is called before the replica first stores share group state. If it fails, nothing is stored (rule
	// S1).
	BeforeShares func() error
	// TierCache serves the records that are only in the object store. It is nil if the broker has no store.
	TierCache *tiered.Cache
	// ShortMoves reports whether a new replica skips the records that are in the object store. By default it does.
	ShortMoves func() bool
	// Host lets the replica sleep. If it is nil, the replica never sleeps. It requires ReplicaLag.
	Host SleepHost
	// Asleep makes Open leave the replica asleep if it slept when it was last used. Otherwise Open starts Raft.
	Asleep bool
	Timing Timing
	Logger *slog.Logger
	Now    func() time.Time

	// The following fields are optional. The zero value selects the default.
	ReplicaLagMax    time.Duration        // replica.lag.time.max.ms; 30 s
	MaxInflightBytes int64                // limits uncommitted bytes, but one batch is always allowed; 64 MiB
	Memory           *memory.Budget       // of the broker; default: unlimited
	MaxProducers     int                  // above this number, idle ones expire early; 10,000
	ProducerExpiry   func() time.Duration // producer.id.expiration.ms, which may change; 24 h
	BootID           string               // overrides the system's boot ID, for crash tests
}

// Timing holds Raft's timeouts. See docs/design/liveness.md.
type Timing struct {
	Heartbeat, Election, Lease, Commit time.Duration
}

// StartLimit is the time after which the start of a sleeping replica is considered hung. A start can need ten syncs.
func (t Timing) StartLimit() time.Duration { return 3 * t.Heartbeat }

func (o *Options) setDefaults() {
	set := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	set(&o.Timing.Heartbeat, 10*time.Second)
	set(&o.Timing.Election, o.Timing.Heartbeat)
	set(&o.Timing.Lease, o.Timing.Heartbeat/2)
	set(&o.Timing.Commit, time.Second)
	set(&o.ReplicaLagMax, defReplicaLagMax)
	if o.ProducerExpiry == nil {
		o.ProducerExpiry = func() time.Duration { return defProducerExpiry }
	}
	if o.Memory == nil {
		o.Memory = memory.NewBudget(memory.Unlimited)
	}
	if o.MaxInflightBytes <= 0 {
		o.MaxInflightBytes = defInflightBytes
	}
	if o.MaxProducers <= 0 {
		o.MaxProducers = defMaxProducers
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.DiskFull == nil {
		o.DiskFull = func() error { return nil }
	}
	o.DiskReserved = cmp.Or(o.DiskReserved, new(atomic.Bool))
	o.DiskExhausted = cmp.Or(o.DiskExhausted, &notExhausted)
	o.Overruled = cmp.Or(o.Overruled, new(atomic.Bool))
	if o.DiskTight == nil {
		o.DiskTight = func() bool { return false }
	}
	if o.ClockTrusted == nil {
		o.ClockTrusted = func(time.Time) error { return nil }
	}
	if o.BeforeShares == nil {
		o.BeforeShares = func() error { return nil }
	}
	if o.ShortMoves == nil {
		o.ShortMoves = func() bool { return true }
	}
	if o.OnSettled == nil {
		o.OnSettled = func() {}
	}
	if o.OnLeader == nil {
		o.OnLeader = func(*Partition, bool, int32) {}
	}
}

// StateMachine is replicated by a partition. On every replica it receives all committed batches and commands, in order.
// It must be deterministic: no clock, no randomness, no I/O. Its methods are never called concurrently.
type StateMachine interface {
	// Apply applies one committed entry. data is the whole batch or the command's payload, and is valid only during the
	// call. On the leader, the result is returned to the proposer.
	Apply(e segment.Entry, data []byte) any
	// Snapshot encodes the state as of the last applied entry. Restore replaces the state; nil means the empty state.
	Snapshot() []byte
	Restore(state []byte) error
}

// Ledger is a StateMachine that tracks the consumption of clients' records, as a queue does. Any other state machine is
// built from the records themselves. If Apply returns an error for a command, the replica stops.
type Ledger interface {
	StateMachine
	// HeadersOnly reports that Apply needs only the entry of a batch (without Size) and not its data, so that followers
	// read no records. If it returns false, the ledger is treated as an ordinary StateMachine. The result must never
	// change.
	HeadersOnly() bool
	// Start returns the lowest offset whose record is still needed. It must depend only on the applied entries, and be
	// safe for concurrent use.
	Start() int64
	// Recovered returns the command that is logged when a recovery has lost the end of the log, which may have
	// contained acknowledged commands (safety rule 13, rule Q12). It must always return the same bytes.
	Recovered() []byte
	// Purge returns the command that discards the records below an offset, except those that are delivered and not yet
	// acknowledged. It returns nil if there is no such command.
	Purge(below int64) []byte
	// Purged returns the offset below which readers of the log get no records. It must be safe for concurrent use.
	Purged() int64
}

// Follower may be implemented by a Ledger whose partition can be mirrored. The ledger then also receives the gaps of
// its log. The commands are not logged by themselves, so the same arguments must always give the same bytes.
type Follower interface {
	// Closed returns the command that is applied when a mirror closes the partition for clients.
	Closed() []byte
	// Opened returns the command that is applied when the partition is promoted.
	Opened(failedOver bool) []byte
}
