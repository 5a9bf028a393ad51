package partition

import (
	"math"
	"sync/atomic"
	"time"
)

// A queue deletes a record moments after its acknowledgement, which may be before a distant mirror has fetched it. The
// leader therefore keeps records for a short time while a mirror reads its ledger. The mirror does not rely on this.

const (
	// keptStep is how often the first kept offset advances. A mirror can be that far behind without missing a record.
	keptStep = 10 * time.Second
	// keptFor is how long a request to keep records is valid.
	keptFor = 3 * keptStep
)

// keptRecords holds the last two requests that were at least keptStep apart. It is safe for concurrent use.
type keptRecords struct{ older, newer atomic.Pointer[keptFrom] }

type keptFrom struct {
	offset int64
	since  time.Time
}

// KeepUnsettled makes retention on this replica keep the records that the Ledger needs now for a few more seconds,
// unless the disk is nearly full. It wakes nothing.
func (p *Partition) KeepUnsettled() {
	k, now := &p.retention.kept, p.o.Now()
	if newer := k.newer.Load(); newer == nil || now.Sub(newer.since) >= keptStep {
		k.older.Store(newer)
		k.newer.Store(&keptFrom{p.ledgerStart(), now})
	}
}

// needed returns the lowest offset that retention must keep for the ledger, or MaxInt64.
func (rt *retention) needed() int64 {
	kept := int64(math.MaxInt64)
	for _, k := range [...]*keptFrom{rt.kept.older.Load(), rt.kept.newer.Load()} {
		if k != nil && rt.o.Now().Sub(k.since).Abs() < keptFor && !rt.o.DiskTight() {
			kept = min(kept, k.offset)
		}
	}
	return min(kept, rt.ledgerStart())
}
