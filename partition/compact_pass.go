package partition

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// compactionPass decides which batches and records one pass keeps.
type compactionPass struct {
	log   *segment.Log
	r     cleanable
	start int64 // the log start
	keys  *keyMap
	// The key map covers the records below the offset in the field end. upTo is the last index of the segment that
	// contains that offset. The field offset is the log's compacted offset after the pass.
	end, offset int64
	upTo        uint64
	// This pass may remove tombstones and markers below the offset horizon. The field seen is the horizon that is saved
	// as examined, even if the pass removed nothing.
	horizon, seen int64
	aborted       []AbortedTxn
	remembered    map[int64]bool // base offsets of the batches that the producer state refers to
	known         map[int64]bool // IDs of the producers in the producer state
	lastMarker    map[int64]int64
	// purging means that this pass may remove tombstones or markers, which a replay from an older checkpoint could
	// need.
	purging bool

	// The following fields carry state from one batch to the next.
	walk          abortedWalk
	openAt        []openAt       // transactions that are open in the remaining checkpoints
	txnLeft       map[int64]bool // producers whose current transaction has a batch that is kept
	mustClose     map[int64]bool // producers whose next marker ends a transaction in openAt
	records, kept int64
	left          int64
	sharesUpTo    uint64 // share group commands up to this index are obsolete
}

// openAt identifies a transaction that is open in a checkpoint. The field next is the checkpoint's next offset.
type openAt struct {
	next, producerID int64
}

// abortedWalk tracks, batch by batch, which producers are inside an aborted transaction.
type abortedWalk struct {
	rest []AbortedTxn // sorted by first offset
	now  map[int64]bool
}

