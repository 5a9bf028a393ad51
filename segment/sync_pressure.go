package segment

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	// smallAppend is the size up to which writing an append twice costs less than a sync of its own file.
	smallAppend = 32 << 10
	// mediumAppend is that size for a disk that is short of operations. A segment's sync needs three to five, and a
	// common cloud disk allows one operation for each 42 kB of its bandwidth.
	mediumAppend = 96 << 10
	// slowSync is the average duration from which syncs count as waiting for the disk.
	slowSync = 5 * time.Millisecond
	// Such a disk gets this many syncs of medium appends per second, so that both its operations and its bandwidth are
	// used.
	mediumRate, mediumBurst = 400, 32
	// averagedSyncs is the weight of the old average, relative to a new sync.
	averagedSyncs = 32
)

// syncPressure decides which appends are cheaper in the journal. It may be used concurrently.
type syncPressure struct {
	average atomic.Int64 // of the segments' syncs
	medium  *rate.Limiter
}

func newSyncPressure() *syncPressure {
	return &syncPressure{medium: rate.NewLimiter(mediumRate, mediumBurst)}
}

// observe records the duration of a segment's sync.
func (p *syncPressure) observe(took time.Duration) {
	p.average.Add((int64(took) - p.average.Load()) / averagedSyncs)
}

// prefersJournal reports whether an append of this size should share the journal's sync. If not, it counts a sync.
func (p *syncPressure) prefersJournal(size int) bool {
	if size <= smallAppend {
		return true
	}
	return size <= mediumAppend && p.average.Load() > int64(slowSync) && !p.medium.Allow()
}
