package record

import "slices"

// Part holds consecutive records of a batch.
type Part struct {
	// Data has the records without compression. Its header keeps the offsets of the whole batch, as after compaction.
	Data Batch
	// First and Next are the half-open range of offsets that the part covers.
	First, Next int64
}

// Whole returns an uncompressed batch as a single part.
func Whole(b Batch) Part { return Part{Data: b, First: b.BaseOffset(), Next: b.NextOffset()} }

// PartAt divides b into parts of at most maxBytes and maxRecords, and returns a copy of the part that covers an offset.
// A larger record is a part by itself. The boundaries do not depend on the offset. b must have passed Check.
func PartAt(b Batch, offset int64, maxBytes, maxRecords int) (Part, error) {
	p, count := Whole(slices.Clone(b[:HeaderSize])), 0
	w := walker{batch: b, limits: Limits{}.orDefault(), whole: true, varint: anyVarint}
	err := w.run(func(r *Record) bool {
		if count > 0 && (count >= maxRecords || len(p.Data)+len(w.raw) > maxBytes) {
			boundary := b.BaseOffset() + int64(r.OffsetDelta)
			if boundary > offset {
				p.Next = boundary
				return false
			}
			p.Data, p.First, count = p.Data[:HeaderSize], boundary, 0
		}
		p.Data = append(p.Data, w.raw...)
		count++
		return true
	})
	if err != nil {
		return Part{}, err
	}
	p.Data.reseal(CodecNone, int32(count))
	return p, nil
}
