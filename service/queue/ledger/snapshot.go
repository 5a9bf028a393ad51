package ledger

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// A snapshot encodes a ledger's whole state, and equal states give equal bytes. Numbers are varints; those marked with
// ± are signed.
//
//	version (1 byte), time, end, next, redelivered below
//	delivery limit, unacked limit, pending limit, max length ±, retry: on, delay, delay limit
//	flags (1 byte: 1 dead letters, 2 single active, 4 closed, 8 had a consumer)
//	the Republisher: last number, deliveries
//	number of sessions; for each: broker ±, number, last command, open (1 byte), number of consumers; for each:
//	  id - the previous id, prefetch, exclusive (1 byte), last number, last settled, deliveries
//	number of attached consumers, and their positions in the list above, in order; the same for the waiting ones
//	number of ready records; for each: offset - the previous offset, record
//	number of delayed records; for each: due - the previous due, offset, record
//	deliveries: count; for each: number - the previous number, offset - the previous offset ±, record
//	record: 8 * deliveries + (1 if failures follow) + (2 if a reason follows) + (4 if immediate), failures, reason
//
// A ledger that has never used a feature of balsa.version 7 is encoded as version 1. Version 2 adds:
//
//	after the flags: more flags (1 byte: 1 needs admission, 2 order by key, 4 forward; from balsa.version 8 on,
//	  also 8 * the retry backoff)
//	after each consumer's exclusive: its priority ±
//	after each record's first number: its priority (1 byte)
//	for ready records: the offset itself instead of the difference
//	after the attached consumers: 1 + the position of the active one, or 0
//	at the end: number of keys; for each, in order: the key, its head's offset, number of blocked records; for each:
//	  offset - the previous offset, due ±, record
//
// Version 3 is for a ledger that has used credit or annotations. It adds:
//
//	after each consumer's priority: 1 + its limit, or 0 if it uses no credit
//	at the end: number of annotated records; for each, in order: offset, annotations
//
// Version 4 is for a ledger with the setting Purged, which it adds at the end.
//
// Version 5 is for a ledger with the setting KeepFailed or TTL. Purged may be 0, and is followed by:
//
//	keep failed (1 byte), number of periods of TTL; for each: the first offset, the TTL ±
//
// Version 6 is for a ledger that is paused, is a standby or has failed over. It adds:
//
//	flags (1 byte: 1 paused, 2 standby), the digest of the copied image, the offset below which records need admission
//
// Version 7 is for a ledger that drops duplicates or is independent. It adds:
//
//	independent (1 byte), the size and the window of deduplication, the remembered IDs as in writer.ids
const (
	snapshotVersion = 7

	stateDeadLetters = 1
	stateSingle      = 2
	stateClosed      = 4
	stateUsed        = 8

	stateNeedsAdmission = 1
	stateByKey          = 2
	stateForward        = 4
	stateBackoff        = 8

	statePaused  = 1
	stateStandby = 2
)