func (w *abortedWalk) reset(all []AbortedTxn) {
	w.rest = slices.Clone(all)
	slices.SortFunc(w.rest, func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	w.now = map[int64]bool{}
}

// aborted reports whether b belongs to an aborted transaction. Batches must be passed in log order.
func (w *abortedWalk) aborted(b record.Batch) bool {
	for len(w.rest) > 0 && w.rest[0].FirstOffset <= b.BaseOffset() {
		w.now[w.rest[0].ProducerID] = true
		w.rest = w.rest[1:]
	}
	if b.Control() {
		delete(w.now, b.ProducerID())
		return false
	}
	return b.Transactional() && w.now[b.ProducerID()]
}

// anyRecord limits a record only by the decompressed size of its batch. The topic may have accepted larger records
// before compaction was enabled.
var anyRecord = record.Limits{MaxRecordBytes: math.MaxInt32}

var errFull = errors.New("no more keys fit")

// readKeys adds the keys of the dirty part of the log to the key map, until the map is full.
func (f *compactionPass) readKeys(pace func(int) error) error {
	from := max(f.r.was.Offset, f.start)
	f.end, f.offset = f.r.end, f.r.end
	f.walk.reset(f.aborted)
	first := true
	err := f.log.Frames(from, f.r.index, pace, func(e segment.Entry, frame []byte) error {
		if e.Type == segment.Command {
			f.noteShares(e.Payload)
		}
		if e.Type != segment.Batch {
			return nil
		}
		b := record.Batch(frame)
		aborted := f.walk.aborted(b)
		if e.NextOffset <= from || b.Control() || aborted {
			return nil
		}
		if !first && !f.keys.room(int(b.Count())) {
			f.end, f.offset = e.BaseOffset, e.BaseOffset
			return errFull
		}
		first = false
		return record.ForEach(b, anyRecord, func(r *record.Record) bool {
			if r.Key != nil {
				f.keys.put(r.Key, r.Offset)
			}
			return true
		})
	})
	full := errors.Is(err, errFull)
	if err != nil && !full {
		return fmt.Errorf("compact: %w", err)
	}
	f.upTo = f.r.index
	if full {
		for _, s := range f.log.Segments() {
			if s.LastIndex <= f.r.index && s.BaseOffset < f.end {
				f.upTo = s.LastIndex
			}
		}
	}
	return nil
}

// readMarkers finds the last marker of each producer in the cleanable range.
func (f *compactionPass) readMarkers() error {
	if !f.purging {
		return nil
	}
	return f.log.Scan(f.log.FirstIndex(), func(e segment.Entry) bool {
		if e.Type == segment.Batch {
			if b := record.Batch(e.Header); b.Control() {
				f.lastMarker[b.ProducerID()] = e.BaseOffset
			}
		}
		return e.NextOffset <= f.r.end && e.Last() < f.r.index
	})
}

// rewrite returns what is kept of one batch, or nil. It is called in log order.
func (f *compactionPass) rewrite(e segment.Entry, frame []byte) ([]byte, error) {
	b := record.Batch(frame)
	for len(f.openAt) > 0 && f.openAt[0].next <= e.BaseOffset {
		f.mustClose[f.openAt[0].producerID] = true
		f.openAt = f.openAt[1:]
	}
	aborted := f.walk.aborted(b)
	var out record.Batch
	var err error
	switch {
	case b.Control():
		return f.marker(b, frame), nil
	case aborted:
		out = f.emptied(b)
	default:
		out, err = f.filter(b)
	}
	if err != nil {
		return nil, fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	if out != nil && b.Transactional() {
		f.txnLeft[b.ProducerID()] = true
	}
	return out, nil
}

// filter removes the records of a batch that a later record with the same key has replaced.
func (f *compactionPass) filter(b record.Batch) (record.Batch, error) {
	if b.Count() == 0 {
		return f.emptied(b), nil
	}
	f.records += int64(b.Count())
	left, n := int64(0), int32(0)
	out, kept, err := record.Filter(b, anyRecord, func(r *record.Record) bool {
		n++
		if n == b.Count() && b.NextOffset() == f.r.last { // the last readable record is always kept
			left++
			return true
		}
		if r.Key == nil || r.Offset < f.keys.last(r.Key) {
			// A record without a key was written before compaction was enabled.
			return false
		}
		if r.Value == nil && r.Offset < f.horizon {
			return false
		}
		if r.Value == nil {
			left++
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	f.kept += int64(kept)
	f.left += left
	if kept == 0 {
		return f.emptied(b), nil
	}
	return out, nil
}

// emptied returns what remains of a batch whose records are all removed, which is usually nil. The header is kept if
// the batch is the last readable one, or if the producer state refers to it, because a replay then needs the header.
func (f *compactionPass) emptied(b record.Batch) record.Batch {
	switch {
	case !f.remembered[b.BaseOffset()] && b.NextOffset() != f.r.last:
		return nil
	case b.Count() == 0:
		return b
	}
	return record.Emptied(b)
}

// marker keeps a control batch if it is above the horizon, if its transaction still has a batch or is open in a
// checkpoint, if it is the last marker of a known producer, or if it is the last readable batch.
func (f *compactionPass) marker(b record.Batch, frame []byte) []byte {
	id := b.ProducerID()
	left, waited := f.txnLeft[id], f.mustClose[id]
	delete(f.txnLeft, id)
	delete(f.mustClose, id)
	last, ok := f.lastMarker[id]
	if b.NextOffset() <= f.horizon && !left && !waited && ok && (!f.known[id] || last != b.BaseOffset()) && b.NextOffset() != f.r.last {
		return nil
	}
	f.left++
	return frame
}

// noteShares is called with each command in the segments that are being compacted. Only these commands may make earlier
// commands obsolete, because a crash that loses the end of the log cannot lose them (rule S5).
func (f *compactionPass) noteShares(command []byte) {
	if isShares(command) {
		upTo, _ := splitShares(command)
		f.sharesUpTo = max(f.sharesUpTo, upTo)
	}
}

// obsolete reports whether e is a share group command that compaction may remove.
func (f *compactionPass) obsolete(e segment.Entry) bool {
	return e.Index <= f.sharesUpTo && isShares(e.Payload)
}
