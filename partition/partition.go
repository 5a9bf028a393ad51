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
	"github.com/balsa-broker/balsa/internal/stopwatch"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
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
	// ErrLost means that the replica has a log without votes, or votes without a log. It must rejoin under a new ID
	// (safety rule 1).
	ErrLost = errors.New("partition: replica is lost")
	// ErrChosen means that Recover has made this replica the only voter of its group. It may start only after current
	// metadata has confirmed that choice.
	ErrChosen = errors.New("partition: replica was chosen to go on alone, and waits for metadata of this run")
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
	Votes     raft.StableStore
	// VotesLost means that the vote store was lost and recreated after this replica was placed here. The replica may
	// then have voted although the store has no record of it (safety rule 1).
	VotesLost bool
	// OldMetadata means that the metadata that places the replica here may predate this run of the broker. See
	// ErrChosen.
	OldMetadata bool
	// NewTransport registers the replica with the broker's transport. p is ready to be used as a transport.Group.
	NewTransport func(p *Partition) (raft.Transport, error)
	Config       func() config.Topic
	// DiskFull returns an error that wraps ErrDiskFull while produce requests must be rejected for lack of disk space
	// (safety rule 14).
	DiskFull func() error
	// DiskReserved is set while the remaining disk space is reserved for commands (safety rule 14). A follower then
	// rejects client batches, and the leader resends them later. It may be nil.
	DiskReserved *atomic.Bool
	// Overruled is set while a recovery continues the partition from another replica's log (safety rule 13). The leader
	// then rejects all appends, because they would be lost. It may be nil.
	Overruled *atomic.Bool
	// DiskTight reports that the disk is nearly full, so segments should preallocate as little as possible.
	DiskTight func() bool
	// ClockTrusted returns an error if now, this broker's time, cannot be trusted. It is checked before anything is
	// deleted or expired by age (safety rule 19). By default the clock is trusted.
	ClockTrusted func(now time.Time) error
	// OnLeader is called, in order, when this replica becomes the serving leader (after its barrier is applied) and
	// when it stops being one. It must not block.
	OnLeader func(p *Partition, leading bool, epoch int32)
	// OnSettled is called repeatedly while Retain could delete settled records immediately. It must not block.
	OnSettled func()
	// ReplicaLag returns how long ago a follower last acknowledged the end of the leader's log, and its match index.
	ReplicaLag func(r Replica) (lag time.Duration, matchIndex uint64, ok bool)
	Machine    StateMachine // may be nil
	Shares     Shares       // may be nil
	// BeforeShares is called before the replica first stores share group state. If it fails, nothing is stored (rule
	// S1).
	BeforeShares func() error
	Timing       Timing
	Logger       *slog.Logger
	Now          func() time.Time

	// The following fields are optional. The zero value selects the default.
	ReplicaLagMax    time.Duration        // replica.lag.time.max.ms; 30 s
	MaxInflightBytes int64                // limit of uncommitted bytes, which one batch may always exceed; 64 MiB
	MaxProducers     int                  // beyond it the least recently used producers expire; 10,000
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
	// Recovered returns the command to log after the end of the log was lost, possibly with acknowledged commands
	// (safety rule 13, rule Q12). It must always return the same bytes.
	Recovered() []byte
	// Purge returns the command that settles the records below an offset, except unacknowledged ones. It returns nil if
	// there is no such command.
	Purge(below int64) []byte
}

// Partition is one replica. All methods may be called concurrently.
//
// Locks, in the order in which they are taken: appendMu (what is handed to Raft keeps the order of its tickets) and
// storeMu (one writer of the log at a time) never together; mu inside either, for the state in memory, never across I/O.
type Partition struct {
	o      Options
	ledger Ledger // Options.Machine, if it is one
	log    *segment.Log
	logger *slog.Logger
	mark   *hwFile // the loop's, and Close's after it
	group  atomic.Pointer[group]
	quorum atomic.Int32 // voters / 2 + 1 of the latest configuration that was applied

	appendMu sync.Mutex

	storeMu   iolock.Mutex
	gate      ticketGate
	truncated bool // a suffix was cut and nothing stored since (safety rule 7)
	scratch   []segment.NewEntry

	hw            atomic.Int64 // never falls
	stable        atomic.Int64 // the last stable offset
	logStart      atomic.Int64 // as the log's commands say; the files may begin lower (Partition.advance)
	fileStart     atomic.Int64 // where the files begin
	leaderStart   atomic.Int64 // the leader's log start (FollowStart)
	applied       atomic.Uint64
	leading       atomic.Int32 // the epoch while serving, else -1
	hasConf       atomic.Bool
	sharesEnabled atomic.Bool // admitShares has succeeded
	failure       atomic.Pointer[error]

	mu sync.Mutex
	// State built by the log: only the FSM's goroutine changes it.
	next      int64 // offset after the last applied record
	confIndex uint64
	conf      []byte
	producers map[int64]*producer
	txns      txnState
	purge     purge
	rolls     []uint64 // bases of new segments whose checkpoint (base-1) is to be captured
	captured  captured // guarded by applyMu
	durable   map[uint64]bool
	unkept    *unsavedCheckpoint
	// The leader's.
	term          uint64 // in which this replica leads; 0: it does not
	ready         bool   // a fence of this term was applied
	paused        bool   // leadership is being handed over
	refence       bool   // the hand-over failed: go on when a fence was applied
	fenceSent     time.Time
	epoch         uint64 // of tickets; never reused in this process
	nextTicket    uint64
	storedTickets uint64
	broken        bool // the epoch takes no more; a new one begins when it has drained
	inflight      []*proposal
	inflightBytes int64
	marks         uint64        // counts appended markers; never reused in this process
	marksGone     uint64        // the highest mark of a producer that is not known any more
	late          []*proposal   // committed, waiting for min.insync.replicas
	room          chan struct{} // closed when anything of the above changes for the better; nil: nobody waits
	ledSince      int64         // ms
	changed       chan struct{} // see Changed
	identity      identity
	restart       *restartRequest
	resets        uint64 // how often the log was replaced; never reused in this process

	verify  verifier
	refused atomic.Pointer[time.Time] // when the log last failed to take entries, and was rolled back
	acks    ackTracker
	storing stopwatch.Watch // of StoreLogs
	// hung is the last entry of a write that stalled, until it or one of a later term is applied: another replica may lead.
	hung          atomic.Pointer[raft.Log]
	inSync        inSyncCache
	kickC         chan struct{}
	later         atomic.Bool // laterT runs
	laterT        *time.Timer // see kickLater
	closing       chan struct{}
	stopping      atomic.Bool
	closed        chan struct{}
	loopEnd       chan struct{}
	bg            sync.WaitGroup // checkpoints, commands of the loop
	busy          atomic.Bool    // a command of the loop is under way
	ckptMu        iolock.Mutex
	transferTried atomic.Bool  // see cannotFill
	cleanMu       iolock.Mutex // one compaction at a time
	applyMu       iolock.Mutex // what is applied, and the checkpoints of it

	fsynced        bool // the loop's: the log is known to follow flush policy fsync
	announced      bool // the loop's: OnLeader(true) was called last
	announcedEpoch int32
	markDue        time.Time
	markSyncing    bool // the mark is to be synced by markSyncDue
	markSyncDue    time.Time
	expiryDue      time.Time
	crowdedDue     time.Time
}
