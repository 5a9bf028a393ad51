package ledger

import "slices"

// An ID identifies a message for deduplication. It is a hash, and the zero value means that there is none.
type ID [16]byte

// seenBytes is the memory of one remembered ID, including the spare capacity of the list and the map.
const seenBytes = 96

// seenID is a record that was admitted with an ID.
type seenID struct {
	id         ID
	offset, at int64 // at is the time of its arrival in Unix ms
}

// seen remembers the IDs of the last records, so that their duplicates can be dropped. See the setting DedupSize.
type seen struct {
	size   int
	window int64
	// The records below keepsBelow were stored before a rewind, so the entries cannot tell which were duplicates.
	keepsBelow int64

	list   []seenID      // by offset; an ID can recur after it has stopped counting
	first  uint32        // the position of list[0]; positions may wrap around
	latest map[ID]uint32 // the position of each ID's last entry
}

func (s *seen) push(e seenID) {
	if s.latest == nil {
		s.latest = map[ID]uint32{}
	}
	s.latest[e.id] = s.first + uint32(len(s.list))
	s.list = append(s.list, e)
}

// shift forgets the oldest entry.
func (s *seen) shift() {
	if id := s.list[0].id; s.latest[id] == s.first {
		delete(s.latest, id)
	}
	s.list = s.list[1:]
	s.first++
	if len(s.list) == 0 {
		s.list, s.latest = nil, nil
	}
}

// replace forgets all entries, and remembers the given ones, which may be a part of s.list.
func (s *seen) replace(list []seenID) {
	s.list, s.latest = nil, nil
	for _, e := range list {
		s.push(e)
	}
}

// forgetIDsFrom forgets the records that are about to be admitted again, and keeps all stored ones from being dropped.
// A message that waits could otherwise become the duplicate of one that was acknowledged before it arrived.
func (l *Ledger) forgetIDsFrom(offset int64) {
	s := &l.seen
	s.keepsBelow = l.KeepsBelow()
	if s.size > 0 && offset < l.next {
		s.keepsBelow = l.end
	}
	if i := slices.IndexFunc(s.list, func(e seenID) bool { return e.offset >= offset }); i >= 0 {
		s.replace(s.list[:i])
	}
}

// KeepsBelow returns the offset below which no record is dropped as a duplicate, or 0 if all of them are admitted.
func (l *Ledger) KeepsBelow() int64 {
	if l.seen.keepsBelow <= l.next {
		return 0
	}
	return l.seen.keepsBelow
}

// counts reports whether an entry makes a duplicate of a message that arrives at the given time.
func (l *Ledger) counts(e *seenID, at int64) bool {
	if l.seen.window > 0 {
		return at-e.at < l.seen.window
	}
	return l.unsettled.has(e.offset)
}

// IsDuplicate reports whether a message that has arrived at the given time repeats an earlier one.
func (l *Ledger) IsDuplicate(id ID, at int64) bool {
	position, known := l.seen.latest[id]
	return known && l.counts(&l.seen.list[position-l.seen.first], at)
}

// remember records the ID of a record that was just admitted.
func (l *Ledger) remember(a *Admission, offset int64) {
	if l.seen.size > 0 && a.ID != (ID{}) {
		l.seen.push(seenID{a.ID, offset, a.At})
		l.forgetIDs(a.At)
	}
}

// forgetIDs forgets the oldest IDs while there are too many, or they no longer count at the given time.
func (l *Ledger) forgetIDs(at int64) {
	s := &l.seen
	for len(s.list) > 0 && (len(s.list) > s.size || !l.counts(&s.list[0], at)) {
		s.shift()
	}
}

// expireIDs ends a frame. Records that await admission may have arrived long ago, so the clock does not apply to them.
// A former standby can have IDs before its leader has logged the settings.
func (l *Ledger) expireIDs() {
	if len(l.seen.list) == 0 || l.standby || l.seen.size == 0 {
		return
	}
	if l.next == l.end {
		l.forgetIDs(l.time)
	} else {
		l.forgetIDs(0)
	}
}

// IDs counts the remembered IDs.
func (l *Ledger) IDs() int { return len(l.seen.list) }

// IDsDue returns the time from which a frame would forget the oldest ID, or 0 if no time does that.
func (l *Ledger) IDsDue() int64 {
	if len(l.seen.list) == 0 || l.seen.window == 0 || l.next < l.end {
		return 0
	}
	return l.seen.list[0].at + l.seen.window
}

// ids encodes a list of entries: count; for each: the ID, offset - the previous offset, time - the previous time ±.
func (w *writer) ids(list []seenID) {
	w.numbers(uint64(len(list)))
	var before seenID
	for _, e := range list {
		w.b = append(w.b, e.id[:]...)
		w.numbers(uint64(e.offset - before.offset))
		w.signed(e.at - before.at)
		before = e
	}
}

func (r *reader) ids() []seenID {
	list := make([]seenID, r.Count(r.Uvarint(), len(ID{})+2))
	var e seenID
	for i := 0; i < len(list) && !r.Bad; i++ {
		copy(e.id[:], r.Bytes(len(e.id)))
		gap := int64(r.number(maxNumber))
		e.offset += gap
		e.at += r.Varint()
		r.must((i == 0 || gap > 0) && e.offset < r.l.next && e.at >= 0 && e.at <= maxNumber)
		list[i] = e
	}
	return list
}

// changeOfIDs returns how many entries to remove from the front of old, and which to append, to get wanted.
func changeOfIDs(old, wanted []seenID) (removed int, added []seenID) {
	if len(wanted) > 0 {
		i := slices.Index(old, wanted[0])
		if kept := len(old) - i; i >= 0 && kept <= len(wanted) && slices.Equal(old[i:], wanted[:kept]) {
			return i, wanted[kept:]
		}
	}
	return len(old), wanted
}
