package partition

import (
	"context"
	"log/slog"
	"math"

	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// env is what all parts of a replica share. Its fields are set while the replica opens.
type env struct {
	o       Options
	ledger  Ledger       // Options.Machine, if it is a Ledger
	log     *segment.Log // nil in an in-memory partition
	records recordLog    // the log of either kind of partition
	logger  *slog.Logger
	life    lifecycle
	wakeup  wakeupSignal
}

// replicaView gives a part read access to the offsets and the role of its Partition.
type replicaView interface {
	Applied() uint64
	LogStart() int64
	LocalStart() int64
	HighWatermark() int64
	LastStableOffset() int64
	replicatedStart() int64
	firstFileOffset() int64
	Leading() (epoch int32, ok bool)
	serving() (epoch int32, err error)
	members() (voters, learners []Replica)
	Changed() <-chan struct{}
}

// housekeeper is what the parts that remove records need from their Partition.
type housekeeper interface {
	replicaView
	propose(ctx context.Context, command []byte) (any, error)
	captureIdle()
	tidy()
}

// ownRecords reports whether the state machine is built from the records, as on an internal topic.
func (v *env) ownRecords() bool { return v.o.Machine != nil && v.ledger == nil }

// ledgerStart returns the lowest offset that the ledger still needs, or MaxInt64 without a ledger.
func (v *env) ledgerStart() int64 {
	if v.ledger == nil {
		return math.MaxInt64
	}
	return v.ledger.Start()
}

// deletesSettled reports whether records are deleted as soon as the Ledger no longer needs them.
func (v *env) deletesSettled() bool {
	c := v.o.Config()
	return v.ledger != nil && c.CleanupDelete && c.RetentionTime == 0
}

// endsAt reports whether the log ends exactly at a point, which may be nil.
func (v *env) endsAt(at *SleepPoint) bool {
	if at == nil || v.log.LastIndex() != at.Index {
		return false
	}
	term, ok := v.log.Term(at.Index)
	return ok && term == at.Term
}

// unchangedUntil reports whether the log still ended at a point when this replica won the election of the given term.
// A leader has all committed entries, so no other leader has committed anything since the point.
func (v *env) unchangedUntil(at *SleepPoint, term uint64) bool {
	if v.log.LastIndex() <= at.Index {
		return true
	}
	next, ok := v.log.Term(at.Index + 1)
	return ok && next == term
}

// lastVoters returns the voters of the log's last configuration.
func (v *env) lastVoters() []Replica {
	_, b := v.log.ConfigurationAt(v.log.LastIndex())
	conf, err := raftconf.Decode(b)
	if err != nil {
		return nil
	}
	voters, _ := split(conf)
	return voters
}

// soleVoter reports whether this replica is the only voter in the log's last configuration. No later configuration can
// exist, because it would have needed this replica's vote.
func (v *env) soleVoter() bool {
	voters := v.lastVoters()
	return len(voters) == 1 && voters[0] == v.o.Self
}

// readFrame reads the frame of one entry. The frame of a batch is the batch itself.
func (v *env) readFrame(index uint64) (record.Batch, error) {
	b, _, err := v.records.ReadFrames(nil, index, index, 1)
	return b, err
}
