package share

import (
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// A reader asks its partition for firstRead bytes, and then each time for twice as many, up to maxRead.
const (
	firstRead = 32 << 10
	maxRead   = 1 << 20
)

// batch is where a record batch stands in a segment file, and what its header says.
type batch struct {
	file        vfs.File
	pos         int64
	size        int
	first, last int64
	control     bool
	empty       bool // compaction has left no record in it
	aborted     bool // only known to a reader of committed records
}

// reader walks over the headers of a partition's batches, forwards. It is used by one goroutine, and pins what it has passed until release.
type reader struct {
	log       *partition.Partition
	end       int64 // no batch from here on is wanted
	committed bool

	pinned  []partition.ReadResult
	ahead   []segment.Range // what is left of the last read
	reach   int64           // the offset behind it
	aborted []partition.AbortedTxn
	step    int
	scanned int // bytes of the batches that were passed
	now     batch
	buf     []byte
}

func (r *reader) release() {
	for i := range r.pinned {
		r.pinned[i].Release()
	}
	r.pinned, r.ahead = nil, nil
}

// seek returns the batch that has offset, or else the next one; nil if there is none below the end. The batch is good until the next call,
// whose offset is not lower.
func (r *reader) seek(offset int64) (*batch, error) {
	for r.now.size == 0 || r.now.last < offset {
		if len(r.ahead) == 0 || offset >= r.reach {
			if err := r.read(offset); err != nil || len(r.ahead) == 0 {
				return nil, err
			}
		}
		if err := r.advance(); err != nil {
			return nil, err
		}
	}
	if r.now.first >= r.end {
		return nil, nil
	}
	return &r.now, nil
}

func (r *reader) read(offset int64) error {
	r.step = min(max(2*r.step, firstRead), maxRead)
	read, err := r.log.Read(partition.ReadRequest{
		Offset: offset, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: r.step, MinOne: true, ReadCommitted: r.committed,
	})
	r.pinned = append(r.pinned, read)
	r.ahead, r.aborted = slices.Clone(read.Ranges), read.Aborted
	if n := len(r.ahead); n > 0 {
		r.reach = r.ahead[n-1].NextOffset
	} else if err == nil && offset < r.log.LogStart() { // segments were deleted under the read: later ones may have batches
		return partition.ErrOffsetOutOfRange
	}
	return err
}

// advance reads the next header.
func (r *reader) advance() error {
	at := &r.ahead[0]
	h, err := r.bytes(at.File, at.Pos, record.HeaderSize)
	if err != nil {
		return err
	}
	if h.Size() < record.HeaderSize || h.Size() > at.Len {
		return fmt.Errorf("%w: no batch at position %d of %s", partition.ErrCorrupt, at.Pos, at.File.Name())
	}
	r.now = batch{file: at.File, pos: at.Pos, size: h.Size(), first: h.BaseOffset(), last: h.LastOffset(), control: h.Control(), empty: h.Count() == 0}
	if h.Transactional() {
		// The aborted transactions of a producer are in the order of their markers.
		i := slices.IndexFunc(r.aborted, func(t partition.AbortedTxn) bool {
			return t.ProducerID == h.ProducerID() && t.FirstOffset <= h.BaseOffset()
		})
		r.now.aborted = i >= 0 && !h.Control()
		if i >= 0 && h.Control() {
			r.aborted = slices.Delete(r.aborted, i, i+1)
		}
	}
	r.scanned += h.Size()
	at.Pos += int64(h.Size())
	at.Len -= h.Size()
	if at.Len == 0 {
		r.ahead = r.ahead[1:]
	}
	return nil
}

// bytes reads from a file into the reader's buffer.
func (r *reader) bytes(f vfs.File, pos int64, n int) (record.Batch, error) {
	r.buf = slices.Grow(r.buf[:0], n)[:n]
	if got, err := f.ReadAt(r.buf, pos); got < n {
		return nil, fmt.Errorf("%w: %w", partition.ErrStorage, err)
	}
	return r.buf, nil
}

// records calls f with the records of a batch from offset first to last, until it returns false. A marker has none.
//
// A compressed record may be too large to be brought into memory. From that one on the records of the batch are not whole: they have
// nothing but their offsets.
func (r *reader) records(b *batch, first, last int64, f func(rec *record.Record, whole bool) bool) error {
	if b.control {
		return nil
	}
	data, err := r.bytes(b.file, b.pos, b.size)
	if err != nil {
		return err
	}
	err = record.ForEach(data, record.Limits{}, func(rec *record.Record) bool {
		if rec.Offset < first {
			return true
		}
		first = rec.Offset + 1
		return rec.Offset <= last && f(rec, true)
	})
	if !errors.Is(err, record.ErrTooLarge) {
		return err
	}
	return record.Scan(data, record.Limits{}, func(rec *record.Record) bool {
		return rec.Offset < first || (rec.Offset <= last && f(&record.Record{Offset: rec.Offset}, false))
	})
}

// matches returns the parts of want whose records the group's filter matches. more says that it has stopped at as many as can be locked.
// A record that is not whole counts as a match: it may be one.
func (r *reader) matches(b *batch, want span, set *settings) (found []span, more bool, err error) {
	n := int64(0)
	err = r.records(b, want.first, want.last, func(rec *record.Record, whole bool) bool {
		if whole && !set.match(rec) {
			return true
		}
		if k := len(found) - 1; k >= 0 && found[k].last+1 == rec.Offset {
			found[k].last++
		} else {
			found = append(found, want.cut(rec.Offset, rec.Offset))
		}
		n++
		more = n >= set.MaxLocks
		return !more
	})
	return found, more, err
}
