package reader

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

const (
	// A cursor is cached for at least cursorTime, and for at most twice as long.
	cursorTime = 2 * time.Second
	// pooledBytes is the largest buffer that an unused cursor keeps.
	pooledBytes = 1 << 20
)

// cursor is a position in a batch, with the buffers for reading on from there.
type cursor struct {
	record.Cursor
	batches batches
	opened  int // the highest Len of a batch, whose records may still be referenced
	record  record.Record
	decoder records.Decoder
}

// size estimates the cursor's memory. The records of a compressed batch are not in the buffer.
func (c *cursor) size() int64 { return int64(1024 + cap(c.batches.buf) + max(c.Len(), c.opened)) }

// place is where a read continues. A replica that is reopened, for example by a recovery that may replace records, is
// another partition.Partition.
type place struct {
	log    *partition.Partition
	offset int64
}

// cursors caches the batches that reads have not finished. A pull takes only 32 messages by default, and would
// otherwise read a batch of thousands again. Its methods may be called concurrently.
type cursors struct {
	memory *memory.Pool // a cursor that does not fit is dropped
	unused sync.Pool

	mu         sync.Mutex // guards the fields below
	young, old map[place]*cursor
	timer      *time.Timer // set while the cache may hold cursors
	closed     bool
}

// take returns the cursor that was kept for a place, or else one without records. The caller owns it.
func (x *cursors) take(at place) *cursor {
	x.mu.Lock()
	c := x.removeLocked(at)
	x.mu.Unlock()
	if c == nil {
		c, _ = x.unused.Get().(*cursor)
	}
	if c == nil {
		c = &cursor{}
	}
	return c
}

func (x *cursors) removeLocked(at place) *cursor {
	for _, generation := range [...]map[place]*cursor{x.young, x.old} {
		if c := generation[at]; c != nil {
			delete(generation, at)
			x.memory.Release(c.size())
			return c
		}
	}
	return nil
}

// keep takes over a cursor, and caches it if it has more records.
func (x *cursors) keep(at place, c *cursor) {
	if (c.Len() > 0 || len(c.batches.ahead) > 0) && x.cache(at, c) {
		return
	}
	if cap(c.batches.buf) <= pooledBytes {
		c.Cursor, c.record, c.opened = record.Cursor{}, record.Record{}, 0
		c.batches.reset()
		x.unused.Put(c)
	}
}

func (x *cursors) cache(at place, c *cursor) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(at)
	if x.closed || !x.memory.TryAcquire(c.size()) {
		return false
	}
	if x.young == nil {
		x.young = map[place]*cursor{}
	}
	if x.timer == nil {
		x.timer = time.AfterFunc(cursorTime, x.age)
	}
	x.young[at] = c
	return true
}

// age drops the older generation of cursors.
func (x *cursors) age() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, c := range x.old {
		x.memory.Release(c.size())
	}
	x.young, x.old, x.timer = nil, x.young, nil
	if len(x.old) > 0 {
		x.timer = time.AfterFunc(cursorTime, x.age)
	}
}

func (x *cursors) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.timer != nil {
		x.timer.Stop()
	}
	x.young, x.old, x.closed = nil, nil, true
}
