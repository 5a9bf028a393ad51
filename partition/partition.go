// Package partition implements one replica of a partition: a Raft group over a segment.Log, with appends, reads, the
// high watermark, producer state, and an optional state machine.
package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/stopwatch"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// Errors of appends, reads and offset queries. Package kafka maps each to a Kafka error code.
var (
	ErrNotLeader            = errors.New("partition: not the leader")
	ErrLeaderNotReady       = errors.New("partition: leader has not committed in its term yet") // OFFSET_NOT_AVAILABLE, or NOT_LEADER for fetch
	ErrFencedEpoch          = errors.New("partition: leader epoch is older than the current one")
	ErrUnknownEpoch         = errors.New("partition: leader epoch is newer than the current one")
	ErrOffsetOutOfRange     = errors.New("partition: offset out of range")
	ErrNotEnoughReplicas    = errors.New("partition: fewer in-sync replicas than min.insync.replicas")
	ErrNotEnoughAfterAppend = errors.New("partition: appended, but fewer in-sync replicas than min.insync.replicas")
	ErrTimedOut             = errors.New("partition: not committed in time")
	ErrOutOfOrderSequence   = errors.New("partition: out of order sequence number")
	ErrDuplicateSequence    = errors.New("partition: duplicate sequence number, older than those remembered")
	ErrProducerFenced       = errors.New("partition: producer epoch is older than the current one")
	// ErrUnknownProducer means that the producer is not known here and does not begin at sequence 0. The client should
	// send the batch again (see Sender). It wraps ErrOutOfOrderSequence for callers that cannot retry.
	ErrUnknownProducer = fmt.Errorf("%w of a producer that is not known here: send the batch again", ErrOutOfOrderSequence)
	// ErrInvalidTxnState rejects a transactional batch outside a verified transaction, and a non-transactional batch
	// from a producer with an open transaction.
	ErrInvalidTxnState = errors.New("partition: batch is not part of an ongoing transaction")
	// ErrUnsettled means that the partition's ledger still needs records that were to be deleted.
	ErrUnsettled = errors.New("partition: records are not settled")
	// ErrCoordinatorFenced rejects a marker from a coordinator that has been replaced.
	ErrCoordinatorFenced = errors.New("partition: transaction coordinator epoch is older than the current one")
	// ErrUnknownCoordinator rejects a client's marker with a coordinator epoch above that of the producer's last
	// marker.
	ErrUnknownCoordinator = errors.New("partition: transaction coordinator epoch is newer than the current one")
	ErrOverloaded         = errors.New("partition: too much in flight")
	ErrStorage            = errors.New("partition: storage error") // KAFKA_STORAGE_ERROR
	ErrDiskFull           = errors.New("partition: disk is full")  // KAFKA_STORAGE_ERROR, before Raft sees the batch
	ErrCorrupt            = errors.New("partition: replica is damaged and does not serve")
	ErrClosed             = errors.New("partition: closed")
	// ErrLost means that the replica has a log but no saved Raft votes, or saved votes but no log. It must rejoin under
	// a new ID (safety rule 1).
	ErrLost = errors.New("partition: replica is lost")
	// ErrChosen means that Recover has made this replica the only voter of its group. It may start only after current
	// metadata has confirmed that choice.
	ErrChosen = errors.New("partition: replica was chosen in a recovery, and waits for current metadata")
	// ErrRestarting means that the group is restarting with a different log. The caller should retry.
	ErrRestarting = errors.New("partition: group is restarting")
)

// Replica identifies a replica permanently, by its broker and an ID that the controller never reuses.
type Replica struct {
	Node int32
	ID   uint64
}

// Options configure a replica.
type Options struct {
	Topic   string
	TopicID [16]byte
	ID      int32 // partition number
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
	// NewTransport registers the replica with the broker's transport. p is ready to be used as a transport.Group.
	NewTransport func(p *Partition) (raft.Transport, error)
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
	// ReplicaLag returns how long ago a follower last acknowledged the end of the leader's log, and its match index.
	ReplicaLag func(r Replica) (lag time.Duration, matchIndex uint64, ok bool)
	Machine    StateMachine // may be nil
	Shares     Shares       // may be nil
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
	MaxProducers     int                  // above this number, the least recently used expire; 10,000
	ProducerExpiry   func() time.Duration // producer.id.expiration.ms, which may change; 24 h
	BootID           string               // overrides the system's boot ID, for crash tests
}

// Timing holds Raft's timeouts. See docs/design/timing.md.
type Timing struct {
	Heartbeat, Election, Lease, Commit time.Duration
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
}

