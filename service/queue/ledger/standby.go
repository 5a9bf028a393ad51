package ledger

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/bits"
	"slices"
)

// A standby is the ledger of a queue that a mirror copies. It assigns, releases and removes nothing by itself (rule
// M22). Its records change only with a frame that turns one image of the source's ledger into the next:
//
//	frame: 2, the digest before (8 bytes), the digest after (8 bytes), header, entries to remove, entries to add;
//	       if the remembered IDs change: the number of the oldest to forget, and those to append
//
// The frame is as large as the difference, so a million delayed records are logged only once.
const changeVersion = 2

// Standby reports whether the ledger follows another cluster.
func (l *Ledger) Standby() bool { return l.standby }

// Copied returns the digest of the image that a standby has. It is EmptyDigest for any other ledger.
func (l *Ledger) Copied() Digest { return l.copied }

// setStandby implements the setting Standby.
func (l *Ledger) setStandby(value int64) {
	switch {
	case value == StandbyOn && !l.standby:
		l.beginStandby()
	case value != StandbyOn && l.standby:
		l.endStandby(value == StandbyFailedOver)
	}
}

func (l *Ledger) beginStandby() {
	// Gateways drop the messages of an ended session, and attach their consumers again.
	for _, s := range l.sessions {
		l.endSession(s, Released)
	}

	// The source's due times may be earlier than this cluster's last frame.
	l.time = 0
	l.standby = true
	l.independent = false // the queue may be rewound in the other cluster
	if l.end > 0 {
		l.copied = ownDigest
	}
}

func (l *Ledger) endStandby(failedOver bool) {
	l.standby, l.copied = false, EmptyDigest
	l.hadConsumer = l.consumers > 0 // an auto-delete queue waits for its consumers to move

	// The leader may have republished dead records whose settlement was ignored. New numbers make it start again.
	dead := l.republisher.unacked
	l.republisher.unacked = deliveries{}
	dead.each(0, func(d *delivery) bool {
		l.republisher.give(d.record)
		return true
	})
	if !failedOver {
		return
	}

	// Since its last image, the source may have delivered any record, and may have begun to need admission (rule M25).
	l.redeliveredBelow, l.admitBelow = l.end, l.end
	delivered := func(r *pendingRecord) bool {
		r.count = max(r.count, 1)
		return true
	}
	l.ready.each(delivered)
	l.delayed.each(delivered)
	for _, list := range l.keys.blocked {
		for i := range list {
			list[i].count = max(list[i].count, 1)
		}
	}
}

// ignoredByStandby reports whether a command would change the records. Its leader may not have noticed the standby yet.
func (c *Command) ignoredByStandby() bool {
	switch c.Kind {
	case Open, Attach, Detach:
		return false
	case Settle:
		return c.Consumer == 0
	case Set:
		return slices.Contains([]Setting{Start, Purged, TTL, BacklogTTL, Independent, Replay}, c.Setting)
	}
	return true
}

// Gap tells the ledger that the log lacks the offsets up to the given one. Only a standby acts on that.
func (l *Ledger) Gap(end int64) {
	if l.standby {
		l.Skip(end)
	}
}

// ChangeTo returns the frame that replaces the records of a standby with those of another cluster's image. The receiver
// is the standby's own image, from is the result of Copied, and end is that of End, all from one moment. The frame has
// no effect if the standby has received another image since then.
func (m *Image) ChangeTo(encoded []byte, from Digest, end int64) (frame []byte, err error) {
	next, err := decodeImage(encoded, end)
	if err != nil {
		return nil, err
	}

	// Keep only the entries that differ. Both lists are sorted by offset.
	m.sort()
	old, wanted := m.entries, next.entries
	removed, added := old[:0], wanted[:0]
	for len(old) > 0 || len(wanted) > 0 {
		switch {
		case len(wanted) == 0 || (len(old) > 0 && old[0].offset < wanted[0].offset):
			removed, old = append(removed, old[0]), old[1:]
		case len(old) == 0 || wanted[0].offset < old[0].offset:
			added, wanted = append(added, wanted[0]), wanted[1:]
		default:
			offset := old[0].offset
			if old[0] != wanted[0] || !maps.Equal(m.annotations[offset], next.annotations[offset]) {
				removed = append(removed, old[0])
				added = append(added, wanted[0])
			}
			old, wanted = old[1:], wanted[1:]
		}
	}

	w := writer{b: []byte{changeVersion}, extended: true}
	w.b = binary.BigEndian.AppendUint64(w.b, uint64(from))
	w.b = binary.BigEndian.AppendUint64(w.b, uint64(DigestOf(encoded)))
	w.header(&next.header)
	w.entries(removed, nil)
	w.entries(added, next.annotations)
	if forgotten, ids := changeOfIDs(m.ids, next.ids); forgotten > 0 || len(ids) > 0 {
		w.numbers(uint64(forgotten))
		w.ids(ids)
	}
	return w.b, nil
}

