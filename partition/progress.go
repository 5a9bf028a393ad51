package partition

import (
	"sync"
	"sync/atomic"
)

// progress is what a replica has made of its log so far. It is shared like env: the applier advances it, and the
// Partition and its readers read it.
type progress struct {
	tier *Tier // knows the offsets below the files

	// Published values, which any goroutine may read without a lock.
	quorum    atomic.Int32 // the size of a majority in the latest applied configuration
	hw        atomic.Int64 // the high watermark; never decreases
	stable    atomic.Int64 // the last stable offset
	logStart  atomic.Int64 // set by replicated commands; the files may begin lower
	fileStart atomic.Int64 // the offset at which the files begin
	applied   atomic.Uint64

	mu        sync.Mutex // known as Partition.mu; guards the fields in this block
	state     appliedState
	producers producerTable
	changed   chan struct{} // see Partition.Changed

	watches watchList // see Watcher
}

// appliedState is the result of applying the log, apart from the producerTable. Only the applier changes it. It is
// guarded by Partition.mu.
type appliedState struct {
	next      int64 // the offset after the last applied record
	confIndex uint64
	conf      []byte
	resets    uint64 // how often this process has replaced the state
}

// LogStart returns the lowest offset that may be read, from the local files or from the object store.
func (pr *progress) LogStart() int64 {
	return max(pr.tier.storedStart(pr.fileStart.Load()), pr.logStart.Load())
}

// LocalStart returns the lowest offset that may be read without the object store.
func (pr *progress) LocalStart() int64 { return max(pr.logStart.Load(), pr.fileStart.Load()) }

// HighWatermark returns the offset after the last record that this replica knows to be committed. It never decreases.
func (pr *progress) HighWatermark() int64 { return pr.hw.Load() }

// LastStableOffset returns the offset below which every transaction has ended. It is at most the high watermark.
func (pr *progress) LastStableOffset() int64 { return pr.stable.Load() }

// Applied returns the index of the last applied entry.
func (pr *progress) Applied() uint64 { return pr.applied.Load() }

func (pr *progress) replicatedStart() int64 { return pr.logStart.Load() }
func (pr *progress) firstFileOffset() int64 { return pr.fileStart.Load() }

// offsets returns the current offsets. It reads the last stable offset first, so the high watermark is never below it.
func (pr *progress) offsets() ReadResult {
	stable := pr.LastStableOffset()
	return ReadResult{HighWatermark: pr.HighWatermark(), LastStableOffset: stable, LogStartOffset: pr.LogStart()}
}

// notifyChanged closes the channel that Changed has returned, and marks the watches.
func (pr *progress) notifyChanged() {
	pr.watches.mark()
	pr.mu.Lock()
	if pr.changed != nil {
		close(pr.changed)
		pr.changed = nil
	}
	pr.mu.Unlock()
}
