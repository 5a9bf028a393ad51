package segment

import (
	"sync"

	"github.com/balsa-broker/balsa/protocol/record"
)

// The ring caches the descriptions of the active segment's last entries, so that Raft, replication and consumers at the
// end of the log need no I/O to locate them. It holds the entries of about the last ringSeconds, but between ringMin
// and ringMax entries. The memory of all rings therefore follows the broker's load rather than its number of logs.
const (
	ringMin     = 8
	ringMax     = 512
	ringSeconds = 2
	// A ring does not shrink below ringKeep entries, so that occasional bursts do not reallocate it each time.
	ringKeep = 64
)

type ringEntry struct {
	pos        int64
	baseOffset int64
	nextOffset int64
	maxTS      int64 // largest timestamp before the entry, in its segment
	term       uint64
	size       int32
	added      uint32 // the value of ring.now when the entry was added
	typ        Type
	header     [record.HeaderSize]byte // set only for a batch
}

type ring struct {
	buf   []ringEntry
	first uint64 // index of the oldest entry
	n     int
	now   uint32 // the time of the latest append in seconds; only differences matter
}

func (r *ring) at(i int) *ringEntry { return &r.buf[(int(r.first)+i)&(len(r.buf)-1)] }

// get returns the entry, or nil if the ring does not have it.
func (r *ring) get(index uint64) *ringEntry {
	if index < r.first || index >= r.first+uint64(r.n) {
		return nil
	}
	return r.at(int(index - r.first))
}

// push appends an entry to the ring, and returns it for the caller to fill in.
func (r *ring) push(index uint64) *ringEntry {
	if r.n == 0 {
		r.first = index
	}
	if r.n == len(r.buf) {
		r.makeRoom()
	}
	r.n++
	e := r.at(r.n - 1)
	e.added = r.now
	return e
}

// makeRoom frees at least one slot of a full ring.
func (r *ring) makeRoom() {
	old := func(i int) bool { return r.now-r.at(i).added > ringSeconds }
	switch {
	case r.n == 0 || (r.n < ringMax && !old(0)):
		r.resize(max(ringMin, 2*r.n))
	case r.n > ringKeep && old(r.n-r.n/8):
		r.drop(r.n/2 + 1)
		r.resize(len(r.buf) / 2)
	default:
		r.drop(1)
	}
}

// drop removes the n oldest entries.
func (r *ring) drop(n int) {
	r.first += uint64(n)
	r.n -= n
}

func (r *ring) resize(slots int) {
	old := *r
	r.buf = make([]ringEntry, slots)
	for i := range old.n {
		*r.at(i) = *old.at(i)
	}
}

// cut removes the entries from index on.
func (r *ring) cut(index uint64) {
	if index <= r.first {
		r.n = 0
	} else if index < r.first+uint64(r.n) {
		r.n = int(index - r.first)
	}
}

func (r *ring) clear() { r.n = 0 }

// hints remembers where sequential readers stopped, so that their next read needs no search.
type hints struct {
	mu   sync.Mutex
	at   [8]cursor
	next int
}

func (h *hints) add(c cursor) {
	h.mu.Lock()
	h.at[h.next%len(h.at)] = c
	h.next++
	h.mu.Unlock()
}

func (h *hints) find(match func(cursor) bool) (cursor, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.at {
		if h.at[i].s != nil && match(h.at[i]) {
			return h.at[i], true
		}
	}
	return cursor{}, false
}

func (h *hints) clear() {
	h.mu.Lock()
	h.at = [8]cursor{}
	h.mu.Unlock()
}
