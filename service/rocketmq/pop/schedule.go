package pop

import (
	"container/heap"
	"maps"
	"math"
	"slices"
)

// schedule is the leader's working copy of a ledger, with the indexes that tell which message is next. It does no I/O,
// and is not safe for concurrent use.
//
// A lane has the open messages of one message group. Only its first messages are ever delivered, and none while one of
// them is invisible (rule R16).
type schedule struct {
	ledger
	timers  timers
	lanes   map[uint64][]int64 // sorted offsets
	waiting int                // the messages whose due is 0
	inLanes int                // the messages that have a lane

	unlogged   []change
	loggedNext int64 // next, as of the last logged change
}

// timer is a time at which a message may be delivered. It is outdated if the message has another due time by then.
type timer struct{ due, offset int64 }

// timers is a heap.
type timers []timer

func (t timers) Len() int      { return len(t) }
func (t timers) Swap(i, j int) { t[i], t[j] = t[j], t[i] }
func (t *timers) Push(x any)   { *t = append(*t, x.(timer)) }

func (t timers) Less(i, j int) bool {
	return t[i].due < t[j].due || (t[i].due == t[j].due && t[i].offset < t[j].offset)
}

// Pop returns nothing, because callers read the first timer beforehand.
func (t *timers) Pop() any {
	*t = (*t)[:len(*t)-1]
	return nil
}

// newSchedule copies a ledger.
func newSchedule(l *ledger) *schedule {
	s := &schedule{ledger: *l, lanes: map[uint64][]int64{}, loggedNext: l.next}
	s.open = maps.Clone(l.open)
	for _, offset := range slices.Sorted(maps.Keys(s.open)) {
		st := s.open[offset]
		if st.lane != 0 {
			s.join(st.lane, offset)
		}
		if st.due == 0 {
			s.waiting++
		}
	}
	s.rebuildTimers()
	return s
}

func (s *schedule) join(lane uint64, offset int64) {
	s.lanes[lane] = append(s.lanes[lane], offset)
	s.inLanes++
}

// rebuildTimers drops the outdated timers.
func (s *schedule) rebuildTimers() {
	s.timers = make(timers, 0, len(s.open))
	for offset, st := range s.open {
		if st.due != 0 || s.lanes[st.lane][0] == offset {
			s.timers = append(s.timers, timer{st.due, offset})
		}
	}
	heap.Init(&s.timers)
}

// arm makes firstDue consider an open message at its due time.
func (s *schedule) arm(offset int64) {
	if len(s.timers) > 2*len(s.open)+shrinkFrom {
		s.rebuildTimers()
		return
	}
	s.timers = append(s.timers, timer{s.open[offset].due, offset})
	heap.Fix(&s.timers, len(s.timers)-1)
}

// put sets the state of a message. A new message must have a higher offset than the others, and only one that follows
// others in its lane may have the due time 0.
func (s *schedule) put(offset int64, st state) {
	was, known := s.open[offset]
	if !known && st.lane != 0 {
		s.join(st.lane, offset)
	}
	if known && was.due == 0 {
		s.waiting--
	}

	s.record(change{offset: offset, state: st})
	if st.due == 0 {
		s.waiting++
	} else {
		s.arm(offset)
	}
}

// settle removes an open message, and reports whether others of its lane remain.
func (s *schedule) settle(offset int64) (followed bool) {
	st := s.open[offset]
	s.record(change{offset: offset, settled: true})
	if st.due == 0 {
		s.waiting--
	}
	if st.lane == 0 {
		return false
	}

	// The message is near the front of its lane, so the front is moved.
	s.inLanes--
	lane := s.lanes[st.lane]
	i, _ := slices.BinarySearch(lane, offset)
	copy(lane[1:], lane[:i])
	if lane = lane[1:]; len(lane) == 0 {
		delete(s.lanes, st.lane)
		return false
	}
	s.lanes[st.lane] = lane
	s.arm(lane[0])
	return true
}

// changed reports whether the ledger differs from the logged one.
func (s *schedule) changed() bool { return len(s.unlogged) > 0 || s.next != s.loggedNext }

// takeItems returns at least one item, with the changes since the last call.
func (s *schedule) takeItems() [][]byte {
	items := writeItems(&s.ledger, s.loggedNext, s.unlogged)
	s.loggedNext = s.next
	if s.unlogged = s.unlogged[:0]; cap(s.unlogged) > shrinkFrom {
		s.unlogged = nil
	}
	return items
}

func (s *schedule) record(c change) {
	s.write(c)
	s.unlogged = append(s.unlogged, c)
}

// firstDue returns up to limit messages that may be delivered together, or else the time at which there may be some.
// The result stays the same until one of the messages changes.
func (s *schedule) firstDue(now int64, limit int) (offsets []int64, later int64) {
	for ; len(s.timers) > 0; heap.Pop(&s.timers) {
		t := s.timers[0]
		st, open := s.open[t.offset]
		switch {
		case !open || st.due != t.due:
			continue
		case t.due > now:
			return nil, t.due
		case st.lane == 0:
			return []int64{t.offset}, 0
		case s.blocked(st.lane, now): // The message that blocks it has a timer of its own.
			continue
		}

		// A repeated message goes alone. If it is the one that fails, the others then keep their attempts.
		lane := s.lanes[st.lane]
		if s.open[lane[0]].deliveries > 0 {
			limit = 1
		}
		return slices.Clone(lane[:min(limit, len(lane))]), 0
	}
	return nil, math.MaxInt64
}

// blocked reports whether a message of a lane is invisible.
func (s *schedule) blocked(lane uint64, now int64) bool {
	for _, offset := range s.lanes[lane] {
		if due := s.open[offset].due; due == 0 || due > now {
			return due > now
		}
	}
	return false
}

// lastOf returns the last offset of a lane, or false if it is empty.
func (s *schedule) lastOf(lane uint64) (int64, bool) {
	offsets := s.lanes[lane]
	if len(offsets) == 0 {
		return 0, false
	}
	return offsets[len(offsets)-1], true
}
