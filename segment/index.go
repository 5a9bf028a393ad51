package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"sort"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Each segment has an index file, `<base offset>.index`, whose records point to frame boundaries in ascending order.
// The index speeds up reads, and tells recovery how much is durable. It can always be rebuilt from the log file. It
// begins with a 48-byte header:
//
//	offset size field
//	     0    8 "BALSAIDX"
//	     8    4 format version = 1
//	    12    8 id of the segment, from its header
//	    20   24 zeros
//	    44    4 CRC-32C of the 44 bytes before
//
// Records of 48 bytes follow:
//
//	 0    8 position of a frame in the log file (or of the end)
//	 8    8 Raft index of that frame
//	16    8 offset of the next record at that position
//	24    8 largest timestamp of the earlier batches in this segment; -1: none
//	32    8 term of the frame; for kind 3, of the previous frame
//	40    1 kind: 1 a sparse entry, 2 a reserved frame (each has a record), 3 everything before is durable
//	41    1 type of the frame, for kind 2
//	42    2 zeros
//	44    4 CRC-32C of the segment id and the 44 bytes before
//
// A record of kind 3 is called a mark. It is written only after the log is synced up to its position, and a truncation
// durably cuts the index before the log. So a mark may be lost, but is never wrong. A mark also guarantees that every
// earlier reserved frame has a record, so writing to an existing index resumes after its last mark.
const (
	indexMagic   = "BALSAIDX"
	indexVersion = 1
	recSize      = 48

	// flushRecords is how many index records are buffered before they are written to the file.
	flushRecords = 32
	// maxPending limits the buffered records while the log waits for a background sync.
	maxPending = 1024
	// markBytes is how many durable bytes may accumulate before the index gets a new mark, the record that declares
	// them durable. It limits how much a restart after a crash has to read.
	markBytes = 1 << 20
)

type recKind uint8

const (
	recSparse recKind = iota + 1
	recReserved
	recDurable
)

type indexRec struct {
	pos    int64
	index  uint64
	offset int64
	maxTS  int64
	term   uint64
	kind   recKind
	typ    Type
}

func (r indexRec) put(b []byte, id uint64) {
	binary.BigEndian.PutUint64(b[0:], uint64(r.pos))
	binary.BigEndian.PutUint64(b[8:], r.index)
	binary.BigEndian.PutUint64(b[16:], uint64(r.offset))
	binary.BigEndian.PutUint64(b[24:], uint64(r.maxTS))
	binary.BigEndian.PutUint64(b[32:], r.term)
	b[40], b[41], b[42], b[43] = byte(r.kind), byte(r.typ), 0, 0
	binary.BigEndian.PutUint32(b[44:], recCRC(b, id))
}

// recCRC is seeded with the segment's ID, so that records from an older file with the same name are invalid.
func recCRC(b []byte, id uint64) uint32 {
	return crc32.Update(uint32(id)^uint32(id>>32), castagnoli, b[:44])
}

func parseRec(b []byte, id uint64) (indexRec, bool) {
	r := indexRec{
		pos:    int64(binary.BigEndian.Uint64(b[0:])),
		index:  binary.BigEndian.Uint64(b[8:]),
		offset: int64(binary.BigEndian.Uint64(b[16:])),
		maxTS:  int64(binary.BigEndian.Uint64(b[24:])),
		term:   binary.BigEndian.Uint64(b[32:]),
		kind:   recKind(b[40]),
		typ:    Type(b[41]),
	}
	ok := recCRC(b, id) == binary.BigEndian.Uint32(b[44:]) &&
		r.kind >= recSparse && r.kind <= recDurable && r.pos > 0
	return r, ok
}

func indexHeader(id uint64) []byte {
	b := make([]byte, recSize)
	copy(b, indexMagic)
	binary.BigEndian.PutUint32(b[8:], indexVersion)
	binary.BigEndian.PutUint64(b[12:], id)
	binary.BigEndian.PutUint32(b[44:], crc32.Checksum(b[:44], castagnoli))
	return b
}

// encodeIndex encodes a whole index file.
func encodeIndex(id uint64, recs []indexRec) []byte {
	buf := append(indexHeader(id), make([]byte, len(recs)*recSize)...)
	for i, r := range recs {
		r.put(buf[(i+1)*recSize:], id)
	}
	return buf
}

// indexWriter appends to the index of the active segment. The writer changes its fields under the log's mu, because
// readers access the field pending under that lock.
type indexWriter struct {
	s       *seg     // the segment being indexed; if nil, openActive reopens the active segment's index
	f       vfs.File // nil until the first record is written
	written int      // records in the file
	pending []indexRec
	lastPos int64 // position of the last record, or of the first frame
	endPos  int64 // position of the last record in the file
	markPos int64 // position of the last recDurable record in the file
}

