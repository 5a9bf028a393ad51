package segment

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	// smallAppend is the size up to which writing an append twice costs less than a sync of its own file.
	smallAppend = 32 << 10
	// mediumAppend is that size for a disk that has bandwidth to spare, or is short of operations. A segment's sync
	// needs three to five, and a common cloud disk allows one operation for each 42 kB of its bandwidth.
	mediumAppend = 96 << 10
	// lightRate is the rate of appends, in bytes per second, that a common cloud disk can easily write twice.
	lightRate = 40 << 20
	// heavyFor is how long the load counts as heavy after it has exceeded lightRate.
	heavyFor = 2 * time.Second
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
	bytes   *rate.Limiter             // allows lightRate
	heavyAt atomic.Pointer[time.Time] // when the appends last exceeded lightRate
}

func newSyncPressure() *syncPressure {
	return &syncPressure{
		medium: rate.NewLimiter(mediumRate, mediumBurst), bytes: rate.NewLimiter(lightRate, lightRate/2),
	}
}

// observe records the duration of a segment's sync.
func (p *syncPressure) observe(took time.Duration) {
	p.average.Add((int64(took) - p.average.Load()) / averagedSyncs)
}

// prefersJournal reports whether an append of this size should share the journal's sync. If not, it counts a sync.
// The argument crowded tells whether other appends are waiting for the disk too.
func (p *syncPressure) prefersJournal(size int, crowded bool) bool {
	if size <= smallAppend {
		return true
	}

	// Under a light load, CPU time matters most, and a sync costs more of it than a second write.
	light := p.isLight(size)
	if size > mediumAppend {
		return false
	}
	return (light && crowded) || (p.average.Load() > int64(slowSync) && !p.medium.Allow())
}

// isLight counts an append that is not small, and reports whether those stay below lightRate.
func (p *syncPressure) isLight(size int) bool {
	now := time.Now()
	if !p.bytes.AllowN(now, size) {
		p.heavyAt.Store(new(now))
	}
	heavyAt := p.heavyAt.Load()
	return heavyAt == nil || now.Sub(*heavyAt) > heavyFor
}
