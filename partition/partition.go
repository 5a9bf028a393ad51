// Package partition is one Raft group over a segment.Log: append, read, high watermark, producer state, and the seam
// on which a state machine rides.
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

// Errors of Append, Read and the offset queries; broker maps each to one Kafka error code.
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
	// ErrUnknownProducer: the producer is not known here, and does not begin at sequence 0. The client is to send the batch again
	// (see Sender). It is an ErrOutOfOrderSequence to callers that cannot.
	ErrUnknownProducer = fmt.Errorf("%w of a producer that is not known here: send the batch again", ErrOutOfOrderSequence)
	// ErrInvalidTxnState: a transactional batch outside a verified transaction, or another one inside the producer's own.
	ErrInvalidTxnState = errors.New("partition: batch is not part of an ongoing transaction")
	// ErrUnsettled: records that are to be deleted are still needed by the partition's ledger.
	ErrUnsettled = errors.New("partition: records are not settled")
	// ErrCoordinatorFenced: a marker of a coordinator that was followed by another.
	ErrCoordinatorFenced = errors.New("partition: transaction coordinator epoch is older than the current one")
	// ErrUnknownCoordinator: a client's marker in the name of a coordinator that has written none for this producer.
	ErrUnknownCoordinator = errors.New("partition: transaction coordinator epoch is newer than the current one")
	ErrOverloaded         = errors.New("partition: too much in flight")
	ErrStorage            = errors.New("partition: storage error") // KAFKA_STORAGE_ERROR
	ErrDiskFull           = errors.New("partition: disk is full")  // KAFKA_STORAGE_ERROR, before raft
	ErrCorrupt            = errors.New("partition: replica is damaged and does not serve")
	ErrClosed             = errors.New("partition: closed")
	// ErrLost: a log without votes, or votes without a log. The replica comes back under a new id (safety rule 1).
	ErrLost = errors.New("partition: replica is lost")
	// ErrChosen: Recover made this replica the only voter of its group. Metadata of this run is to say first that the choice
	// stands and is carried out.
	ErrChosen = errors.New("partition: replica was chosen to go on alone, and waits for metadata of this run")
	// ErrRestarting: the group starts again with another log; the caller's request is to be repeated.
	ErrRestarting = errors.New("partition: group is restarting")
)

// Replica names one replica of one group for ever: a broker, and an id that the controller never gives twice.
type Replica struct {
	Node int32
	ID   uint64
}

// Options of a partition replica.
type Options struct {
	Topic   string
	TopicID [16]byte
	ID      int32 // partition number
	Self    Replica
	// Bootstrap: the voters of a partition that is being created, Self among them; nil when the replica exists or
	// joins later as a learner (safety rule 1).
	Bootstrap []Replica
	Dir       string
	FS        vfs.FS
	Sync      *segment.Syncer
	Votes     raft.StableStore
	// VotesLost: Votes was lost and made anew after this replica had been placed here. That it knows nothing of the replica does
	// not say that the replica never voted (safety rule 1).
	VotesLost bool
	// OldMetadata: what places the replica here may be from before this run. See ErrChosen.
	OldMetadata bool
	// NewTransport registers the replica with the broker's transport; p implements transport.Group already.
	NewTransport func(p *Partition) (raft.Transport, error)
	Config       func() config.Topic
	// DiskFull says why produce is refused for want of room (safety rule 14): an ErrDiskFull, or nil.
	DiskFull func() error
	// DiskReserved is set while the room that is left on the disk is for commands (safety rule 14). Followers then store no records of
	// clients. The leader sends them again later. Nil: it is never set.
	DiskReserved *atomic.Bool
	// Overruled is set while the partition is to go on from another replica's log (safety rule 13). What this replica took as the leader
	// would be lost, so it takes nothing. Nil: it is never set.
	Overruled *atomic.Bool
	// DiskTight says whether segments are to take no space ahead of its use, as the disk is nearly full.
	DiskTight func() bool
	// ClockTrusted says why the time given, this broker's, is not to be believed, before anything is deleted or forgotten
	// for its age (safety rule 19). Default: it is.
	ClockTrusted func(now time.Time) error
	// OnLeader is called, in order, when this replica becomes a serving leader (its Barrier is applied) and when it
	// stops being one. It must not block.
	OnLeader func(p *Partition, leading bool, epoch int32)
	// OnSettled is called from time to time while a call of Retain would delete settled records at once. It must not block.
	OnSettled func()
	// ReplicaLag returns how long ago a follower last acknowledged the end of the leader's log (from the transport).
	ReplicaLag func(r Replica) (lag time.Duration, matchIndex uint64, ok bool)
	Machine    StateMachine // may be nil
	Shares     Shares       // may be nil
	// BeforeShares is called before the replica first stores anything of a share group. After an error nothing is stored (rule S1).
	BeforeShares func() error
	Timing       Timing
	Logger       *slog.Logger
	Now          func() time.Time

	// The rest is optional; 0 is the default.
	ReplicaLagMax    time.Duration        // replica.lag.time.max.ms; 30 s
	MaxInflightBytes int64                // appended and not yet committed; 64 MiB. One batch may always go.
	MaxProducers     int                  // remembered producers, the least recent forgotten beyond; 10,000
	ProducerExpiry   func() time.Duration // producer.id.expiration.ms, which may change; 24 h
	BootID           string               // names the run of the machine; the system's. For tests of crashes
}