// flushIndex writes the pending records below d.pos, followed by d, which declares the segment durable up to there. If
// d is nil, it writes only the pending records. The index can be rebuilt, so an error only needs to be logged. wmu must
// be held.
func (l *Log) flushIndex(d *indexRec) error {
	w, s := &l.idx, l.active()
	n := len(w.pending)
	if d != nil && d.pos < w.endPos {
		d, n = nil, 0 // later records are already written, so wait for a later durable position
	}
	if d != nil {
		for n > 0 && w.pending[n-1].pos >= d.pos {
			n--
		}
	}
	if n == 0 && d == nil {
		return nil
	}
	if w.f == nil {
		f, err := l.o.FS.OpenFile(s.indexPath(), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		if w.written == 0 {
			if err = f.Truncate(0); err == nil {
				_, err = f.WriteAt(indexHeader(s.id), 0)
			}
			if err != nil {
				f.Close()
				return err
			}
		}
		w.f = f
	}
	buf := make([]byte, (n+1)*recSize)
	for i, r := range w.pending[:n] {
		r.put(buf[i*recSize:], s.id)
	}
	k := n
	if d != nil {
		d.kind = recDurable
		d.put(buf[n*recSize:], s.id)
		k++
	}
	if _, err := w.f.WriteAt(buf[:k*recSize], int64(w.written+1)*recSize); err != nil {
		return err
	}
	if n > 0 {
		w.endPos = w.pending[n-1].pos
	}
	if d != nil {
		w.endPos, w.markPos = d.pos, d.pos
	}
	l.mu.Lock()
	w.written += k
	w.pending = append(w.pending[:0], w.pending[n:]...)
	s.indexRecs = w.written
	l.mu.Unlock()
	return nil
}

// markDue reports whether the index should now record that the segment is durable up to pos.
func (l *Log) markDue(pos int64) bool {
	return len(l.idx.pending) >= flushRecords || pos-l.idx.markPos >= markBytes
}

// takeIndex points l.idx at the index of s, the active segment. It durably removes the records beyond the end of s. wmu
// must be held.
func (l *Log) takeIndex(s *seg) error {
	s.rebuild.Lock() // a reader may have started a rebuild before s became active
	defer s.rebuild.Unlock()
	n, kept, mark, err := l.openIndex(s)
	if err != nil {
		return err
	}
	return l.resumeIndex(s, n, kept, mark)
}

// openIndex opens the index of s for l.idx. It returns n, the number of records in the file, and kept, the number of
// records up to and including the last mark (recDurable record) that lies within s. It also returns that mark's cursor.
func (l *Log) openIndex(s *seg) (n, kept int, mark cursor, err error) {
	if l.idx.f != nil {
		_ = l.idx.f.Close()
	}
	f, n, err := loadIndex(l.o.FS, s, os.O_RDWR)
	l.mu.Lock()
	l.idx = indexWriter{f: f}
	l.mu.Unlock()
	if err != nil {
		return 0, 0, cursor{}, err
	}
	kept = sort.Search(n, func(i int) bool {
		r, err := readRec(f, s.id, i)
		return err != nil || r.pos > s.size
	})
	for ; kept > 0; kept-- {
		if r, err := readRec(f, s.id, kept-1); err == nil && r.kind == recDurable && r.pos <= s.size {
			return n, kept, r.cursor(s), nil
		}
	}
	return n, 0, s.begin(), nil
}

// resumeIndex durably truncates the file that openIndex opened, so that it ends with the given mark (recDurable
// record). It regenerates the records from there to the end of s, because the next mark will promise that no record is
// missing.
func (l *Log) resumeIndex(s *seg, n, kept int, mark cursor) error {
	f := l.idx.f
	l.mu.Lock()
	s.indexRecs = kept
	l.mu.Unlock()
	if f != nil && (kept < n || n == 0) {
		if kept == 0 {
			if _, err := f.WriteAt(indexHeader(s.id), 0); err != nil {
				return err
			}
		}
		if err := f.Truncate(int64(kept+1) * recSize); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	recs, err := l.records(mark, s.size)
	if err != nil {
		return err
	}
	w := indexWriter{s: s, f: f, written: kept, pending: recs, lastPos: mark.pos, endPos: mark.pos, markPos: mark.pos}
	if len(recs) > 0 {
		w.lastPos = recs[len(recs)-1].pos
	}
	l.mu.Lock()
	l.idx = w
	l.mu.Unlock()
	return nil
}

// records computes the index records for the frames from the cursor c up to the given position.
func (l *Log) records(c cursor, end int64) (recs []indexRec, err error) {
	interval, last := int64(l.config().IndexIntervalBytes), c.pos
	_, err = l.walkTo(c, end, func(h *head) bool {
		r := indexRec{pos: h.at.pos, index: h.Index, offset: h.BaseOffset, maxTS: h.at.maxTS, term: h.Term, kind: recSparse}
		if h.Type != Batch {
			r.kind, r.typ = recReserved, h.Type
		}
		if h.Type != Batch || r.pos-last >= interval {
			recs = append(recs, r)
			last = r.pos
		}
		return true
	})
	return recs, err
}

// readRec reads record i of an index file.
func readRec(f vfs.File, id uint64, i int) (indexRec, error) {
	var b [recSize]byte
	if n, err := f.ReadAt(b[:], int64(i+1)*recSize); n < recSize {
		return indexRec{}, fmt.Errorf("index record %d: %w", i, err)
	}
	r, ok := parseRec(b[:], id)
	if !ok {
		return indexRec{}, fmt.Errorf("%w: index record %d", ErrCorrupt, i)
	}
	return r, nil
}

// searchRecs returns the number and content of the last record for which the predicate is true, or -1 if there is none.
// It searches the first n records in f. The predicate must be true for a prefix of them, and false for the rest.
func searchRecs(f vfs.File, id uint64, n int, before func(indexRec) bool) (at int, rec indexRec, err error) {
	lo, hi := -1, n // before(lo) is true, before(hi) false
	const block = 64
	for hi-lo > 1 {
		if hi-lo <= block { // read the remaining records at once
			b := make([]byte, (hi-lo-1)*recSize)
			if k, err := f.ReadAt(b, int64(lo+2)*recSize); k < len(b) {
				return -1, indexRec{}, fmt.Errorf("index record %d: %w", lo+1, err)
			}
			for ; len(b) > 0; b = b[recSize:] {
				r, ok := parseRec(b, id)
				if !ok {
					return -1, indexRec{}, fmt.Errorf("%w: index record %d", ErrCorrupt, lo+1)
				}
				if !before(r) {
					break
				}
				lo, rec = lo+1, r
			}
			return lo, rec, nil
		}
		mid := lo + (hi-lo)/2
		r, err := readRec(f, id, mid)
		if err != nil {
			return -1, indexRec{}, err
		}
		if before(r) {
			lo, rec = mid, r
		} else {
			hi = mid
		}
	}
	return lo, rec, nil
}

// searchIndex runs searchRecs on the index file of s.
func (s *seg) searchIndex(fsys vfs.FS, n int, before func(indexRec) bool) (indexRec, bool, error) {
	f, err := fsys.OpenFile(s.indexPath(), os.O_RDONLY, 0)
	if err != nil {
		return indexRec{}, false, err
	}
	defer f.Close()
	i, r, err := searchRecs(f, s.id, n, before)
	return r, i >= 0, err
}

// rebuildIndex rebuilds the index of a closed segment from its log file. It leaves the active segment to the writer.
func (l *Log) rebuildIndex(s *seg) error {
	s.rebuild.Lock()
	defer s.rebuild.Unlock()
	if s.isGone() {
		return errGone
	}
	l.mu.RLock()
	end, active := s.end(), s == l.active()
	term, _ := l.term(end.index - 1)
	l.mu.RUnlock()
	if active {
		return nil
	}
	recs, err := l.records(s.begin(), end.pos)
	if err != nil {
		return err
	}
	recs = append(recs, indexRec{pos: end.pos, index: end.index, offset: end.offset, maxTS: end.maxTS, term: term, kind: recDurable})
	if err := vfs.WriteFile(l.o.FS, l.o.Dir, s.indexPath(), encodeIndex(s.id, recs)); err != nil {
		return err
	}
	l.mu.Lock()
	s.indexRecs = len(recs)
	l.mu.Unlock()
	l.o.Logger.Warn("index was damaged and is rebuilt", "path", s.indexPath())
	return nil
}

// loadIndex opens the index of s (os.O_RDWR or O_RDONLY) and counts its complete records. The count is 0 if the index
// is missing or belongs to another segment.
func loadIndex(fsys vfs.FS, s *seg, flag int) (f vfs.File, records int, err error) {
	f, err = fsys.OpenFile(s.indexPath(), flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Size()
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	b := make([]byte, recSize)
	if n, _ := f.ReadAt(b, 0); n < recSize || string(b) != string(indexHeader(s.id)) {
		return f, 0, nil
	}
	return f, int(size/recSize) - 1, nil
}
