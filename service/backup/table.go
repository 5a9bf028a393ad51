package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// table has the logs of a backup. A partition of the backup's image that is not in the table is empty.
type table map[meta.PartitionKey]*entry

// entry is the backup of one partition: a checkpoint, and the log entries after it.
type entry struct {
	// Missing says why a partial backup lacks the partition. The other fields are then zero.
	Missing string

	// Last and Term identify the last log entry. The commands that consume records apply only up to Mark.
	Mark, Last, Term uint64
	// Base is the index of the checkpoint, or 0 if there is none and the log begins at entry 1.
	Base       uint64
	Checkpoint extent
	Pieces     []piece         // consecutive; the first may begin before Base
	Tiered     []tiered.Object // the list of a tiered partition at Mark. Its objects are not copied

	// The next backup needs these fields to decide whether it can continue the pieces.
	Compacted int64 // the pieces are compacted at least up to this offset
	Losses    int32 // see meta.Partition.Losses
}

// piece has the frames of the log entries from First to Last, as a segment file stores them.
type piece struct {
	extent
	First, Last uint64
}

// extents yields the checkpoint and the pieces.
func (e *entry) extents() iter.Seq[*extent] {
	return func(yield func(*extent) bool) {
		if e.Base > 0 && e.Checkpoint.Size > 0 && !yield(&e.Checkpoint) {
			return
		}
		for i := range e.Pieces {
			if !yield(&e.Pieces[i].extent) {
				return
			}
		}
	}
}

// size returns the number of bytes that a restore downloads.
func (e *entry) size() (total int64) {
	for x := range e.extents() {
		total += x.Size
	}
	return total
}

// whole reports whether the checkpoint and the pieces together make up the log.
func (e *entry) whole() bool {
	next := e.Base + 1
	for i, p := range e.Pieces {
		if p.First == 0 || p.First > next || p.Last < next || (i > 0 && p.First != next) {
			return false
		}
		next = p.Last + 1
	}
	return next == e.Last+1 && e.Mark <= e.Last && (e.Base == 0) == (e.Checkpoint.Size == 0)
}

// objects returns the names of the objects that the table refers to, with or without those of tiered partitions.
func (t table) objects(withTiered bool) map[string]bool {
	names := map[string]bool{}
	for _, e := range t {
		for x := range e.extents() {
			names[x.Object] = true
		}
		if withTiered {
			for i := range e.Tiered {
				names[e.Tiered[i].Key()] = true
			}
		}
	}
	return names
}

func (t table) keys() []meta.PartitionKey { return slices.SortedFunc(maps.Keys(t), compareKeys) }

func compareKeys(a, b meta.PartitionKey) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}

const (
	tableVersion = 1
	// maxExtentBytes limits the memory that reading an extent needs. It is the limit of a single frame.
	maxExtentBytes = segment.MaxFrame
)

// encode returns the table in this format. Numbers are unsigned varints, and a text is its length and its bytes. Equal
// tables have equal encodings.
//
//	table:   version = 1, number of objects, their names in order, number of entries, the entries in the order of keys
//	entry:   topic ID (16 bytes), partition, missing (text), mark, last, term, base, compacted, losses,
//	         checkpoint (extent), number of pieces, pieces, tiered objects (a text: see tiered.AppendList)
//	piece:   extent, first, last - first
//	extent:  size, and unless that is 0: the position of the object's name in the list, offset, CRC-32C (4 bytes)
func (t table) encode() []byte {
	names := slices.Sorted(maps.Keys(t.objects(false)))
	w := tableWriter{positions: make(map[string]int, len(names))}
	w.numbers(tableVersion, uint64(len(names)))
	for i, name := range names {
		w.positions[name] = i
		w.text(name)
	}
	w.numbers(uint64(len(t)))
	for _, key := range t.keys() {
		e := t[key]
		w.b = append(w.b, key.Topic[:]...)
		w.numbers(uint64(key.Partition))
		w.text(e.Missing)
		w.numbers(e.Mark, e.Last, e.Term, e.Base, uint64(e.Compacted), uint64(e.Losses))
		w.extent(e.Checkpoint)
		w.numbers(uint64(len(e.Pieces)))
		for _, p := range e.Pieces {
			w.extent(p.extent)
			w.numbers(p.First, p.Last-p.First)
		}
		var list []byte
		if len(e.Tiered) > 0 {
			list = tiered.AppendList(nil, e.Tiered)
		}
		w.text(string(list))
	}
	return w.b
}

