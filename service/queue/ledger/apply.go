package ledger

import (
	"fmt"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// The code in this file defines the effect of each log entry, so its behavior must never change once released (rule
// Q5). New behavior needs a new command or setting.

// Extend tells the ledger that the log has records up to the given offset, and assigns ready records to consumers.
func (l *Ledger) Extend(end int64) {
	l.stored, l.end = l.end, max(l.end, end)
	l.assign()
	l.stored = math.MaxInt64
	l.trim()
}

// Skip tells the ledger that the log has a batch without messages, which ends at the given offset. The batch is settled
// immediately, unless older records are still waiting. In that case the leader removes the batch when it reaches the
// head of the queue.
func (l *Ledger) Skip(end int64) {
	if l.next == l.end {
		l.next = max(l.next, end)
	}
	l.end = max(l.end, end)
}

// Apply applies one frame of commands, and assigns ready records to consumers. It returns the number of records that
// the commands removed. After an error the ledger must not be used.
func (l *Ledger) Apply(frame []byte) (removed int64, err error) {
	if len(frame) > 0 && frame[0] == changeVersion {
		return 0, l.applyChange(frame[1:])
	}
	if l.decoder == nil {
		l.decoder = new(decoder)
	}
	d := l.decoder
	*d = decoder{r: binfields.Reader{Rest: frame}, ranges: d.ranges}
	if v := d.r.Byte(); v != version {
		return 0, fmt.Errorf("%w: version %d", ErrCorrupt, v)
	}
	time := d.r.Uvarint()
	if d.r.Bad || time > 1<<62 {
		return 0, fmt.Errorf("%w: no time", ErrCorrupt)
	}
	if !l.standby {
		l.time = max(l.time, int64(time))
	}
	l.removed = 0
	for d.next() {
		if l.accept(&d.c) && !(l.standby && d.c.ignoredByStandby()) {
			l.apply(&d.c, d.follows)
		}
	}
	if d.err != nil {
		return 0, d.err
	}
	for l.delayed.n > 0 && l.delayed.first().due <= l.time {
		l.offer(l.delayed.shift(), 0)
	}
	l.assign()
	l.stored = math.MaxInt64
	for i, c := range l.once {
		if c.until > 0 {
			l.retire(c)
			l.forget(c)
		}
		if c.drain {
			c.drain, c.limit = false, c.last
			l.waiting.drop(c)
		}
		l.once[i] = nil
	}
	l.once = l.once[:0]
	removed = l.removed
	l.trim()
	l.expireIDs()
	return removed, nil
}

// accept reports whether a command is the next in its session's sequence, and if so advances the sequence (rule Q1).
// The leader's own commands have no sequence number.
func (l *Ledger) accept(c *Command) bool {
	if c.Seq == 0 {
		return c.Kind != Open
	}
	s := l.session(c.Session.Broker)
	if c.Kind != Open {
		if s == nil || !s.open || s.number != c.Session.Number || s.last+1 != c.Seq {
			return false
		}
		s.last++
		return true
	}
	return c.Seq == 1 && c.Session.Number > 0 && (s == nil || s.number < c.Session.Number)
}

// apply executes a command. If the argument `follows` is set, the command is a Settle with one range, which is relative
// to the consumer's lastSettled.
func (l *Ledger) apply(c *Command, follows bool) {
	s := l.session(c.Session.Broker)
	if c.Credited || c.Annotations != nil {
		l.linked, l.extended = true, true
	}
	switch c.Kind {
	case Open:
		if s != nil {
			l.endSession(s, Modified)
		} else {
			i, _ := l.findSession(c.Session.Broker)
			s = &session{broker: c.Session.Broker, consumers: map[uint64]*consumer{}, fresh: list{kind: fresh}}
			l.sessions = slices.Insert(l.sessions, i, s)
		}
		s.number, s.last, s.open = c.Session.Number, 1, true
	case Attach:
		if s != nil && s.open && s.number == c.Session.Number {
			l.attach(s, c)
		}
	case Detach:
		switch found := l.consumer(Consumer{c.Session, c.Consumer}); {
		case c.Consumer > 0 && found != nil:
			l.release(found, c.Outcome)
		case c.Consumer == 0 && s != nil && s.number == c.Session.Number:
			l.endSession(s, c.Outcome)
		}
	case Settle:
		if found := l.consumer(Consumer{c.Session, c.Consumer}); found != nil {
			if r := &c.Ranges[0]; follows {
				*r = Range{found.lastSettled + r.First, max(found.lastSettled+r.Last, found.lastSettled)}
			}
			if c.Seq > 0 {
				found.lastSettled = c.Ranges[len(c.Ranges)-1].Last
			}
			l.settle(found, c)
		}
	case Remove:
		for _, r := range c.Ranges {
			l.remove(r, c.Reason)
		}
	case Set:
		l.set(c.Setting, c.Value)
	case Admit:
		if l.Admits() && c.First == l.next { // otherwise an earlier Admit has already covered these records
			l.admit(c.Admitted)
		}
	case EndDelay:
		if r, ok := l.delayed.remove(c.Until, c.First); ok && c.Discard {
			l.removed++
			l.markSettled(r.offset)
		} else if ok {
			l.offer(r, 0)
		}
	case Reschedule:
		if r, ok := l.delayed.remove(c.Until, c.First); ok {
			l.offer(r, c.Due)
		}
	case DeadLetterDelayed:
		if r, ok := l.delayed.remove(c.Until, c.First); ok {
			l.deadLetter(r, ReasonUnanswered)
		}
	case Relocate:
		if l.Admits() && c.Copy == l.next && l.next < l.end {
			l.relocate(c.First, c.Until)
		}
	}
}

// relocate replaces a delayed record with its copy at the offset l.next. The copy inherits the due time, priority,
// failure count and key (rule Q18).
func (l *Ledger) relocate(offset, due int64) {
	r, ok := l.delayed.remove(due, offset)
	if !ok {
		l.next++
		return
	}
	r.offset = l.takeNext(0).offset
	l.delayed.insert(pendingRecord{due, r})
	l.unsettled.remove(offset)
	l.annotated.add(r.offset, l.annotated.remove(offset))
	if key, head := l.keys.heads[offset]; head {
		delete(l.keys.heads, offset)
		l.keys.heads[r.offset] = key
	}
}

func (l *Ledger) attach(s *session, a *Command) {
	c := s.consumers[a.Consumer]
	if a.Once && a.Prefetch == 0 { // basic.cancel
		if c != nil {
			l.retire(c)
			l.forget(c)
		}
		return
	}
	if (c == nil || !c.links[attached].in) && l.CheckAttach(a.Exclusive, a.Once) != nil {
		return
	}
	l.extended = l.extended || a.Priority != 0
	if c == nil {
		c = &consumer{session: s, id: a.Consumer, priority: a.Priority}
		s.consumers[c.id] = c
		l.known++
	}
	if a.Once {
		l.retire(c)
		c.until = c.last + uint64(a.Prefetch)
		l.once = append(l.once, c)
		l.refresh(c)
		return
	}
	c.until = 0
	c.credited, c.drain, c.limit = a.Credited, a.Drain, a.Limit
	if c.drain {
		l.once = append(l.once, c)
	}
	c.prefetch = int(a.Prefetch)
	if c.prefetch == 0 {
		c.prefetch = defaultPrefetch
	}
	if !c.links[attached].in {
		c.exclusive = a.Exclusive
		if c.priority != a.Priority {
			l.waiting.drop(c)
			c.priority = a.Priority
		}
		l.attached.push(c)
		l.consumers++
		l.hadConsumer = true
		l.chooseActive()
	}
	l.refresh(c)
}

func (l *Ledger) settle(c *consumer, s *Command) {
	outcome := s.Outcome
	if c.session == nil && outcome != Released {
		// The consumer without a session is the Republisher. Its records cannot be dead-lettered a second time.
		outcome = Acked
	}
	// A record that the Republisher releases may be reassigned to it at once. Ignore such new deliveries, so that this
	// command does not settle them too.
	last := c.last
	ended := l.ended[:0]
	for _, r := range s.Ranges {
		upTo := min(r.Last, last)
		for i := c.unacked.from(r.First); i < len(c.unacked.list) && c.unacked.list[i].number <= upTo; i++ {
			switch {
			case c.unacked.list[i].offset == settled:
			case c.session == nil:
				ended = append(ended, c.unacked.end(i)) // collected first, because l.finish may modify the list
			default:
				l.unacked--
				if outcome == Acked {
					l.traffic.done++
				}
				l.annotated.add(c.unacked.list[i].offset, s.Annotations)
				l.finish(c.unacked.end(i), outcome, s.Due)
			}
		}
		c.unacked.compact()
		for _, r := range ended {
			l.finish(r, outcome, s.Due)
		}
		ended = ended[:0]
	}
	l.ended = ended
	if cap(ended) > 4096 {
		l.ended = nil
	}
	l.refresh(c)
	l.forget(c)
}

// finish applies an outcome to a record whose delivery has ended.
func (l *Ledger) finish(r record, outcome Outcome, due int64) {
	switch outcome {
	case Acked:
		l.markSettled(r.offset)
		return
	case Rejected:
		l.deadLetter(r, ReasonRejected)
		return
	case Expired:
		l.deadLetter(r, ReasonExpired)
		return
	case Modified:
		r.failures = min(r.failures, noDeliveryLimit-1) + 1
		if int(r.failures) > l.deliveryLimit {
			l.deadLetter(r, ReasonDeliveryLimit)
			return
		}
	}
	r.mark = 0
	if due == 0 {
		due = l.retry.due(l.time, outcome, r.failures)
	}
	l.offer(r, due)
}

// offer makes a record ready, or delays it if the due time is in the future. With the Forward setting, a record is
// assigned to the Republisher instead of becoming ready.
func (l *Ledger) offer(r record, due int64) {
	switch {
	case due > l.time:
		l.delayed.insert(pendingRecord{due, r})
	case l.forward:
		r.mark = mark(ReasonForward)
		l.republisher.give(r)
	default:
		l.ready.insert(pendingRecord{-int64(r.priority), r})
	}
}

func (l *Ledger) markSettled(offset int64) {
	l.unsettled.remove(offset)
	l.annotated.remove(offset)
	l.unblockKey(offset)
}

// unblockKey is called when the record at the given offset has left the queue. It releases the next record with the
// same key.
func (l *Ledger) unblockKey(offset int64) {
	if p, ok := l.keys.next(offset); ok {
		l.offer(p.record, p.due)
	}
}

// admit applies the leader's admissions to the records from l.next on. It stops at the pending limit; the leader admits
// the remaining records later.
func (l *Ledger) admit(list []Admission) {
	l.stored = min(l.stored, l.next)
	for _, a := range list {
		n := min(int64(a.N), l.end-l.next)
		if a.Discard {
			l.next += n
			l.removed += n
			continue
		}
		for ; n > 0; n-- {
			if l.pending() >= l.pendingLimit {
				return
			}
			if a.ID != (ID{}) && l.KeepsBelow() == 0 && l.IsDuplicate(a.ID, a.At) {
				l.next++
				l.removed++
				l.addDropped(ReasonDuplicate, 1)
				continue
			}

			r := l.takeNext(0)
			r.priority = a.Priority
			l.remember(&a, r.offset)
			if !l.byKey || a.Key == 0 || !l.keys.block(a.Key, r, a.Due) {
				l.offer(r, a.Due)
			}
		}
	}
}

// deadLetter assigns a record to the Republisher, or settles it if dead-lettering is off.
func (l *Ledger) deadLetter(r record, reason Reason) {
	kept := l.deadLetters || (l.keepFailed && reason == ReasonDeliveryLimit)
	if !kept || reason == ReasonPurged {
		l.countDropped(reason, 1)
		l.markSettled(r.offset)
		return
	}
	r.mark = mark(reason)
	l.republisher.give(r)
	l.unblockKey(r.offset)
}

func (l *Ledger) countDropped(reason Reason, records int64) {
	if reason != ReasonPurged { // see the setting Purged
		l.addDropped(reason, records)
	}
}

// remove removes the ready records in a range. A purge also removes delayed and blocked records. Records that were
// never assigned are removed only if the range includes l.next.
func (l *Ledger) remove(r Range, reason Reason) {
	if r.First >= uint64(l.end) {
		return
	}
	first, behind := int64(r.First), int64(min(r.Last, uint64(l.end-1)))+1
	if reason == ReasonPurged {
		l.keys.cut(first, behind-1, func(r record) {
			l.removed++
			l.unsettled.remove(r.offset)
		})
	}
	others := behind - first // records of the range that are not ready
	l.ready.cut(first, behind-1, func(r record) {
		others--
		l.removed++
		l.deadLetter(r, reason)
	})
	if reason == ReasonPurged && l.delayed.n > 0 && others > 0 {
		kept, gone := pendingList{}, []int64(nil)
		l.delayed.each(func(r *pendingRecord) bool {
			if first <= r.offset && r.offset < behind {
				gone = append(gone, r.offset)
			} else {
				kept.insert(*r)
			}
			return true
		})
		l.delayed = kept
		l.removed += int64(len(gone))
		for _, offset := range gone {
			l.markSettled(offset)
		}
	}
	if first > l.next || behind <= l.next {
		return
	}
	if !l.deadLetters || reason == ReasonPurged {
		l.countDropped(reason, behind-l.next)
		l.removed += behind - l.next
		l.next = behind
		return
	}
	for l.next < behind && l.pending() < l.pendingLimit {
		l.removed++
		l.republisher.give(l.takeNext(reason))
	}
}

// trim removes the oldest ready records while there are more than MaxLength.
func (l *Ledger) trim() {
	if l.maxLength < 0 || l.standby {
		return
	}
	for l.ready.n > 0 && l.Ready() > l.maxLength {
		l.deadLetter(l.ready.shift(), ReasonMaxLength)
	}
	if excess := l.Ready() - l.maxLength; excess > 0 {
		l.remove(Range{uint64(l.next), uint64(l.next + excess - 1)}, ReasonMaxLength)
	}
}

// pending counts the unsettled records below l.next that are not assigned to a client's consumer.
func (l *Ledger) pending() int {
	return l.ready.n + l.delayed.n + l.keys.waiting + l.republisher.unacked.n
}

// takeNext returns the record at the offset l.next, and advances l.next.
func (l *Ledger) takeNext(reason Reason) record {
	r := record{offset: l.next, mark: mark(reason)}
	if r.offset < l.redeliveredBelow {
		r.count = 1
	}
	l.unsettled.add(r.offset)
	l.next++
	return r
}

// give assigns a record to c, with the next delivery number.
func (c *consumer) give(r record) {
	c.last++
	c.unacked.push(delivery{c.last, r})
}

// assign assigns ready records to consumers. Records are taken by priority and then by offset. Each record goes to the
// consumer with the highest priority, and among equals to the consumer that has waited longest.
func (l *Ledger) assign() {
	if !l.Assigns() {
		return
	}
	for l.waiting.first() != nil && l.ready.n > 0 && l.unacked < l.unackedLimit {
		l.deliver(l.waiting.first(), l.ready.shift())
	}
	if l.Admits() || l.ready.n > 0 || l.pending() >= l.pendingLimit {
		return
	}
	for l.waiting.first() != nil && l.next < l.end && l.unacked < l.unackedLimit {
		l.deliver(l.waiting.first(), l.takeNext(0))
	}
}

// deliver assigns a record to the waiting consumer c. If c can take more records, it moves behind the other consumers
// of its priority.
func (l *Ledger) deliver(c *consumer, r record) {
	r.count = min(r.count, 1<<32-2) + 1
	if r.offset >= l.stored {
		r.mark |= immediate
	}
	c.give(r)
	l.unacked++
	l.traffic.delivered++
	if r.count > 1 {
		l.traffic.redelivered++
	}
	c.session.fresh.push(c)
	if !l.wants(c) {
		l.waiting.drop(c)
	} else {
		l.waiting.turn(c)
	}
}
