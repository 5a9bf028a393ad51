// Package txn is the transaction coordinator. It tracks the producer of each transactional id, the partitions of its
// transaction and the outcome, as a state machine on __transaction_state. See docs/design/coordinator.md.
package txn

import (
	"cmp"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic holds the records, in Apache Kafka's schema (TransactionLogKey, TransactionLogValue).
const Topic = "__transaction_state"

// Status of a transactional id, with Kafka's numbers and names.
type Status = kmsg.TransactionState

const (
	Empty          = kmsg.TransactionStateEmpty
	Ongoing        = kmsg.TransactionStateOngoing
	PrepareCommit  = kmsg.TransactionStatePrepareCommit
	PrepareAbort   = kmsg.TransactionStatePrepareAbort
	CompleteCommit = kmsg.TransactionStateCompleteCommit
	CompleteAbort  = kmsg.TransactionStateCompleteAbort
)

// Identity is a producer id with its epoch.
type Identity struct {
	ID    int64
	Epoch int16
}

// None stands for no producer identity.
var None = Identity{ID: -1, Epoch: -1}

// lastEpoch is the highest epoch that a client gets. The epoch above it is reserved for fencing.
const lastEpoch = math.MaxInt16 - 1

// TopicPartition names a partition that a transaction has touched.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (p TopicPartition) compare(o TopicPartition) int {
	return cmp.Or(cmp.Compare(p.Topic, o.Topic), cmp.Compare(p.Partition, o.Partition))
}

// Txn is the state of a transactional id. It is immutable once it is in a State; a decision logs a modified copy. Times
// are Unix ms, by the coordinator's clock.
type Txn struct {
	ID       string
	Producer Identity
	Status   Status
	// LastEpoch is the producer's previous epoch, which identifies its retries. It is set only if the same producer
	// received the current epoch. It is -1 if no older epoch is accepted.
	LastEpoch int16
	// PrevProducerID is the producer id before the last state change. NextProducerID is set when the producer id has
	// run out of epochs, and replaces that id when the transaction completes. Both are -1 if unset.
	PrevProducerID, NextProducerID int64
	TimeoutMillis                  int32
	Partitions                     []TopicPartition // sorted, without duplicates
	Started, Updated               int64            // Started is -1 if there is no transaction
	// Version is the transaction.version of the last state change. In PrepareCommit and PrepareAbort, version 2
	// (KIP-890) means that the markers have a higher epoch than the transaction's batches.
	Version int16
	// Seen is a metadata version that contained all of the transaction's partitions. If a partition is missing from a
	// later version, it was deleted. If it is missing from an earlier version, it was not created yet.
	Seen uint64
}

// open reports whether a transaction is ongoing or prepared.
func (t *Txn) open() bool {
	return t.Status == Ongoing || t.Status == PrepareCommit || t.Status == PrepareAbort
}

func (t *Txn) preparing() bool { return t.Status == PrepareCommit || t.Status == PrepareAbort }

// Committed reports whether a prepared or completed transaction is a commit.
func (t *Txn) Committed() bool { return t.Status == PrepareCommit || t.Status == CompleteCommit }

// Has reports whether a partition belongs to the transaction.
func (t *Txn) Has(p TopicPartition) bool {
	_, ok := slices.BinarySearchFunc(t.Partitions, p, TopicPartition.compare)
	return ok
}

func (t *Txn) hasAll(ps []TopicPartition) bool {
	return !slices.ContainsFunc(ps, func(p TopicPartition) bool { return !t.Has(p) })
}

// union returns the sorted union of a and b, without modifying them.
func union(a, b []TopicPartition) []TopicPartition {
	all := slices.Concat(a, b)
	slices.SortFunc(all, TopicPartition.compare)
	return slices.Compact(all)
}
