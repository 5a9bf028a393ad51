package leader

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// Delayed messages become ready in the order of their due times, so consecutive deliveries may come from different
// batches. Reading a whole batch for each message would be too slow. Instead, the leader reads the messages that are
// due soon in one pass over the log, and caches copies of them.
const (
	// A pass reads the messages that are due within aheadTime. The next pass begins after half of that time.
	aheadTime = 3 * time.Second
	// aheadKept is how long the copies of a pass are kept.
	aheadKept = 2 * aheadTime
	// aheadMinimum is the smallest number of messages that is worth a pass.
	aheadMinimum = 16
	// aheadMessages and aheadBytes bound one pass.
	aheadMessages = 100_000
	aheadBytes    = 32 << 20
	// copyOverhead is the memory that a copy needs in addition to its contents.
	copyOverhead = 256
)

// readAheadCache holds the copies of one partition's messages that are due soon. Readers take no lock.
type readAheadCache struct {
	mu     sync.Mutex                   // serializes changes to a.passes
	passes atomic.Pointer[[]*aheadPass] // nil if there are none

	running atomic.Bool
	horizon atomic.Int64 // the due time, in Unix ms, up to which messages have been or are being read
}

// aheadPass holds the messages of one pass, by offset. It is immutable.
type aheadPass struct{ stored map[int64]stored }

func (a *readAheadCache) find(offset int64) (stored, bool) {
	if passes := a.passes.Load(); passes != nil {
		for _, c := range *passes {
			if m, ok := c.stored[offset]; ok {
				return m, true
			}
		}
	}
	return stored{}, false
}

func (a *readAheadCache) change(f func([]*aheadPass) []*aheadPass) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var passes []*aheadPass
	if old := a.passes.Load(); old != nil {
		passes = slices.Clone(*old)
	}
	if passes = f(passes); len(passes) == 0 {
		a.passes.Store(nil)
		return
	}
	a.passes.Store(&passes)
}

// nextPass returns when the next pass should begin, in Unix ms. The argument is the due time of the next delayed
// message.
func (a *readAheadCache) nextPass(due int64) int64 {
	return max(due, a.horizon.Load()) - aheadTime.Milliseconds()/2
}

// readAhead begins a pass if it is time for one. The argument `due` is the due time of the next delayed message.
func (l *Leadership) readAhead(now, due int64) {
	a, span := &l.messages.ahead, aheadTime.Milliseconds()
	from := a.horizon.Load()
	if wait := a.nextPass(due) - now; wait > 0 {
		l.scheduleIn(wait)
		return
	}
	if a.running.Swap(true) {
		return
	}
	a.horizon.Store(now + span)
	l.s.Go(func() {
		defer a.running.Store(false)
		var offsets []int64
		var end int64
		l.View(func(state *ledger.Ledger) {
			end = state.End()
			state.EachDelayed(func(offset, due int64) bool {
				if due > from && due <= now+span {
					offsets = append(offsets, offset)
				}
				return due <= now+span && len(offsets) < aheadMessages
			})
		})
		l.cacheMessages(offsets, end)
	})
}

// cacheMessages caches copies of the messages at the given offsets for the duration aheadKept, within the memory
// limits. It reads each batch once. It ignores errors, because a message that is not cached is read again when it is
// needed.
func (l *Leadership) cacheMessages(offsets []int64, end int64) {
	a, pool := &l.messages.ahead, &l.s.Memory.Caches
	offsets = slices.DeleteFunc(offsets, func(offset int64) bool { _, ok := a.find(offset); return ok })
	if len(offsets) < aheadMinimum || pool.Full() {
		return
	}
	slices.Sort(offsets)
	c, size := &aheadPass{make(map[int64]stored, len(offsets))}, int64(0)
	l.eachStored(offsets, end, func(m *stored, _ *record.Record) bool {
		m.message, m.key = m.message.Clone(), bytes.Clone(m.key)
		c.stored[m.offset] = *m
		n := int64(m.message.Size() + len(m.key) + copyOverhead)
		size += n
		pool.Add(n)
		return !pool.Full() && size < aheadBytes
	})
	a.change(func(passes []*aheadPass) []*aheadPass { return append(passes, c) })
	time.AfterFunc(aheadKept, func() {
		a.change(func(passes []*aheadPass) []*aheadPass {
			return slices.DeleteFunc(passes, func(p *aheadPass) bool { return p == c })
		})
		pool.Release(size)
	})
}
