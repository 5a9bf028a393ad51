package partition

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/segment"
)

// engine has the operations in which replicated and in-memory partitions differ. The methods of Partition with the
// same names document them. Its two implementations belong to the core, and use its state and locks.
type engine interface {
	submit(o *proposal, timeout time.Duration, stop <-chan struct{}) *Pending
	verifyLeader(ctx context.Context) error
	status() Status
	summary() Summary
	configuration() raft.Configuration
	members() (voters, learners []Replica)
	checkpoints() []uint64
	ledgerAt(index uint64) ([]byte, error)
	retain(ctx context.Context) (more bool, err error)
	close(closeLog func() error) error
	// durable reports whether the partition has a directory of segment files.
	durable() bool
}

// recordLog is what readers need from a log. *segment.Log documents the methods.
type recordLog interface {
	StartOffset() int64
	NextOffset() int64
	Cleaned() segment.Cleaned
	ReadOffsets(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error)
	ReadRecords(offset, limit int64, maxBytes int, minOne bool) ([]segment.Range, error)
	ReadFrames(buf []byte, first, last uint64, maxBytes int) ([]byte, int, error)
	Scan(first uint64, f func(segment.Entry) bool) error
	OffsetForTime(ts int64) (offset int64, ok bool, err error)
	MaxTimestamp(from int64) (ts, offset int64)
	EpochAt(offset int64) (int32, bool)
	EpochEnd(epoch int32) (int32, int64)
}
