package ledger

import (
	"math/bits"
	"slices"
	"sort"
)

// What people who look for a message want to know of a ledger. Nothing in this file changes one.

// State says how a record stands.
type State uint8

const (
	StateAbsent  State = iota // the log does not have it yet
	StateNew                  // from Next on: it was never assigned, nor admitted
	StateReady                // below Next, and any consumer can get it
	StateBehind               // it waits for an older record of its key
	StateDelayed              // it waits for its time
	StateHeld                 // by a consumer
	StateDead                 // the Worker holds it
	StateSettled
)

// Place is where a record is in a ledger.
type Place struct {
	State    State
	Consumer Consumer // StateHeld
	Number   uint64   // StateHeld, StateDead: of the delivery
	Count    uint32   // deliveries so far
	Failures uint32
	Priority uint8
	Due      int64  // StateDelayed: in ms since 1970
	Reason   Reason // StateDead
}

func (r *record) place(s State) Place {
	p := Place{State: s, Count: r.count, Failures: uint32(r.failures), Priority: r.priority}
	if s == StateDead {
		p.Reason = r.mark.reason()
	}
	return p
}

// Places returns where the records at offsets are. The offsets are sorted. It may look at all records that are held or returned, once.
func (l *Ledger) Places(offsets []int64) []Place {
	places := make([]Place, len(offsets))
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
			places[i].State = StateBehind // unless one of the lists has it
			missing++
		}
	}
	note := func(offset int64, place func() Place) bool {
		if i, found := slices.BinarySearch(offsets, offset); found {
			places[i] = place()
			missing--
		}
		return missing > 0
	}
	l.eachHolder(func(who Consumer, c *consumer) {
		if missing > 0 {
			c.held.each(0, func(d *delivery) bool { return note(d.offset, func() Place { return d.placeAt(who) }) })
		}
	})
	if missing > 0 {
		l.ready.each(func(r *returned) bool { return note(r.offset, func() Place { return r.place(StateReady) }) })
	}
	if missing > 0 {
		l.delayed.each(func(r *returned) bool {
			return note(r.offset, func() Place {
				p := r.place(StateDelayed)
				p.Due = r.due
				return p
			})
		})
	}
	return places
}

func (d *delivery) placeAt(who Consumer) Place {
	p := d.place(StateHeld)
	if who == Worker {
		p = d.place(StateDead)
	}
	p.Consumer, p.Number = who, d.number
	return p
}

// eachHolder calls f for the Worker and all consumers, in no order.
func (l *Ledger) eachHolder(f func(Consumer, *consumer)) {
	f(Worker, &l.worker)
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

// Reach is the offset below which every record is below Next, or would be if the ledger were screened: the limit of returned records has room for them.
func (l *Ledger) Reach() int64 { return l.next + int64(max(l.returnedLimit-l.returned(), 0)) }

// from returns the block that would have an offset, and those behind it.
func (u *unsettled) from(offset int64) []block {
	rest := u.blocks[u.head:]
	return rest[sort.Search(len(rest), func(i int) bool { return rest[i].number >= uint64(offset)/64 }):]
}

func (u *unsettled) has(offset int64) bool {
	rest := u.from(offset)
	return len(rest) > 0 && rest[0].number == uint64(offset)/64 && rest[0].bits&(1<<(offset%64)) != 0
}