// Timing is Raft's; see docs/design/timing.md.
type Timing struct {
	Heartbeat, Election, Lease, Commit time.Duration
}

// StateMachine rides on a partition: it sees every committed entry that carries records or a command, on every
// replica, in order. Pure: no clock, no randomness, no I/O.
type StateMachine interface {
	// Apply one committed entry. For a batch, data is the whole batch; for a Command its payload; both are good until
	// Apply returns. The result is handed to the proposer on the leader. No two calls of Apply, Snapshot and Restore run
	// at once.
	Apply(e segment.Entry, data []byte) any
	// Snapshot encodes the state as of the last applied entry; Restore replaces it (nil: by the empty state).
	Snapshot() []byte
	Restore(state []byte) error
}

// Ledger is a StateMachine that says what became of clients' records, such as that of a queue. On a topic with any other state
// machine the records are the state machine's own. If Apply returns an error for a command, the replica stops.
type Ledger interface {
	StateMachine
	// HeadersOnly says that Apply gets no data of batches, only their entry (without Size): followers then read no records. False makes
	// the ledger an ordinary StateMachine. The answer never changes.
	HeadersOnly() bool
	// Start is the lowest offset whose record is still needed. It follows from the applied entries alone. Any goroutine may ask at any
	// time.
	Start() int64
	// Recovered is the command that follows when the end of the log was lost, and with it perhaps commands that were answered (safety
	// rule 13, rule Q12). It is always the same.
	Recovered() []byte
	// Purge is the command that settles the records below an offset, but for those that somebody works on. nil: there is no such command.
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
	mark   *markFile // the loop's, and Close's after it
	group  atomic.Pointer[group]
	quorum atomic.Int32 // voters / 2 + 1 of the latest configuration that was applied

	appendMu sync.Mutex

	storeMu   iolock.Mutex
	gate      gate
	truncated bool // a suffix was cut and nothing stored since (safety rule 7)
	scratch   []segment.NewEntry

	hw        atomic.Int64 // never falls
	stable    atomic.Int64 // the last stable offset
	logStart  atomic.Int64 // as the log's commands say; the files may begin lower (Partition.advance)
	fileStart atomic.Int64 // where the files begin
	toldStart atomic.Int64 // the leader's log start (FollowStart)
	applied   atomic.Uint64
	leading   atomic.Int32 // the epoch while serving, else -1
	hasConf   atomic.Bool
	shared    atomic.Bool // admitShares has succeeded
	failure   atomic.Pointer[error]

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
	unkept    *unkept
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
	inflight      []*op
	inflightBytes int64
	marks         uint64        // counts appended markers; never reused in this process
	marksGone     uint64        // the highest mark of a producer that is not known any more
	late          []*op         // committed, waiting for min.insync.replicas
	room          chan struct{} // closed when anything of the above changes for the better; nil: nobody waits
	ledSince      int64         // ms
	changed       chan struct{} // see Changed
	identity      identity
	restart       *restartRequest
	resets        uint64 // how often the log was replaced; never reused in this process

	verify  verifier
	refused atomic.Pointer[time.Time] // when the log last failed to take entries, and was rolled back
	witness witness
	storing stopwatch.Watch // of StoreLogs
	// hung is the last entry of a write that stalled, until it or one of a later term is applied: another replica may lead.
	hung     atomic.Pointer[raft.Log]
	inSync   inSyncCache
	kickC    chan struct{}
	later    atomic.Bool // laterT runs
	laterT   *time.Timer // see kickLater
	closing  chan struct{}
	stopping atomic.Bool
	closed   chan struct{}
	loopEnd  chan struct{}
	bg       sync.WaitGroup // checkpoints, commands of the loop
	busy     atomic.Bool    // a command of the loop is under way
	ckptMu   iolock.Mutex
	gaveWay  atomic.Bool  // see cannotFill
	cleanMu  iolock.Mutex // one compaction at a time
	applyMu  iolock.Mutex // what is applied, and the checkpoints of it

	fsynced        bool // the loop's: the log is known to follow flush policy fsync
	announced      bool // the loop's: OnLeader(true) was called last
	announcedEpoch int32
	markDue        time.Time
	markSyncing    bool // the mark is to be synced by markSyncDue
	markSyncDue    time.Time
	expiryDue      time.Time
	crowdedDue     time.Time
}