// applyChange applies a frame of ChangeTo, without its first byte.
func (l *Ledger) applyChange(frame []byte) error {
	r := imageReader(frame, l.end)
	from, to := Digest(r.Uint64()), Digest(r.Uint64())
	if !r.Bad && (!l.standby || from != l.copied) {
		return nil
	}

	annotations := map[int64]Annotations{}
	h := r.header()
	removed := r.entries(annotations)
	added := r.entries(annotations)
	forgotten, ids := uint64(0), []seenID(nil)
	if len(r.Rest) > 0 {
		forgotten, ids = r.number(uint64(l.IDs())), r.ids()
	}
	if r.Bad || len(r.Rest) > 0 {
		return fmt.Errorf("%w: a change of a standby", ErrCorrupt)
	}

	l.removeEntries(removed)
	for i := range added {
		l.addEntry(&added[i], annotations[added[i].offset])
	}
	for range forgotten {
		l.seen.shift()
	}
	for _, e := range ids {
		l.seen.push(e)
	}
	l.copied, l.next, l.ttls = to, h.next, h.ttls
	l.redeliveredBelow, l.purged, l.seen.keepsBelow = h.redeliveredBelow, h.purged, h.keepsBelow
	if h.needsAdmission { // as in any ledger, it is never turned off, and the leader enforces the length
		l.needsAdmission, l.maxLength = true, -1
	}
	return nil
}

func (l *Ledger) removeEntries(list []imageEntry) {
	dead := map[int64]bool{}
	for _, e := range list {
		if !l.unsettled.has(e.offset) {
			continue
		}
		l.unsettled.remove(e.offset)
		l.annotated.remove(e.offset)
		switch {
		case e.blocked:
			l.keys.unblock(e.key, e.offset)
		case e.mark != 0:
			dead[e.offset] = true
		case e.due != 0:
			l.delayed.remove(e.due, e.offset)
		default:
			l.ready.remove(-int64(e.priority), e.offset)
		}
	}

	// A key ends with its head, unless records wait behind it. One of those then becomes the head in this frame.
	for _, e := range list {
		if e.key != 0 && !e.blocked {
			l.keys.behead(e.key, e.offset)
		}
	}

	if len(dead) > 0 {
		held := &l.republisher.unacked
		for i := held.head; i < len(held.list); i++ {
			if dead[held.list[i].offset] {
				held.end(i)
			}
		}
		held.compact()
	}
}

func (l *Ledger) addEntry(e *imageEntry, a Annotations) {
	l.unsettled.insert(e.offset)
	l.annotated.add(e.offset, a)
	if e.key != 0 {
		l.keys.place(e)
	}
	switch {
	case e.blocked:
	case e.mark != 0:
		l.republisher.give(e.record)
	case e.due != 0:
		l.delayed.insert(pendingRecord{e.due, e.record})
	default:
		l.ready.insert(pendingRecord{-int64(e.priority), e.record})
	}
}

// UnsettledFrom counts the unsettled records at or above an offset, and returns the first of them, up to a limit.
func (l *Ledger) UnsettledFrom(from int64, limit int) (count int64, offsets []int64) {
	for _, b := range l.unsettled.from(from) {
		first, rest := int64(b.number)*64, b.bits
		if first < from {
			rest &^= 1<<(from-first) - 1
		}
		count += int64(bits.OnesCount64(rest))
		for ; rest != 0 && len(offsets) < limit; rest &= rest - 1 {
			offsets = append(offsets, first+int64(bits.TrailingZeros64(rest)))
		}
	}

	from = max(from, l.next)
	for offset := from; offset < l.end && len(offsets) < limit; offset++ {
		offsets = append(offsets, offset)
	}
	return count + max(l.end-from, 0), offsets
}
