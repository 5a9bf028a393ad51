package ledger

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// An image is the part of a ledger that another cluster needs: the state of the records, without sessions and without
// the settings that follow from a queue's options. Unacknowledged records are ready in it. An image does not change
// with the time or with new records, so that an idle queue keeps its digest.
//
//	image:   version (1 byte), header, entries; if there are remembered IDs, those as in writer.ids
//	header:  next, redelivered below, purged, needs admission (1 byte), the periods of TTL as in a snapshot
//	entries: count; for each, by offset: offset - the previous offset, the record as in a snapshot, flags (1 byte:
//	         1 due, 2 key, 4 annotations, 8 blocked), then the flagged fields: due ±, key, annotations
const (
	imageVersion = 1

	entryDue         = 1
	entryKey         = 2
	entryAnnotations = 4
	entryBlocked     = 8
)

// A Digest identifies an image.
type Digest uint64

const (
	// EmptyDigest is the digest of a ledger that has never had a record. Its image has no bytes.
	EmptyDigest Digest = 0
	// ownDigest stands for the records that a ledger had when it became a standby. No image has it.
	ownDigest Digest = 1
)

// DigestOf returns the digest of an encoded image.
func DigestOf(encoded []byte) Digest {
	if len(encoded) == 0 {
		return EmptyDigest
	}
	sum := sha256.Sum256(encoded)
	return max(Digest(binary.BigEndian.Uint64(sum[:])), ownDigest+1)
}

// Image holds an image before it is encoded. It shares nothing that changes with its ledger, which never overwrites
// an ID.
type Image struct {
	header
	entries     []imageEntry
	annotations map[int64]Annotations
	ids         []seenID
	unwritten   bool
}

// header has the fields of an image that do not belong to one record.
type header struct {
	next, redeliveredBelow, purged int64
	keepsBelow                     int64
	needsAdmission                 bool
	ttls                           *TTLs
}

// imageEntry is an unsettled record. It is dead if its mark has a reason, and otherwise blocked, delayed or ready.
type imageEntry struct {
	record
	due     int64  // 0 for a ready record
	key     uint64 // 0 if it has none; unless the record is blocked, it is the head of this key
	blocked bool
}

// Image copies the state of the records. Sorting and encoding them is left to the result's methods, which need no
// lock on the ledger.
func (l *Ledger) Image() *Image {
	m := &Image{
		header:  header{l.next, l.redeliveredBelow, l.purged, l.KeepsBelow(), l.needsAdmission, l.ttls},
		entries: make([]imageEntry, 0, l.unacked+l.pending()), annotations: map[int64]Annotations{},
		ids: l.seen.list, unwritten: l.end == 0,
	}
	add := func(r record, due int64) bool {
		r.mark &^= immediate
		m.entries = append(m.entries, imageEntry{record: r, due: due, key: l.keys.heads[r.offset]})
		return true
	}

	l.eachHolder(func(_ Consumer, c *consumer) {
		c.unacked.each(0, func(d *delivery) bool { return add(d.record, 0) })
	})
	l.ready.each(func(r *pendingRecord) bool { return add(r.record, 0) })
	l.delayed.each(func(r *pendingRecord) bool { return add(r.record, r.due) })
	for key, list := range l.keys.blocked {
		for _, r := range list {
			m.entries = append(m.entries, imageEntry{record: r.record, due: r.due, key: key, blocked: true})
		}
	}
	maps.Copy(m.annotations, l.annotated.byOffset)
	return m
}

func (m *Image) sort() { slices.SortFunc(m.entries, byOffset) }

func byOffset(a, b imageEntry) int { return cmp.Compare(a.offset, b.offset) }

// Encode returns the bytes of the image. Equal states give equal bytes.
func (m *Image) Encode() []byte {
	if m.unwritten {
		return nil
	}
	m.sort()
	w := writer{b: append(make([]byte, 0, 64+5*len(m.entries)), imageVersion), extended: true}
	w.header(&m.header)
	w.entries(m.entries, m.annotations)
	if len(m.ids) > 0 {
		w.ids(m.ids)
	}
	return w.b
}

func (w *writer) header(h *header) {
	w.numbers(uint64(h.next), uint64(h.redeliveredBelow), uint64(h.purged))
	w.flagAndOffset(h.needsAdmission, h.keepsBelow)
	w.ttls(h.ttls)
}

