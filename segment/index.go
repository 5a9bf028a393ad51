package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"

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

// records computes the index records for the frames from the cursor c up to the given position.
func (e *env) records(c cursor, end int64) (recs []indexRec, err error) {
	interval, last := int64(e.config().IndexIntervalBytes), c.pos
	_, err = e.walkTo(c, end, func(h *head) bool {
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
	mark, active := l.view.finalMark(s)
	if active {
		return nil
	}
	recs, err := l.records(s.begin(), mark.pos)
	if err != nil {
		return err
	}
	recs = append(recs, mark)
	if err := vfs.WriteFile(l.o.FS, l.o.Dir, s.indexPath(), encodeIndex(s.id, recs)); err != nil {
		return err
	}
	l.view.setIndexRecords(s, len(recs))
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
