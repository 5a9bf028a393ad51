package partition

import (
	"sync/atomic"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// Tier is the part of a replica that keeps older records in an object store (docs/design/tiered.md).
type Tier struct {
	*env
	replica     tierReplica
	checkpoints *checkpointSet
	store       *logStore

	// list is nil until the first tier command is applied. Only reset, apply, prune and rewind change it, and their
	// callers hold Partition.mu.
	list atomic.Pointer[tierList]
	// evictBelow is the offset below which local retention wants the segments deleted.
	evictBelow atomic.Int64
	reader     atomic.Pointer[tiered.Reader] // created by the first read from the store

	// These belong to Repair.
	repairs int             // counts its calls
	differs map[uint64]bool // the objects whose bytes this replica cannot reproduce, by Object.Random
}

// tierReplica is what a Tier needs from its Partition.
type tierReplica interface {
	housekeeper
	AbortedTxns(from, to int64) ([]AbortedTxn, error)
	ReadBatch(offset, end int64, buf []byte) (record.Batch, error)
	notifyChanged()
}

// reset replaces the state along with the log.
func (t *Tier) reset(l *tierList) {
	t.evictBelow.Store(0)
	t.list.Store(l)
}