// Snapshot encodes the state.
func (l *Ledger) Snapshot() []byte {
	w := writer{b: make([]byte, 0, 128+6*(l.unacked+l.pending())), extended: l.extended}
	version := 1 + flag(w.extended, 1) + flag(l.linked, 1) + flag(l.purged > 0, 1)
	if l.keepFailed || l.ttls != nil {
		version = 5
	}
	if l.needsVersion6() {
		version = 6
	}
	if l.needsVersion7() {
		version = 7
	}
	w.b = append(w.b, version)
	w.numbers(uint64(l.time), uint64(l.end), uint64(l.next), uint64(l.redeliveredBelow))
	w.numbers(uint64(l.deliveryLimit), uint64(l.unackedLimit), uint64(l.pendingLimit))
	w.signed(l.maxLength)
	w.numbers(uint64(l.retry.on), uint64(l.retry.delay), uint64(l.retry.limit))
	w.b = append(w.b, flag(l.deadLetters, stateDeadLetters)|flag(l.single, stateSingle)|
		flag(l.closed, stateClosed)|flag(l.hadConsumer, stateUsed))
	if w.extended {
		w.b = append(w.b, flag(l.needsAdmission, stateNeedsAdmission)|flag(l.byKey, stateByKey)|
			flag(l.forward, stateForward)|byte(l.retry.backoff)*stateBackoff)
	}
	w.numbers(l.republisher.last)
	w.deliveries(&l.republisher.unacked)

	places := make(map[*consumer]uint64, l.known)
	w.numbers(uint64(len(l.sessions)))
	for _, s := range l.sessions {
		w.signed(int64(s.broker))
		w.numbers(s.number, s.last)
		w.b = append(w.b, flag(s.open, 1))
		w.numbers(uint64(len(s.consumers)))
		before := uint64(0)
		for _, c := range s.sorted() {
			places[c] = uint64(len(places))
			w.numbers(c.id-before, uint64(c.prefetch))
			w.b = append(w.b, flag(c.exclusive, 1))
			if w.extended {
				w.signed(int64(c.priority))
			}
			if l.linked {
				w.numbers(uint64(flag(c.credited, 1)) + c.limit)
			}
			w.numbers(c.last, c.lastSettled)
			w.deliveries(&c.unacked)
			before = c.id
		}
	}
	w.list(&l.attached, places)
	if w.extended {
		active := uint64(0)
		if l.active != nil {
			active = places[l.active] + 1
		}
		w.numbers(active)
	}
	w.list(&l.waiting, places)

	w.numbers(uint64(l.ready.n))
	before := int64(0)
	l.ready.each(func(r *pendingRecord) bool {
		w.numbers(uint64(r.offset - before))
		w.record(&r.record)
		if !w.extended { // with priorities, ready records are not in offset order
			before = r.offset
		}
		return true
	})
	w.numbers(uint64(l.delayed.n))
	before = 0
	l.delayed.each(func(r *pendingRecord) bool {
		w.numbers(uint64(r.due-before), uint64(r.offset))
		w.record(&r.record)
		before = r.due
		return true
	})
	if w.extended {
		w.keys(&l.keys)
	}
	if l.linked {
		w.annotations(&l.annotated)
	}
	if version >= 4 {
		w.numbers(uint64(l.purged))
	}
	if version >= 5 {
		w.b = append(w.b, flag(l.keepFailed, 1))
		w.ttls(l.ttls)
	}
	if version >= 6 {
		w.b = append(w.b, flag(l.paused, statePaused)|flag(l.standby, stateStandby))
		w.numbers(uint64(l.copied), uint64(l.admitBelow))
	}
	if version >= 7 {
		w.flagAndOffset(l.independent, l.KeepsBelow())
		w.numbers(uint64(l.seen.size), uint64(l.seen.window))
		w.ids(l.seen.list)
	}
	return w.b
}

func (l *Ledger) needsVersion6() bool { return l.paused || l.standby || l.admitBelow > 0 }

