package ledger

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// pendingRecord is a ready or delayed record below Ledger.Next. For a delayed record, the field `due` is the due time.
// For a ready record it is the negated priority, so that the highest priority sorts first.
type pendingRecord struct {
	due int64
	record
}

func (r *pendingRecord) before(due, offset int64) bool {
	return r.due < due || r.due == due && r.offset < offset
}

// chunkSize limits the length of a chunk, and so the number of records that an insertion moves.
const chunkSize = 256

// pendingList is a list of records sorted by pendingRecord.due and then by offset, stored in non-empty chunks. New
// records are buffered in l.late and sorted when the list is next read, because ending a session may requeue a million
// records in any order.
type pendingList struct {
	chunks [][]pendingRecord
	late   []pendingRecord
	n      int
}

func (l *pendingList) insert(r pendingRecord) {
	l.late = append(l.late, r)
	l.n++
}

// restore is insert for the sorted records of a snapshot, of which `left` remain, including r. Buffering them would
// take several times their memory.
func (l *pendingList) restore(r pendingRecord, left int) {
	l.n++
	last := len(l.chunks) - 1
	switch {
	case last >= 0 && !l.chunks[last][len(l.chunks[last])-1].before(r.due, r.offset):
		l.place(r)
	case last >= 0 && len(l.chunks[last]) < chunkSize:
		l.chunks[last] = append(l.chunks[last], r)
	default:
		l.chunks = append(l.chunks, append(make([]pendingRecord, 0, min(left, chunkSize)), r))
	}
}

// sort moves the records from l.late into the chunks. Every method that reads the list calls it first.
func (l *pendingList) sort() {
	if len(l.late) == 0 {
		return
	}
	slices.SortFunc(l.late, func(a, b pendingRecord) int {
		return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.offset, b.offset))
	})
	if len(l.late) > l.n/32 {
		l.merge()
	} else {
		for _, r := range l.late {
			l.place(r)
		}
	}
	l.late = l.late[:0]
	if cap(l.late) > 4096 {
		l.late = nil
	}
}

// merge rebuilds all chunks, merging in the records from l.late.
func (l *pendingList) merge() {
	old, late := l.chunks, l.late
	l.chunks = make([][]pendingRecord, 0, l.n/chunkSize+1)
	chunk := make([]pendingRecord, 0, min(l.n, chunkSize))
	add := func(r pendingRecord) {
		if len(chunk) == chunkSize {
			l.chunks = append(l.chunks, chunk)
			chunk = make([]pendingRecord, 0, chunkSize)
		}
		chunk = append(chunk, r)
	}
	for i, c := range old {
		for _, r := range c {
			for len(late) > 0 && late[0].before(r.due, r.offset) {
				add(late[0])
				late = late[1:]
			}
			add(r)
		}
		old[i] = nil
	}
	for _, r := range late {
		add(r)
	}
	l.chunks = append(l.chunks, chunk)
}

// find returns the position of the first record at or after (due, offset). If there is none, the chunk index is
// len(l.chunks).
func (l *pendingList) find(due, offset int64) (chunk, i int) {
	chunk = sort.Search(len(l.chunks), func(k int) bool {
		c := l.chunks[k]
		return !c[len(c)-1].before(due, offset)
	})
	if chunk == len(l.chunks) {
		return chunk, 0
	}
	c := l.chunks[chunk]
	return chunk, sort.Search(len(c), func(k int) bool { return !c[k].before(due, offset) })
}

// place inserts one record.
func (l *pendingList) place(r pendingRecord) {
	k, i := l.find(r.due, r.offset)
	if k == len(l.chunks) { // the record sorts last
		if k == 0 || len(l.chunks[k-1]) >= chunkSize {
			l.chunks = append(l.chunks, []pendingRecord{r})
			return
		}
		l.chunks[k-1] = append(l.chunks[k-1], r)
		return
	}
	c := l.chunks[k]
	if len(c) == cap(c) {
		c = withRoom(c)
	}
	c = slices.Insert(c, i, r)
	l.chunks[k] = c
	if len(c) > chunkSize {
		l.chunks[k] = withRoom(c[:chunkSize/2])
		l.chunks = slices.Insert(l.chunks, k+1, withRoom(c[chunkSize/2:]))
	}
}

// withRoom copies a chunk with a little spare capacity. The built-in append would double the capacity, which is costly
// with a million delayed records.
func withRoom(c []pendingRecord) []pendingRecord {
	return append(make([]pendingRecord, 0, len(c)+chunkSize/8), c...)
}

// first returns the first record. The list must not be empty.
func (l *pendingList) first() *pendingRecord {
	l.sort()
	return &l.chunks[0][0]
}

// shift removes and returns the first record. The list must not be empty.
func (l *pendingList) shift() record {
	l.sort()
	r := l.chunks[0][0].record
	l.n--
	l.chunks[0] = l.chunks[0][1:]
	if len(l.chunks[0]) == 0 {
		l.chunks[0] = nil
		l.chunks = l.chunks[1:]
	}
	return r
}

// cut removes the ready records with offsets in [first, last], and calls f for each. f may insert records.
func (l *pendingList) cut(first, last int64, f func(record)) {
	l.sort()
	for due := int64(-math.MaxUint8); due <= 0; due++ {
		k, i := l.find(due, 0)
		if k == len(l.chunks) || l.chunks[k][i].due > 0 {
			return
		}
		due = l.chunks[k][i].due // skip to the next priority that exists
		l.cutPriority(due, first, last, f)
	}
}

func (l *pendingList) cutPriority(due, first, last int64, f func(record)) {
	begin, i := l.find(due, first)
	end := begin
	for more := true; more && end < len(l.chunks); end++ {
		c := l.chunks[end]
		j := i
		for ; j < len(c) && c[j].due == due && c[j].offset <= last; j++ {
			f(c[j].record)
		}
		more = j == len(c)
		l.n -= j - i
		l.chunks[end] = slices.Delete(c, i, j)
		i = 0
	}
	kept := slices.DeleteFunc(l.chunks[begin:end], func(c []pendingRecord) bool { return len(c) == 0 })
	l.chunks = slices.Delete(l.chunks, begin+len(kept), end)
}

// locate returns the position of one record.
func (l *pendingList) locate(due, offset int64) (chunk, i int, ok bool) {
	l.sort()
	chunk, i = l.find(due, offset)
	return chunk, i, chunk < len(l.chunks) && l.chunks[chunk][i].due == due && l.chunks[chunk][i].offset == offset
}

// remove removes and returns one record.
func (l *pendingList) remove(due, offset int64) (r record, ok bool) {
	k, i, ok := l.locate(due, offset)
	if !ok {
		return r, false
	}
	r = l.chunks[k][i].record
	l.n--
	l.chunks[k] = slices.Delete(l.chunks[k], i, i+1)
	if len(l.chunks[k]) == 0 {
		l.chunks = slices.Delete(l.chunks, k, k+1)
	}
	return r, true
}

// each calls f for all records until it returns false.
func (l *pendingList) each(f func(*pendingRecord) bool) {
	l.sort()
	for _, c := range l.chunks {
		for i := range c {
			if !f(&c[i]) {
				return
			}
		}
	}
}