// Partition is one replica of a partition. It is safe for concurrent use.
//
// appendMu and store.mu are never held together. mu may be taken under any other lock, and is never held during I/O.
type Partition struct {
	// Set by Open, and never changed.
	o      Options
	ledger Ledger // Options.Machine, if it is a Ledger
	log    *segment.Log
	mem    *memoryLog // replaces log in a partition without Raft: see OpenMemory
	logger *slog.Logger

	// Published values, which any goroutine may read without a lock.
	group         atomic.Pointer[group] // nil while the replica sleeps
	quorum        atomic.Int32          // the size of a majority in the latest applied configuration
	hw            atomic.Int64          // the high watermark; never decreases
	stable        atomic.Int64          // the last stable offset
	logStart      atomic.Int64          // set by replicated commands; the files may begin lower
	fileStart     atomic.Int64          // the offset at which the files begin
	leaderStart   atomic.Int64          // the leader's log start, from FollowStart
	applied       atomic.Uint64
	leading       atomic.Int32  // the leader epoch while serving, otherwise -1
	firstTerm     atomic.Uint64 // the term in which the current leadership began; see LeadsSince
	hasConf       atomic.Bool
	sharesEnabled atomic.Bool // enableShares has succeeded
	transferTried atomic.Bool // see firstCheckpointLost

	appendMu sync.Mutex   // makes proposals reach Raft in ticket order
	cleanMu  iolock.Mutex // serializes compactions
	ckptMu   iolock.Mutex // serializes writing and removing checkpoint files
	applyMu  iolock.Mutex // serializes applying entries and capturing checkpoints, and guards captured
	captured captured

	compareMu iolock.Mutex // serializes compareWithLog, to limit its memory

	mu          sync.Mutex // guards the fields in this block
	state       appliedState
	checkpoints checkpointSet
	leader      leaderState
	identity    identity
	restart     *restartRequest
	changed     chan struct{} // see Changed

	// Each of the following fields has its own lock or owning goroutine.
	store  storeState
	loop   loopState
	wakeup wakeupSignal
	life   lifecycle
	holds  holdState
	verify verifier
	acks   ackTracker
	inSync inSyncCache
	sleep  sleepState
	tier   tierState

	watches watchList // see Watcher
}

// appliedState is the result of applying the log. Only the FSM changes it, except that the leader also adds its
// in-flight proposals to the producers map. It is guarded by Partition.mu.
type appliedState struct {
	next      int64 // the offset after the last applied record
	confIndex uint64
	conf      []byte
	producers map[int64]*producer
	txns      txnState
	mirror    mirrorState
	purge     purge
	resets    uint64 // how often this process has replaced the state
}

// checkpointSet tracks the replica's checkpoints. It is guarded by Partition.mu.
type checkpointSet struct {
	rolls   []uint64        // first indexes of the new segments that still need a checkpoint before them
	durable map[uint64]bool // indexes of the checkpoints on disk
	unsaved *unsavedCheckpoint
}

// newest returns the index of the newest durable checkpoint, or 0.
func (c *checkpointSet) newest() (index uint64) {
	for i := range c.durable {
		index = max(index, i)
	}
	return index
}

// leaderState is the leader's state for its current term, including its proposals. It is guarded by Partition.mu.
type leaderState struct {
	term      uint64 // the term in which this replica leads, or 0 if it does not lead
	since     int64  // when it became the leader, in Unix ms
	ready     bool   // a barrier entry (kindFence) of this term has been applied
	paused    bool   // a leadership transfer is in progress
	refence   bool   // a transfer has failed; appends resume after the next barrier entry
	fenceSent time.Time

	epoch            uint64 // the ticket epoch; never reused in this process
	nextTicket       uint64
	submittedTickets uint64 // proposals with later tickets wait for the next round
	storedTickets    uint64
	slots            int  // in-flight proposals that hold a slot of the Scheduler
	awaitsTurn       bool // the Scheduler will call takeTurn
	broken           bool // a proposal was rejected; no more are accepted until inflight is empty

	inflight      []*proposal
	inflightBytes int64
	writerChange  *proposal     // the in-flight command that closes or opens the partition for clients, or nil
	awaitingISR   []*proposal   // committed, and waiting for min.insync.replicas
	capacity      chan struct{} // closed when a blocked proposal should retry; nil if none is waiting

	markers       uint64 // counts submitted transaction markers; never reset in this process
	droppedMarker uint64 // the highest value of producer.marked among the removed producers
}

// storeState belongs to the writer of the log, which is normally Raft's StoreLogs.
type storeState struct {
	mu        iolock.Mutex // serializes changes of the log, and guards the fields in this block
	gate      ticketGate
	truncated bool // a suffix was truncated, and nothing has been stored since (safety rule 7)
	scratch   []segment.NewEntry

	reserve reserveState

	storing     stopwatch.Watch           // times the running StoreLogs
	lastFailure atomic.Pointer[time.Time] // when an append to the log last failed
	// stalledEntry is the last entry of a write that stalled. Another replica may have been elected during the stall.
	// This replica cannot rule that out until it applies this entry or an entry of a later term.
	stalledEntry atomic.Pointer[raft.Log]
}

// loopState belongs to the loop's goroutine. Open uses it before the loop starts, and Close after it has ended. While
// the replica sleeps, it is guarded by sleepState.mu.
type loopState struct {
	announced      bool // the last call of OnLeader had leading set to true
	announcedEpoch int32
	fsynced        bool // the existing entries are known to satisfy flush.policy=fsync

	mark        *hwFile
	markDue     time.Time
	markSyncing bool // the high watermark file must be synced at markSyncDue
	markSyncDue time.Time

	expiryDue      time.Time // the next check for idle producers
	evictionDue    time.Time // the earliest next check for too many producers
	evictionLogDue time.Time // the earliest next warning about evicted producers
}

// wakeupSignal lets any goroutine wake the loop. See wakeLoop and wakeLoopSoon.
type wakeupSignal struct {
	now       chan struct{}
	timer     *time.Timer
	scheduled atomic.Bool // timer is running
	resume    atomic.Bool // ResumeReplication was called
}

// lifecycle coordinates stopping the replica. All fields are safe for concurrent use.
type lifecycle struct {
	failure   atomic.Pointer[error] // the error that has stopped the replica: see failStop
	stopping  atomic.Bool           // Close or Discard has been called
	closing   chan struct{}         // closed when closing begins
	loop      sync.WaitGroup        // the loop, which ends when the replica closes or falls asleep
	closed    chan struct{}         // closed when closing is complete
	bg        sync.WaitGroup        // checkpoint writes, and background work of the loop
	proposing atomic.Bool           // a proposal of the loop is running
}
