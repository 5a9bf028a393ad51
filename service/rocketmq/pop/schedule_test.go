package pop

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// visible returns, by brute force, the first message of each lane without an invisible one, and the visible messages
// without a lane.
func visible(l *ledger, now int64) (offsets []int64) {
	closed := map[uint64]bool{}
	for _, st := range l.open {
		closed[st.lane] = closed[st.lane] || st.due > now
	}
	for _, offset := range slices.Sorted(maps.Keys(l.open)) {
		st := l.open[offset]
		if (st.lane == 0 && st.due <= now) || (st.lane != 0 && !closed[st.lane]) {
			offsets = append(offsets, offset)
		}
		closed[st.lane] = true
	}
	return offsets
}

// walk is a leader under random operations, and a replica that follows it.
type walk struct {
	*rand.Rand
	t       *testing.T
	s       *schedule
	replica ledgers
	now     int64
}

func (w *walk) deliver(offset int64, st state) {
	st.due, st.holder = w.now+1+w.Int64N(20), HolderID(w.Uint64N(3))
	st.deliveries++
	w.s.put(offset, st)
}

func (w *walk) read() {
	offset, st := w.s.next+w.Int64N(2), state{lane: w.Uint64N(4)}
	w.s.next = offset + 1
	if _, busy := w.s.lastOf(st.lane); busy {
		w.s.put(offset, st)
		return
	}
	w.deliver(offset, st)
}

func (w *walk) take() {
	want := visible(&w.s.ledger, w.now)
	offsets, later := w.s.firstDue(w.now, 1+w.IntN(3))
	if len(offsets) == 0 && (len(want) > 0 || later <= w.now) {
		w.t.Fatalf("nothing is due at %d before %d, but %v are visible in %v", w.now, later, want, w.s.open)
	}
	if len(offsets) > 0 && !slices.Contains(want, offsets[0]) {
		w.t.Fatalf("%v are due at %d, but only %v are visible in %v", offsets, w.now, want, w.s.open)
	}
	for i, offset := range offsets {
		if lane := w.s.lanes[w.s.open[offsets[0]].lane]; i > 0 && lane[i] != offset {
			w.t.Fatalf("%v are not the first of the lane %v", offsets, lane)
		}
		w.deliver(offset, w.s.open[offset])
	}
}

func (w *walk) answer() {
	offsets := slices.DeleteFunc(slices.Sorted(maps.Keys(w.s.open)), func(o int64) bool {
		return w.s.open[o].deliveries == 0
	})
	if len(offsets) == 0 {
		return
	}
	offset := offsets[w.IntN(len(offsets))]
	if w.IntN(4) > 0 {
		w.s.settle(offset)
		return
	}
	st := w.s.open[offset]
	st.due = w.now + w.Int64N(20)
	w.s.put(offset, st)
}

// commit brings the replica up to date. Sometimes it then takes over, with or without a snapshot.
func (w *walk) commit() {
	for _, item := range w.s.takeItems() {
		testkit.Must(w.t, w.replica.Apply(item))
	}
	if w.IntN(10) == 0 {
		snapshot := w.replica.Snapshot()
		w.replica = ledgers{}
		testkit.Must(w.t, w.replica.Apply(snapshot))
	}
	expectEqual(w.t, w.replica.byID[w.s.id], &w.s.ledger)

	fresh := newSchedule(w.replica.byID[w.s.id])
	if fresh.waiting != w.s.waiting || fresh.inLanes != w.s.inLanes ||
		!maps.EqualFunc(fresh.lanes, w.s.lanes, slices.Equal) {
		w.t.Fatalf("the lanes are %v with %d waiting, want %v with %d", w.s.lanes, w.s.waiting, fresh.lanes,
			fresh.waiting)
	}
	if w.IntN(10) == 0 {
		w.s = fresh
	}
}

func TestRuleR16ScheduleFollowsItsModel(t *testing.T) {
	for seed := range uint64(50) {
		w := &walk{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, s: newSchedule(&ledger{id: 7, group: "g"}), now: 1}
		testkit.Must(t, w.replica.Apply(wholeItems(&w.s.ledger)[0]))
		steps := []func(){w.read, w.take, w.take, w.answer, w.answer, w.commit, func() { w.now += w.Int64N(8) }}
		for range 2000 {
			steps[w.IntN(len(steps))]()
		}
	}
}

func TestPostponementsDoNotAccumulateTimers(t *testing.T) {
	s := newSchedule(&ledger{next: 1})
	for due := range int64(100 * shrinkFrom) {
		s.put(0, state{due: 1 + due, deliveries: 1})
	}
	if len(s.timers) > 2*shrinkFrom {
		t.Errorf("one message has %d timers", len(s.timers))
	}
}
