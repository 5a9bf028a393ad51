package segment

import (
	"encoding/binary"
	"runtime"
	"slices"
)

// gatherBytes is the size from which a round is written without yielding to further appends.
const gatherBytes = 128 << 10

// journalAppend is one write of a log to its active segment, or the request to forget the log's records.
type journalAppend struct {
	forget bool
	name   string
	base   int64
	id     uint64
	pos    int64
	data   [][]byte
	size   int
	log    journaled
}

// encode appends the record to a batch.
func (a *journalAppend) encode(b []byte) []byte {
	kind := byte(journalData)
	if a.forget {
		kind = journalForget
	}
	b = append(b, kind)
	b = binary.BigEndian.AppendUint16(b, uint16(len(a.name)))
	b = binary.BigEndian.AppendUint64(b, uint64(a.base))
	b = binary.BigEndian.AppendUint64(b, a.id)
	b = binary.BigEndian.AppendUint64(b, uint64(a.pos))
	b = binary.BigEndian.AppendUint32(b, uint32(a.size))
	b = append(b, a.name...)
	for _, d := range a.data {
		b = append(b, d...)
	}
	return b
}

// journalRound collects the appends that are written and synced together, as one batch of the journal. It holds no copy
// of their data, and each log has at most one waiting append, so the queue of rounds needs no limit of its own.
type journalRound struct {
	appends []*journalAppend
	size    int // of the batch, without padding
	done    chan struct{}
	err     error
}

// append makes bytes durable that are already written to the log's own file. After ErrNoJournal they are not durable.
//
// If the journal is idle, the caller writes the round itself, so that a single append needs no other goroutine.
func (j *Journal) append(a *journalAppend) error {
	j.mu.Lock()
	r := j.enqueue(a)
	if r == nil {
		j.mu.Unlock()
		return ErrNoJournal
	}
	idle := !j.writing
	j.writing = true
	j.mu.Unlock()
	if idle && j.writeNext() {
		go j.drain()
	}
	<-r.done
	return r.err
}

// enqueue adds an append to the last round, or to a new round if that is full. It returns nil if the journal cannot
// accept the append. mu must be held.
func (j *Journal) enqueue(a *journalAppend) *journalRound {
	size := journalRecord + len(a.name) + a.size
	room := min(journalBatch, int(j.o.Bytes)-2*journalAlign)
	if !j.ready() || journalHead+size > room {
		return nil
	}
	if n := len(j.queue); n == 0 || j.queue[n-1].size+size > room {
		j.queue = append(j.queue, &journalRound{size: journalHead, done: make(chan struct{})})
	}
	r := j.queue[len(j.queue)-1]
	r.appends = append(r.appends, a)
	r.size += size
	return r
}

// drain writes rounds until none is waiting.
func (j *Journal) drain() {
	for more := true; more; {
		more = j.writeNext()
	}
}

// writeNext writes the oldest round. If it returns true, more rounds are waiting, and the caller must have them
// written.
func (j *Journal) writeNext() (more bool) {
	j.mu.Lock()
	r := j.queue[0]
	// One request makes the goroutines of many logs runnable. Yielding lets them join this round, without the delay of
	// a timer. It is pointless while only one log is written.
	for seen := 0; r.appends[0].name != j.lastName && seen < r.size && r.size < gatherBytes; {
		seen = r.size
		j.mu.Unlock()
		runtime.Gosched()
		j.mu.Lock()
	}
	j.lastName = r.appends[len(r.appends)-1].name
	j.queue = slices.Delete(j.queue, 0, 1)
	j.mu.Unlock()

	r.err = j.writeRound(r)

	j.mu.Lock()
	more = len(j.queue) > 0
	j.writing = more
	if !more {
		j.idle.Broadcast()
	}
	j.mu.Unlock()
	close(r.done)
	return more
}