// flagAndOffset encodes a byte with the flag in bit 0. Bit 1 says that the offset follows, because it is not 0.
func (w *writer) flagAndOffset(set bool, offset int64) {
	w.b = append(w.b, flag(set, 1)|flag(offset != 0, 2))
	if offset != 0 {
		w.numbers(uint64(offset))
	}
}

// flagAndOffset accepts only an offset above the given one.
func (r *reader) flagAndOffset(above int64) (set bool, offset int64) {
	flags := r.flags(1 | 2)
	if flags&2 != 0 {
		offset = int64(r.number(uint64(r.l.end)))
		r.must(offset > above)
	}
	return flags&1 != 0, offset
}

func (w *writer) entries(list []imageEntry, annotations map[int64]Annotations) {
	w.numbers(uint64(len(list)))
	before := int64(0)
	for i := range list {
		e := &list[i]
		w.numbers(uint64(e.offset - before))
		w.record(&e.record)
		before = e.offset

		a := annotations[e.offset]
		w.b = append(w.b,
			flag(e.due != 0, entryDue)|flag(e.key != 0, entryKey)|flag(a != nil, entryAnnotations)|
				flag(e.blocked, entryBlocked))
		if e.due != 0 {
			w.signed(e.due)
		}
		if e.key != 0 {
			w.numbers(e.key)
		}
		if a != nil {
			w.b = appendAnnotations(w.b, a)
		}
	}
}

// imageReader returns a reader for an image, or for a change of one. It accepts only offsets below end.
func imageReader(b []byte, end int64) *reader {
	return &reader{Rest: b, l: &Ledger{next: end, end: end}, extended: true}
}

// decodeImage decodes an image of another cluster for a log that ends at the given offset.
func decodeImage(encoded []byte, end int64) (*Image, error) {
	m := &Image{annotations: map[int64]Annotations{}}
	if len(encoded) == 0 {
		return m, nil
	}

	r := imageReader(encoded, end)
	r.must(r.Byte() == imageVersion)
	m.header = r.header()
	m.entries = r.entries(m.annotations)
	if len(r.Rest) > 0 {
		r.l.next = m.next
		m.ids = r.ids()
	}
	if r.Bad || len(r.Rest) > 0 || !m.consistent() {
		return nil, fmt.Errorf("%w: an image that does not fit a log of %d records", ErrCorrupt, end)
	}
	return m, nil
}

// consistent reports whether all entries are below next, and each key has exactly one head.
func (m *Image) consistent() bool {
	heads := map[uint64]bool{}
	for _, e := range m.entries {
		if e.offset >= m.next || (e.key != 0 && !e.blocked && heads[e.key]) {
			return false
		}
		if e.key != 0 && !e.blocked {
			heads[e.key] = true
		}
	}
	return !slices.ContainsFunc(m.entries, func(e imageEntry) bool { return e.blocked && !heads[e.key] })
}

func (r *reader) header() (h header) {
	end := uint64(r.l.end)
	h.next = int64(r.number(end))
	h.redeliveredBelow = int64(r.number(end))
	h.purged = int64(r.number(end))
	h.needsAdmission, h.keepsBelow = r.flagAndOffset(h.next)
	r.ttls()
	h.ttls = r.l.ttls
	return h
}

// entries reads a list of entries, and adds their annotations to the map.
func (r *reader) entries(annotations map[int64]Annotations) []imageEntry {
	list := make([]imageEntry, r.Count(r.Uvarint(), 4))
	offset := int64(0)
	for i := 0; i < len(list) && !r.Bad; i++ {
		gap := int64(r.number(maxNumber))
		offset += gap
		e := imageEntry{record: r.record(offset)}
		r.offsets = r.offsets[:0] // only a snapshot needs them

		flags := r.flags(entryDue | entryKey | entryAnnotations | entryBlocked)
		e.blocked = flags&entryBlocked != 0
		if flags&entryDue != 0 {
			e.due = r.Varint()
		}
		if flags&entryKey != 0 {
			e.key = r.Uvarint()
		}
		if flags&entryAnnotations != 0 {
			annotations[offset] = readAnnotations(&r.Reader)
		}

		// A record has one state.
		r.must((i == 0 || gap > 0) && !e.mark.isImmediate() && e.due <= maxNumber && (e.due >= 0 || e.blocked))
		r.must(e.mark == 0 || (e.due == 0 && !e.blocked))
		list[i] = e
	}
	return list
}
