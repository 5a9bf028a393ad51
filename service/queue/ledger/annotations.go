package ledger

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// Annotations are named values that a consumer adds to a record when it requeues or rejects it. The ledger keeps them
// until the record is settled, and does not interpret the values. A map that the ledger has received or returned is
// never modified.
type Annotations map[string]string

// These limits apply to Annotations.Size. Annotations that would exceed one are ignored. The limits are part of the
// effect of a command, and must never change (rule Q5).
const (
	MaxRecordAnnotations = 16 << 10 // for one record
	MaxAnnotations       = 16 << 20 // for all records together

	annotationCost = 64
)

// Size returns the bytes that count against the limits.
func (a Annotations) Size() (size int) {
	for name, value := range a {
		size += annotationCost + len(name) + len(value)
	}
	return size
}

// Annotations returns the annotations of an unsettled record, or nil.
func (l *Ledger) Annotations(offset int64) Annotations { return l.annotated.byOffset[offset] }

// annotated holds the annotations of all records.
type annotated struct {
	byOffset map[int64]Annotations
	size     int
}

// add merges annotations into those of a record, and reports whether the result was within the limits.
func (x *annotated) add(offset int64, a Annotations) bool {
	if len(a) == 0 {
		return false
	}
	old := x.byOffset[offset]
	if old != nil {
		merged := maps.Clone(old)
		maps.Copy(merged, a)
		a = merged
	}
	size := a.Size()
	total := x.size + size - old.Size()
	if size > MaxRecordAnnotations || total > MaxAnnotations {
		return false
	}
	if x.byOffset == nil {
		x.byOffset = map[int64]Annotations{}
	}
	x.byOffset[offset], x.size = a, total
	return true
}

// remove removes and returns the annotations of a record.
func (x *annotated) remove(offset int64) Annotations {
	if x.size == 0 {
		return nil
	}
	a := x.byOffset[offset]
	delete(x.byOffset, offset)
	x.size -= a.Size()
	if x.size == 0 {
		x.byOffset = nil
	}
	return a
}

// appendAnnotations appends their count, and then in the order of the names each name and value after its length.
func appendAnnotations(b []byte, a Annotations) []byte {
	b = binary.AppendUvarint(b, uint64(len(a)))
	for _, name := range slices.Sorted(maps.Keys(a)) {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
		b = append(binary.AppendUvarint(b, uint64(len(a[name]))), a[name]...)
	}
	return b
}

func readAnnotations(r *binfields.Reader) Annotations {
	a := Annotations{}
	text := func() string { return string(r.Bytes(r.Count(r.Uvarint(), 1))) }
	for range r.Count(r.Uvarint(), 2) {
		name := text()
		a[name] = text()
	}
	if len(a) == 0 {
		r.Fail()
	}
	return a
}

func (w *writer) annotations(x *annotated) {
	w.numbers(uint64(len(x.byOffset)))
	for _, offset := range slices.Sorted(maps.Keys(x.byOffset)) {
		w.numbers(uint64(offset))
		w.b = appendAnnotations(w.b, x.byOffset[offset])
	}
}

func (r *reader) annotations() {
	for range r.Count(r.Uvarint(), 4) {
		offset := int64(r.number(maxNumber))
		r.must(r.l.unsettled.has(offset) && r.l.annotated.add(offset, readAnnotations(&r.Reader)))
	}
}
