package ledger

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// This file serves message search and tracing. Nothing in it changes a ledger.

// State is the state of a record.
type State uint8

const (
	StateAbsent  State = iota // not in the log yet
	StateNew                  // at or above Ledger.Next: neither assigned nor admitted yet
	StateReady                // below Ledger.Next, and available to any consumer
	StateBlocked              // waiting for an older record with its key
	StateDelayed              // waiting for its due time
	StateUnacked              // assigned to a consumer
	StateDead                 // assigned to the Republisher
	StateSettled
)

// Location describes where a record is in a ledger.
type Location struct {
	State    State
	Consumer Consumer // for StateUnacked
	Number   uint64   // the delivery number, for StateUnacked and StateDead
	Count    uint32   // deliveries so far
	Failures uint32
	Priority uint8
	Due      int64  // Unix ms, for StateDelayed
	Reason   Reason // for StateDead
}

func (r *record) location(s State) Location {
	p := Location{State: s, Count: r.count, Failures: uint32(r.failures), Priority: r.priority}
	if s == StateDead {
		p.Reason = r.mark.reason()
	}
	return p
}

// Locate returns the locations of the records at the sorted offsets. It may scan all unacknowledged and pending records
// once.
func (l *Ledger) Locate(offsets []int64) []Location {
	places := make([]Location, len(offsets))
	missing := 0
	for i, offset := range offsets {
		switch {
		case offset >= l.end:
			places[i].State = StateAbsent
		case offset >= l.next:
			places[i].State = StateNew
		case !l.unsettled.has(offset):
			places[i].State = StateSettled
		default:
			places[i].State = StateBlocked // overwritten below if the record is in one of the lists
			missing++
		}
	}
	note := func(offset int64, place func() Location) bool {
		if i, found := slices.BinarySearch(offsets, offset); found {
			places[i] = place()
			missing--
		}
		return missing > 0
	}
	l.eachHolder(func(who Consumer, c *consumer) {
		if missing > 0 {
			c.unacked.each(0, func(d *delivery) bool {
				return note(d.offset, func() Location { return d.locationAt(who) })
			})
		}
	})
	if missing > 0 {
		l.ready.each(func(r *pendingRecord) bool {
			return note(r.offset, func() Location { return r.location(StateReady) })
		})
	}
	if missing > 0 {
		l.delayed.each(func(r *pendingRecord) bool {
			return note(r.offset, func() Location {
				p := r.location(StateDelayed)
				p.Due = r.due
				return p
			})
		})
	}
	return places
}

func (d *delivery) locationAt(who Consumer) Location {
	p := d.location(StateUnacked)
	if who == Republisher {
		p = d.location(StateDead)
	}
	p.Consumer, p.Number = who, d.number
	return p
}

// eachHolder calls f for the Republisher and all consumers, in no particular order.
func (l *Ledger) eachHolder(f func(Consumer, *consumer)) {
	f(Republisher, &l.republisher)
	for _, s := range l.sessions {
		for id, c := range s.consumers {
			f(Consumer{Session{s.broker, s.number}, id}, c)
		}
	}
}

// Waiting returns the offsets in [from, below) whose records are new, ready or blocked. It returns at most `limit`
// offsets, in order.
func (l *Ledger) Waiting(from, below int64, limit int) (offsets []int64) {
	below = min(below, l.end)
	busy := map[int64]bool{}
	note := func(offset int64) bool {
		if from <= offset && offset < below {
			busy[offset] = true
		}
		return true
	}
	l.eachHolder(func(_ Consumer, c *consumer) { c.unacked.each(0, func(d *delivery) bool { return note(d.offset) }) })
	l.delayed.each(func(r *pendingRecord) bool { return note(r.offset) })
	for _, b := range l.unsettled.from(from) {
		for rest := b.bits; rest != 0; rest &= rest - 1 {
			offset := int64(b.number)*64 + int64(bits.TrailingZeros64(rest))
			if offset >= below || len(offsets) == limit {
				return offsets
			}
			if offset >= from && !busy[offset] {
				offsets = append(offsets, offset)
			}
		}
	}
	for offset := max(from, l.next); offset < below && len(offsets) < limit; offset++ {
		offsets = append(offsets, offset)
	}
	return offsets
}

// AdmissionEnd returns the first offset that the ledger cannot start tracking yet, because it would then have more than
// l.pendingLimit pending messages.
func (l *Ledger) AdmissionEnd() int64 { return l.next + int64(max(l.pendingLimit-l.pending(), 0)) }

// from returns the blocks, starting with the block that would contain the given offset.
func (u *unsettled) from(offset int64) []block {
	rest := u.blocks[u.head:]
	return rest[sort.Search(len(rest), func(i int) bool { return rest[i].number >= uint64(offset)/64 }):]
}

