package segment

import (
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// This file keeps the page cache for the records that consumers will read (docs/design/segment.md).

const (
	// readersFor is how long after a read of its records a log is expected to be read again.
	readersFor = time.Minute
	// uncacheBytes is the least that Uncache drops at once.
	uncacheBytes = 256 << 10
	// keptBehind is how much stays cached behind the reader of a backlog, and the least that is dropped there at once.
	keptBehind = 1 << 20
	// Two reads that go backward within turnsWithin come from readers that take turns.
	turnsWithin = 3 * time.Second
	// beyondReadAhead is a distance from a reader that the kernel's read-ahead is unlikely to cover.
	beyondReadAhead = 8 << 20
)

// NoteReader records that a consumer reads records or waits for them.
func (l *Log) NoteReader() { l.lastRead.Store(l.o.Now().Unix()) }

// HasReaders reports whether records were recently read by offset, as consumers do.
func (l *Log) HasReaders() bool {
	at := l.lastRead.Load()
	return at != 0 && l.o.Now().Sub(time.Unix(at, 0)).Abs() < readersFor
}

// Uncache drops the active segment's synced entries up to index from the page cache, unless the log has readers. It
// is cheap enough to call for every entry, but must not be called concurrently.
func (l *Log) Uncache(index uint64) {
	s, end := l.view.onDiskUpTo(index)
	if end == 0 || end-s.uncached < uncacheBytes {
		return
	}
	from := s.uncached
	s.uncached = end
	if l.HasReaders() {
		return
	}
	if f, err := s.pin(l.o.FS); err == nil {
		defer s.unpin()
		s.uncache(f, from, end)
	}
}

// uncache drops a range from the page cache. It is verified again if it is read from the disk (safety rule 11).
func (s *seg) uncache(f vfs.File, from, to int64) {
	s.checked.forgetBefore(to)
	vfs.Uncache(f, from, to)
}

// backlogReader follows the reads of a log's older entries, while they look like those of one sequential reader.
type backlogReader struct {
	mu      sync.Mutex
	segment int64        // the base offset of the previous read's segment
	last    span         // the previous read
	begin   int64        // the first byte that was read and not yet returned by advance
	rewound [2]time.Time // when the last two reads went backward
}

// advance records a read, and returns the bytes that the reader has left behind. Readers that take turns leave nothing
// behind, because one of them will need what the other has read.
func (b *backlogReader) advance(segment int64, read span, now time.Time) (behind span, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	backward := segment < b.segment || (segment == b.segment && read.from < b.last.from)
	if backward {
		b.rewound = [2]time.Time{b.rewound[1], now}
	}
	if backward || segment != b.segment || read.from > b.last.to+keptBehind || now.Sub(b.rewound[0]) < turnsWithin {
		b.begin = read.from
	}
	b.segment, b.last, behind = segment, read, span{b.begin, read.from - keptBehind}
	if behind.to-behind.from < keptBehind {
		return span{}, false
	}
	b.begin = behind.to
	return behind, true
}

// uncacheBehind is called with the ranges of a read that began at c. If the reader gets its data from the disk, its
// earlier ranges leave the page cache, where they would replace the newest records of all logs.
func (l *Log) uncacheBehind(c cursor, ranges ...Range) {
	if len(ranges) == 0 {
		return
	}
	first, last := &ranges[0], &ranges[len(ranges)-1]
	end, active := l.view.endOf(c.s)
	read := span{first.Pos, last.Pos + int64(last.Len)}
	ahead := read.to + beyondReadAhead
	if last.Last >= end.index || (active && ahead >= end.pos) { // in the next segment, or at the end of the log
		return
	}
	behind, ok := l.backlog.advance(c.s.baseOffset, read, l.o.Now())
	if ok && vfs.Uncached(first.File, min(ahead, end.pos-1)) {
		c.s.uncache(first.File, behind.from, behind.to)
	}
}
