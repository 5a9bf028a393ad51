package ledger

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/balsa-broker/balsa/internal/fields"
)

// What people who look for a message want to know of a ledger. Nothing in this file changes one.

// State says how a record stands.
type State uint8

const (
	StateAbsent  State = iota // the log does not have it yet
	StateNew                  // from Next on: it was never assigned, nor admitted
	StateReady                // below Next, and any consumer can get it
	StateBlocked              // it waits for an older record of its key
	StateDelayed              // it waits for its time
	StateUnacked              // by a consumer
	StateDead                 // the Worker holds it
	StateSettled
)

// Location is where a record is in a ledger.
type Location struct {
	State    State
	Consumer Consumer // StateHeld
	Number   uint64   // StateHeld, StateDead: of the delivery
	Count    uint32   // deliveries so far
	Failures uint32
	Priority uint8
	Due      int64  // StateDelayed: in ms since 1970
	Reason   Reason // StateDead
}

func (r *record) place(s State) Location {
	p := Location{State: s, Count: r.count, Failures: uint32(r.failures), Priority: r.priority}
	if s == StateDead {
		p.Reason = r.mark.reason()
	}
	return p
}

// Locate returns where the records at offsets are. The offsets are sorted. It may look at all records that are held or returned, once.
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
			places[i].State = StateBlocked // unless one of the lists has it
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
			c.held.each(0, func(d *delivery) bool { return note(d.offset, func() Location { return d.placeAt(who) }) })
		}
	})
	if missing > 0 {
		l.ready.each(func(r *returned) bool { return note(r.offset, func() Location { return r.place(StateReady) }) })
	}
	if missing > 0 {
		l.delayed.each(func(r *returned) bool {
			return note(r.offset, func() Location {
				p := r.place(StateDelayed)
				p.Due = r.due
				return p
			})
		})
	}
	return places
}

func (d *delivery) placeAt(who Consumer) Location {
	p := d.place(StateUnacked)
	if who == Republisher {
		p = d.place(StateDead)
	}
	p.Consumer, p.Number = who, d.number
	return p
}

// eachHolder calls f for the Worker and all consumers, in no order.
func (l *Ledger) eachHolder(f func(Consumer, *consumer)) {
	f(Republisher, &l.worker)
	for _, s := range l.sessions {
		for id, c := range s.consumers {
			f(Consumer{Session{s.broker, s.number}, id}, c)
		}
	}
}

// Waiting returns up to limit offsets, in order, from one offset on and below another. Their records are not settled, held, dead or delayed.
func (l *Ledger) Waiting(from, below int64, limit int) (offsets []int64) {
	below = min(below, l.end)
	busy := map[int64]bool{}
	note := func(offset int64) bool {
		if from <= offset && offset < below {
			busy[offset] = true
		}
		return true
	}
	l.eachHolder(func(_ Consumer, c *consumer) { c.held.each(0, func(d *delivery) bool { return note(d.offset) }) })
	l.delayed.each(func(r *returned) bool { return note(r.offset) })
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

// AdmissionEnd is the offset below which every record is below Next, or would be if the ledger were screened: the limit of returned records has room for them.
func (l *Ledger) AdmissionEnd() int64 { return l.next + int64(max(l.returnedLimit-l.returned(), 0)) }

// from returns the block that would have an offset, and those behind it.
func (u *unsettled) from(offset int64) []block {
	rest := u.blocks[u.head:]
	return rest[sort.Search(len(rest), func(i int) bool { return rest[i].number >= uint64(offset)/64 }):]
}

func (u *unsettled) has(offset int64) bool {
	rest := u.from(offset)
	return len(rest) > 0 && rest[0].number == uint64(offset)/64 && rest[0].bits&(1<<(offset%64)) != 0
}

// Tracker follows one record through a ledger that is being replayed. The zero Place is that of a record that is not stored yet.
type Tracker struct {
	Offset   int64
	Location Location

	died uint64 // how many records the Worker had got at the last Look

	// Of the consumer that held the record at the last Look.
	mark uint64
	last uint64 // the last command of its session
}

// Update finds the record after the ledger has changed, and says whether its place is another one. It is quick while the place is the same.
func (t *Tracker) Update(l *Ledger) (moved bool) {
	if !t.stays(l) {
		before := t.Location
		t.Location = l.Locate([]int64{t.Offset})[0]
		moved = t.Location != before
	}
	t.died = l.worker.last
	if t.Location.State == StateUnacked {
		c := l.consumer(t.Location.Consumer)
		t.mark, t.last = c.mark, c.session.last
	}
	return moved
}

// stays says that the record is still at its place. If it returns false, that is not known.
func (t *Tracker) stays(l *Ledger) bool {
	p := &t.Location
	among := func(list *returnedList, due int64) bool {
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
		return !head && l.unsettled.has(t.Offset) && l.worker.last == t.died
	case StateUnacked, StateDead:
		c := l.consumer(p.Consumer)
		if c == nil {
			return false
		}
		i := c.held.from(p.Number)
		return i < len(c.held.list) && c.held.list[i].number == p.Number && c.held.list[i].offset == t.Offset
	}
	return false
}

// Cause returns the command of a frame that has taken the record from the place of the last Look before the frame. Its kind is 0 if there is none: then
// time has passed, a consumer had room, or the queue was too long. Of an Admit only Discard is set, and is about this record.
func (t *Tracker) Cause(frame []byte) Command {
	d := decoder{r: fields.Reader{Rest: frame}}
	d.r.Byte()
	d.r.Uvarint()
	for d.next() {
		c := d.c
		switch {
		case c.Kind == Set && c.Setting == Start:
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

// endsDelivery says whether a command takes the record from the consumer that holds it.
func (t *Tracker) endsDelivery(c *Command, follows bool) bool {
	holder := t.Location.Consumer
	switch {
	case c.Kind == Set:
		return c.Setting == Recovered
	case c.Kind == Open:
		return c.Session.Broker == holder.Broker && c.Session.Number > holder.Number
	case c.Session != holder.Session || c.Seq > 0 && c.Seq <= t.last: // or it was applied before
		return false
	case c.Kind == Detach:
		return c.Consumer == 0 || c.Consumer == holder.ID
	case c.Kind != Settle || c.Consumer != holder.ID:
		return false
	case follows: // it is the first one of this consumer in the frame
		return t.Location.Number > t.mark && within(c.Ranges, t.Location.Number-t.mark)
	}
	return within(c.Ranges, t.Location.Number)
}

func within(ranges []Range, n uint64) bool {
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.First <= n && n <= r.Last })
}

// discards says whether an Admit settles the record at an offset.
func discards(c *Command, offset int64) bool {
	behind := c.First
	for _, a := range c.Admitted {
		if behind += int64(a.N); offset < behind {
			return a.Discard && offset >= c.First
		}
	}
	return false
}