func (u *unsettled) has(offset int64) bool {
	rest := u.from(offset)
	return len(rest) > 0 && rest[0].number == uint64(offset)/64 && rest[0].bits&(1<<(offset%64)) != 0
}

// Tracker follows one record through a replay of a ledger. The zero Location means that the record is not stored yet.
type Tracker struct {
	Offset   int64
	Location Location

	died uint64 // the Republisher's last delivery number at the last Update

	// lastSettled is copied from the consumer that had the record at the last Update.
	lastSettled uint64
	last        uint64 // the sequence number of the last command in that consumer's session
}

// Update locates the record after the ledger has changed, and reports whether the record has moved. The common case, in
// which it has not moved, is fast.
func (t *Tracker) Update(l *Ledger) (moved bool) {
	if !t.stays(l) {
		before := t.Location
		t.Location = l.Locate([]int64{t.Offset})[0]
		moved = t.Location != before
	}
	t.died = l.republisher.last
	if t.Location.State == StateUnacked {
		c := l.consumer(t.Location.Consumer)
		t.lastSettled, t.last = c.lastSettled, c.session.last
	}
	return moved
}

// stays reports whether the record is certain to be at the same location.
func (t *Tracker) stays(l *Ledger) bool {
	p := &t.Location
	among := func(list *pendingList, due int64) bool {
		k, i, ok := list.locate(due, t.Offset)
		return ok && list.chunks[k][i].count == p.Count
	}
	switch p.State {
	case StateAbsent:
		return t.Offset >= l.end
	case StateNew:
		return t.Offset >= l.next
	case StateReady:
		return among(&l.ready, -int64(p.Priority))
	case StateDelayed:
		return among(&l.delayed, p.Due)
	case StateBlocked:
		_, head := l.keys.heads[t.Offset]
		return !head && l.unsettled.has(t.Offset) && l.republisher.last == t.died
	case StateUnacked, StateDead:
		c := l.consumer(p.Consumer)
		if c == nil {
			return false
		}
		i := c.unacked.from(p.Number)
		return i < len(c.unacked.list) && c.unacked.list[i].number == p.Number && c.unacked.list[i].offset == t.Offset
	}
	return false
}

// Cause returns the command in a frame that moved the record away from t.Location, its location before the frame. If no
// command moved the record, the result's Kind is 0: the cause was then the passing of time, a consumer with free
// prefetch, or the length limit. For an Admit command, the result has only Kind and Discard set.
func (t *Tracker) Cause(frame []byte) Command {
	d := decoder{r: binfields.Reader{Rest: frame}}
	if d.r.Byte() != version {
		return Command{} // the record has moved in the source of a standby
	}
	d.r.Uvarint()
	for d.next() {
		c := d.c
		switch {
		case c.Kind == Set && (c.Setting == Start || c.Setting == Replay):
			return c
		case t.Location.State == StateUnacked && t.endsDelivery(&c, d.follows):
			return c
		case t.Location.State == StateUnacked || t.Location.State == StateDead:
		case c.Kind == Remove && within(c.Ranges, uint64(t.Offset)):
			return c
		case c.Kind == Admit && t.Location.State == StateNew && discards(&c, t.Offset):
			return Command{Kind: Admit, Discard: true}
		case c.Kind > Admit && c.First == t.Offset && t.Location.State == StateDelayed && c.Until == t.Location.Due:
			return c
		}
	}
	return Command{}
}

// endsDelivery reports whether a command ends the record's current delivery.
func (t *Tracker) endsDelivery(c *Command, follows bool) bool {
	holder := t.Location.Consumer
	switch {
	case c.Kind == Set:
		return c.Setting == Recovered
	case c.Kind == Open:
		return c.Session.Broker == holder.Broker && c.Session.Number > holder.Number
	case c.Session != holder.Session || c.Seq > 0 && c.Seq <= t.last: // another session's command, or a duplicate
		return false
	case c.Kind == Detach:
		return c.Consumer == 0 || c.Consumer == holder.ID
	case c.Kind != Settle || c.Consumer != holder.ID:
		return false
	case follows: // only the consumer's first Settle in a frame uses this encoding
		return t.Location.Number > t.lastSettled && within(c.Ranges, t.Location.Number-t.lastSettled)
	}
	return within(c.Ranges, t.Location.Number)
}

func within(ranges []Range, n uint64) bool {
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.First <= n && n <= r.Last })
}

// discards reports whether an Admit discards the record at offset.
func discards(c *Command, offset int64) bool {
	behind := c.First
	for _, a := range c.Admitted {
		behind += int64(a.N)
		if offset < behind {
			return a.Discard && offset >= c.First
		}
	}
	return false
}
