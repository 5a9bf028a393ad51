package partition

import (
	"errors"
	"fmt"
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
	// ErrNoRoom rejects a batch that would add state for which there is no room, such as that of a new producer. The
	// client should retry.
	ErrNoRoom = errors.New("partition: no room")
	// ErrLost means that the replica has a log but no saved Raft votes, or saved votes but no log. It must rejoin under
	// a new ID (safety rule 1).
	ErrLost = errors.New("partition: replica is lost")
	// ErrOverruled means that the leader's log lacks entries which this replica knows to be committed. The error also
	// wraps ErrCorrupt, but the replica may have the only copy of those entries (safety rule 28).
	ErrOverruled = errors.New("the leader lacks committed entries")
	// ErrChosen means that Recover has made this replica the only voter of its group. It may start only after current
	// metadata has confirmed that choice.
	ErrChosen = errors.New("partition: replica was chosen in a recovery, and waits for current metadata")
	// ErrRestarting means that the group is restarting with a different log. The caller should retry.
	ErrRestarting = errors.New("partition: group is restarting")
)