func (l *Ledger) needsVersion7() bool {
	return l.independent || l.seen.size > 0 || l.seen.window > 0 || l.IDs() > 0 || l.KeepsBelow() > 0
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

type writer struct {
	b        []byte
	extended bool // write snapshot version 2 or later
}

func (w *writer) keys(k *keys) {
	w.numbers(uint64(len(k.heads)))
	heads := make(map[uint64]int64, len(k.heads))
	for offset, key := range k.heads {
		heads[key] = offset
	}
	for _, key := range slices.Sorted(maps.Keys(heads)) {
		w.numbers(key, uint64(heads[key]), uint64(len(k.blocked[key])))
		before := int64(0)
		for _, p := range k.blocked[key] {
			w.numbers(uint64(p.offset - before))
			w.signed(p.due)
			w.record(&p.record)
			before = p.offset
		}
	}
}

func (w *writer) numbers(numbers ...uint64) {
	for _, n := range numbers {
		w.b = binary.AppendUvarint(w.b, n)
	}
}

func (w *writer) signed(n int64) { w.b = binary.AppendVarint(w.b, n) }

func (w *writer) record(r *record) {
	reason := r.mark.reason()
	w.numbers(uint64(r.count)<<3 | uint64(flag(r.failures > 0, 1)|flag(reason > 0, 2)|flag(r.mark.isImmediate(), 4)))
	if w.extended {
		w.b = append(w.b, r.priority)
	}
	if r.failures > 0 {
		w.numbers(uint64(r.failures))
	}
	if reason > 0 {
		w.numbers(uint64(reason))
	}
}

func (w *writer) deliveries(d *deliveries) {
	w.numbers(uint64(d.n))
	number, offset := uint64(0), int64(0)
	d.each(0, func(x *delivery) bool {
		w.numbers(x.number - number)
		w.signed(x.offset - offset)
		w.record(&x.record)
		number, offset = x.number, x.offset
		return true
	})
}

func (w *writer) list(l *ranked, places map[*consumer]uint64) {
	n := uint64(0)
	l.each(func(*consumer) { n++ })
	w.numbers(n)
	l.each(func(c *consumer) { w.numbers(places[c]) })
}

// Restore replaces the state with a snapshot, or with the initial state if b is empty. After an error the ledger is
// unchanged.
func (l *Ledger) Restore(b []byte) error {
	if len(b) == 0 {
		*l = *New()
		return nil
	}
	if b[0] == 0 || b[0] > snapshotVersion {
		return fmt.Errorf("%w: a snapshot of version %d", ErrCorrupt, b[0])
	}
	r := reader{Rest: b[1:], l: New(), extended: b[0] >= 2}
	r.l.linked = b[0] >= 3
	r.all()
	if b[0] >= 4 {
		r.l.purged = int64(r.number(uint64(r.l.end)))
		r.must(r.l.purged > 0 || b[0] >= 5)
	}
	if b[0] >= 5 {
		r.l.keepFailed = r.flags(1) == 1
		r.ttls()
		r.must(r.l.keepFailed || r.l.ttls != nil || b[0] >= 6)
	}
	if b[0] >= 6 {
		r.standby()
		r.must(r.l.needsVersion6() || b[0] >= 7)
	}
	if b[0] >= 7 {
		r.l.independent, r.l.seen.keepsBelow = r.flagAndOffset(r.l.next)
		r.l.seen.size, r.l.seen.window = int(r.number(MaxLimit)), int64(r.number(maxDelay))
		r.l.seen.replace(r.ids())
		r.must(r.l.needsVersion7())
	}
	if r.Bad || len(r.Rest) > 0 {
		return fmt.Errorf("%w: an inconsistent snapshot", ErrCorrupt)
	}
	*l = *r.l
	return nil
}

// reader decodes and validates a snapshot. It accepts only states that applying a log could produce, and states that
// are equivalent to them.
type reader struct {
	binfields.Reader
	l        *Ledger
	extended bool    // the snapshot has version 2 or later
	offsets  []int64 // the offsets of all unsettled records
	places   []*consumer
}

func (r *reader) must(ok bool) {
	if !ok {
		r.Fail()
	}
}

// number reads a number, and fails if it exceeds the given maximum.
func (r *reader) number(most uint64) uint64 {
	n := r.Uvarint()
	r.must(n <= most)
	if r.Bad {
		return 0
	}
	return n
}

func (r *reader) flags(all byte) byte {
	b := r.Byte()
	r.must(b <= all)
	return b
}

// maxNumber limits all counts, offsets and times, so that the sum of two fits into 64 bits.
const maxNumber = 1 << 62

func (r *reader) all() {
	l := r.l
	l.time, l.end = int64(r.number(maxNumber)), int64(r.number(maxNumber))
	l.next, l.redeliveredBelow = int64(r.number(uint64(l.end))), int64(r.number(uint64(l.end)))
	l.deliveryLimit = int(r.number(noDeliveryLimit))
	l.unackedLimit, l.pendingLimit = int(r.number(MaxLimit)), int(r.number(MaxLimit))
	r.must(l.unackedLimit > 0 && l.pendingLimit > 0)
	l.maxLength = r.Varint()
	r.must(l.maxLength >= -1)
	l.retry.on = int64(r.number(RetryReleased | RetryModified))
	l.retry.delay, l.retry.limit = int64(r.number(maxDelay)), int64(r.number(maxDelay))
	flags := r.flags(15)
	l.deadLetters, l.single = flags&stateDeadLetters != 0, flags&stateSingle != 0
	l.closed, l.hadConsumer = flags&stateClosed != 0, flags&stateUsed != 0
	if r.extended {
		more := r.flags(BackoffRocketMQ*stateBackoff + 7)
		l.retry.backoff = int64(more / stateBackoff)
		l.extended, l.needsAdmission = true, more&stateNeedsAdmission != 0
		l.byKey, l.forward = more&stateByKey != 0, more&stateForward != 0
	}
	l.republisher.last = r.number(maxNumber)
	r.deliveries(&l.republisher)
	for range r.Count(r.Uvarint(), 5) {
		r.session()
	}
	r.lists()

	before := pendingRecord{due: -1 << 10}
	for left := r.expect(2); left > 0; left-- {
		offset := int64(r.number(maxNumber))
		if !r.extended {
			offset += before.offset
		}
		x := r.record(offset)
		next := pendingRecord{-int64(x.priority), x}
		r.must(before.before(next.due, offset))
		before = next
		l.ready.restore(next, left)
	}
	due := int64(0)
	for left := r.expect(3); left > 0; left-- {
		due += int64(r.number(maxNumber))
		r.must(due > l.time && due <= maxNumber)
		l.delayed.restore(pendingRecord{due, r.record(int64(r.number(maxNumber)))}, left)
	}
	if r.extended {
		r.keys()
	}
	if r.Bad {
		return
	}
	r.must(l.unsettled.fill(r.offsets)) // this also sorts the offsets
	for head := range l.keys.heads {
		_, found := slices.BinarySearch(r.offsets, head)
		r.must(found)
	}
	if l.linked {
		r.annotations()
	}
}

// standby reads the fields of version 6.
func (r *reader) standby() {
	l, flags := r.l, r.flags(statePaused|stateStandby)
	l.paused, l.standby = flags&statePaused != 0, flags&stateStandby != 0
	l.copied, l.admitBelow = Digest(r.Uvarint()), int64(r.number(uint64(l.end)))
	r.must((l.standby && l.unacked == 0 && l.time == 0) || (!l.standby && l.copied == EmptyDigest))
}

// expect reads the number of the records that follow, each of which has at least the given size.
func (r *reader) expect(leastBytes int) int {
	n := r.Count(r.Uvarint(), leastBytes)
	r.offsets = slices.Grow(r.offsets, n)
	return n
}

func (r *reader) keys() {
	k, last := &r.l.keys, uint64(0)
	for range r.Count(r.Uvarint(), 3) {
		key, head := r.Uvarint(), int64(r.number(maxNumber))
		r.must(key > last && head < r.l.next)
		last = key
		if r.Bad {
			return
		}
		_, twice := k.heads[head]
		r.must(!twice && !k.block(key, record{offset: head}, 0))
		offset := int64(0)
		for i := range r.Count(r.Uvarint(), 4) {
			gap := int64(r.number(maxNumber))
			r.must(i == 0 || gap > 0)
			offset += gap
			due := r.Varint()
			k.block(key, r.record(offset), due)
		}
	}
}

func (r *reader) session() {
	broker := r.Varint()
	s := &session{broker: int32(broker), consumers: map[uint64]*consumer{}, fresh: list{kind: fresh}}
	r.must(int64(s.broker) == broker)
	if n := len(r.l.sessions); n > 0 {
		r.must(r.l.sessions[n-1].broker < s.broker)
	}
	s.number, s.last, s.open = r.Uvarint(), r.number(maxNumber), r.flags(1) == 1
	r.must(s.number > 0 && s.last > 0)
	r.l.sessions = append(r.l.sessions, s)
	id := uint64(0)
	for range r.Count(r.Uvarint(), 6) {
		c := &consumer{session: s, id: id + r.Uvarint()}
		r.must(s.open && c.id > id)
		id = c.id
		c.prefetch, c.exclusive = int(r.number(1<<32-1)), r.flags(1) == 1
		if r.extended {
			priority := r.Varint()
			c.priority = int32(priority)
			r.must(int64(c.priority) == priority)
		}
		if r.l.linked {
			limit := r.number(maxNumber + 1)
			c.credited, c.limit = limit > 0, max(limit, 1)-1
			r.must(!c.credited || c.prefetch > 0)
		}
		c.last, c.lastSettled = r.number(maxNumber), r.Uvarint()
		r.deliveries(c)
		r.must(c.prefetch > 0 || c.unacked.n > 0 && !c.exclusive)
		if r.Bad {
			return
		}
		r.l.unacked += c.unacked.n
		r.l.known++
		s.consumers[id] = c
		r.places = append(r.places, c)
		if c.unacked.n > 0 {
			s.fresh.push(c)
		}
	}
}

// lists reads the order of the attached and the waiting consumers. It checks that each consumer is in exactly the lists
// that its state requires.
func (r *reader) lists() {
	l := r.l
	for range r.Count(r.Uvarint(), 1) {
		if c := r.place(); c != nil {
			r.must(!c.links[attached].in && c.prefetch > 0)
			l.attached.push(c)
			l.consumers++
		}
	}
	l.active = l.attached.first()
	if r.extended {
		n := r.number(uint64(len(r.places)))
		r.must((n > 0) == (l.active != nil))
		if n > 0 && r.places[n-1] != l.active {
			l.active = r.places[n-1]
			r.must(l.active.links[attached].in && l.active.unacked.n > 0)
		}
	}
	waiting := r.Count(r.Uvarint(), 1)
	for range waiting {
		if c := r.place(); c != nil {
			r.must(!c.links[l.waiting.kind].in)
			l.refresh(c)
			r.must(c.links[l.waiting.kind].in)
		}
	}
	for _, c := range r.places {
		r.must(c.links[attached].in == (c.prefetch > 0) && (!c.exclusive || l.consumers == 1))
		if !c.links[l.waiting.kind].in {
			l.refresh(c)
			r.must(!c.links[l.waiting.kind].in)
		}
	}
}

func (r *reader) place() *consumer {
	n := r.Uvarint()
	r.must(n < uint64(len(r.places)))
	if r.Bad {
		return nil
	}
	return r.places[n]
}

func (r *reader) record(offset int64) record {
	n := r.Uvarint()
	x := record{offset: offset, count: uint32(n >> 3)}
	if n&4 != 0 {
		x.mark = immediate
	}
	if r.extended {
		x.priority = r.Byte()
	}
	r.must(n>>3 <= 1<<32-1 && offset >= 0 && offset < r.l.next)
	if n&1 != 0 {
		x.failures = uint16(r.number(noDeliveryLimit))
		r.must(x.failures > 0)
	}
	if n&2 != 0 {
		reason := r.number(uint64(ReasonUnanswered))
		r.must(reason > 0)
		x.mark |= mark(reason)
	}
	r.offsets = append(r.offsets, offset)
	return x
}

func (r *reader) deliveries(c *consumer) {
	number, offset := uint64(0), int64(0)
	for range r.Count(r.Uvarint(), 3) {
		before := number
		number += r.Uvarint()
		offset += r.Varint()
		r.must(number > before && number <= c.last)
		c.unacked.push(delivery{number, r.record(offset)})
		if r.Bad {
			return
		}
	}
}
