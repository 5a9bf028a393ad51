package ledger

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// placeIn returns a record's location in a naive ledger, without the consumer.
func placeIn(n *naive, offset int64) Location {
	r := n.records[offset]
	switch {
	case offset >= n.end:
		return Location{State: StateAbsent}
	case offset >= n.next:
		return Location{State: StateNew}
	case r == nil:
		return Location{State: StateSettled}
	case r.behind:
		return Location{State: StateBlocked}
	}
	p := Location{State: StateReady, Count: uint32(r.count), Failures: uint32(r.failures), Priority: r.priority}
	switch {
	case r.holder == n.worker:
		p.State, p.Number, p.Reason = StateDead, r.number, r.reason
	case r.holder != nil:
		p.State, p.Number = StateUnacked, r.number
	case r.due > 0:
		p.State, p.Due = StateDelayed, r.due
	}
	return p
}

// After any commands, Locate and a Tracker agree with a naive ledger on each record, and Waiting lists the waiting
// ones. Every ended delivery has a cause, whose outcome matches the record's new location.
func TestInspectLikeANaiveLedger(t *testing.T) {
	causes := 0
	for seed := range seeds(t, 40) {
		r := rand.New(rand.NewPCG(seed, 3))
		l, n := New(), newNaive()
		n.more, n.links = seed%2 == 1, seed%4 == 3
		trackers, offsets := make([]Tracker, 200), make([]int64, 200)
		for i := range trackers {
			trackers[i].Offset, offsets[i] = int64(i), int64(i)
		}
		for step := range 300 {
			var what []Command
			var frame []byte
			if r.IntN(4) == 0 {
				n.extend(r.Int64N(5))
				l.Extend(n.end)
			} else {
				for range r.IntN(4) {
					what = append(what, someCommand(r, n, what))
				}
				time := n.time + r.Int64N(5) - 1
				frame, _ = l.AppendFrame(nil, time, what)
				n.apply(time, what)
				if _, err := l.Apply(frame); err != nil {
					t.Fatal(err)
				}
			}
			from, below := r.Int64N(n.end+1), r.Int64N(int64(len(offsets)))
			var waiting []int64
			for i, place := range l.Locate(offsets) {
				want, before := placeIn(n, int64(i)), trackers[i]
				if want.State == StateUnacked && n.find(place.Consumer) == n.records[int64(i)].holder {
					want.Consumer = place.Consumer
				}
				moved := trackers[i].Update(l)
				if place != want || trackers[i].Location != want || moved != (before.Location != want) {
					t.Fatalf("seed %d, step %d, after %+v: record %d is at %+v, tracked at %+v, want %+v", seed, step, what, i, place, trackers[i].Location, want)
				}
				if s := want.State; (s == StateNew || s == StateReady || s == StateBlocked) && from <= int64(i) && int64(i) < below {
					waiting = append(waiting, int64(i))
				}
				if moved && before.Location.State == StateUnacked {
					causes++
					if c := before.Cause(frame); !fits(&c, before.Location, want) {
						t.Fatalf("seed %d, step %d, after %+v: record %d went from %+v to %+v by %+v", seed, step, what, i, before.Location, want, c)
					}
				}
			}
			if got := l.Waiting(from, below, 7); !slices.Equal(got, waiting[:min(len(waiting), 7)]) {
				t.Fatalf("seed %d, step %d: %v wait from %d below %d, want %v", seed, step, got, from, below, waiting)
			}
		}
	}
	if causes == 0 {
		t.Error("no delivery has ended")
	}
}

// fits reports whether a command can have moved a record from a consumer to another location.
func fits(c *Command, from, to Location) bool {
	rewound := to.State == StateNew || to.Count < from.Count || to.Failures < from.Failures
	switch {
	case c.Kind == 0:
		return false
	case c.Kind == Set || to.State == StateSettled || rewound || to.Failures == 0: // a rewind in the same frame forgets all
		return true
	case c.Kind == Open || c.Outcome == Modified:
		return to.Failures == from.Failures+1
	}
	return to.Failures == from.Failures && (c.Outcome == Released || to.State == StateDead)
}