type tableWriter struct {
	b         []byte
	positions map[string]int
}

func (w *tableWriter) numbers(values ...uint64) {
	for _, v := range values {
		w.b = binary.AppendUvarint(w.b, v)
	}
}

func (w *tableWriter) text(s string) {
	w.numbers(uint64(len(s)))
	w.b = append(w.b, s...)
}

func (w *tableWriter) extent(x extent) {
	w.numbers(uint64(x.Size))
	if x.Size > 0 {
		w.numbers(uint64(w.positions[x.Object]), uint64(x.Offset))
		w.b = binary.BigEndian.AppendUint32(w.b, x.CRC)
	}
}

var errBadTable = errors.New("the table of partitions is invalid")

// decodeTable is the inverse of table.encode. It does not check that the entries are whole.
func decodeTable(b []byte) (table, error) {
	r := tableReader{Rest: b}
	if version := r.Uvarint(); version != tableVersion {
		return nil, fmt.Errorf("%w: it has the format version %d", errBadTable, version)
	}
	r.names = make([]string, r.Count(r.Uvarint(), 2))
	for i := range r.names {
		r.names[i] = r.text()
		if remote.ValidName(r.names[i]) != nil {
			return nil, fmt.Errorf("%w: it has an invalid name", errBadTable)
		}
	}
	count := r.Count(r.Uvarint(), 27)
	t := make(table, count)
	for range count {
		var key meta.PartitionKey
		copy(key.Topic[:], r.Bytes(len(key.Topic)))
		key.Partition = int32(r.number(meta.HardMaxPartitionsPerTopic))
		t[key] = r.entry()
	}
	if r.Bad || len(r.Rest) > 0 || len(t) != count {
		return nil, errBadTable
	}
	return t, nil
}

type tableReader struct {
	binfields.Reader
	names []string
}

// maxNumber keeps sums of indexes and offsets from overflowing.
const maxNumber = 1 << 61

func (r *tableReader) number(limit uint64) uint64 {
	v := r.Uvarint()
	if v > limit {
		r.Fail()
		return 0
	}
	return v
}

func (r *tableReader) text() string { return string(r.Bytes(r.Count(r.Uvarint(), 1))) }

func (r *tableReader) entry() *entry {
	e := &entry{
		Missing: r.text(), Mark: r.number(maxNumber), Last: r.number(maxNumber), Term: r.number(math.MaxInt32),
		Base: r.number(maxNumber), Compacted: int64(r.number(math.MaxInt64)), Losses: int32(r.number(math.MaxInt32)),
		Checkpoint: r.extent(true),
	}
	if e.Base == 0 && e.Checkpoint.Size > 0 {
		r.Fail()
	}
	for range r.Count(r.Uvarint(), 9) {
		p := piece{extent: r.extent(false), First: r.number(maxNumber)}
		p.Last = p.First + r.number(maxNumber)
		e.Pieces = append(e.Pieces, p)
	}
	if list := r.Bytes(r.Count(r.Uvarint(), 1)); len(list) > 0 {
		var err error
		if e.Tiered, err = tiered.ParseList(list); err != nil {
			r.Fail()
		}
	}
	return e
}

func (r *tableReader) extent(optional bool) extent {
	size := r.number(maxExtentBytes)
	if size == 0 && optional {
		return extent{}
	}
	position := r.Uvarint()
	if size == 0 || position >= uint64(len(r.names)) {
		r.Fail()
		return extent{}
	}
	offset := r.number(maxExtentBytes)
	return extent{Object: r.names[position], Offset: int64(offset), Size: int64(size), CRC: r.Uint32()}
}
