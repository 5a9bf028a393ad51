package share

import (
	"slices"
	"sort"
	"time"
)

// fate says what is to become of a record.
type fate uint8

const (
	settled   fate = iota // it is never delivered again
	open                  // a consumer holds it, or it is ready for one
	rejected              // it waits for its dead letter, because a consumer rejected it
	exhausted             // it waits for its dead letter, because too many deliveries failed
)

// state is what every replica knows of a record.
type state struct {
	fate       fate
	deliveries uint16
	failures   uint16 // deliveries that ended in a release or a lost lock. A change of leader is no failure
}

func (s state) dead() bool { return s.fate > open }

// span is a run of records that stand alike. Both ends belong to it.
type span struct {
	first, last int64
	state
	claim
}

// claim is what only the leader knows of a record. Until a time it has a holder, or else it is kept from the session that has failed last.
type claim struct {
	holder, failed *Session
	until          time.Time
}

func (s *span) size() int64 { return s.last - s.first + 1 }

// ready says whether a consumer may acquire the records.
func (s *span) ready() bool { return s.fate == open && s.holder == nil }

// cut returns the part of s from first to last.
func (s span) cut(first, last int64) span {
	s.first, s.last = max(s.first, first), min(s.last, last)
	return s
}

// joins says whether next goes on where s ends, and stands alike.
func (s *span) joins(next *span) bool {
	return s.last+1 == next.first && s.state == next.state && s.claim == next.claim
}

// ledger is what one share group has done with the records of one partition. It is used by one goroutine at a time.
//
//	0              start                          next
//	|-- settled ---|--- settled, or in a span ----|--- never delivered ---
type ledger struct {
	id        uint64 // of the coordinator's Grant
	group     string
	next      int64
	spans     []span // in order; no two of them join
	unsettled int64  // records in spans
}

// start is the lowest offset that is not settled.
func (l *ledger) start() int64 {
	if len(l.spans) > 0 {
		return l.spans[0].first
	}
	return l.next
}

// from returns the index of the first span that has offset or lies behind it.
func (l *ledger) from(offset int64) int {
	return sort.Search(len(l.spans), func(i int) bool { return l.spans[i].last >= offset })
}

// within returns copies of the spans, cut to the offsets from first to last.
func (l *ledger) within(first, last int64) []span {
	var found []span
	for i := l.from(first); i < len(l.spans) && l.spans[i].first <= last; i++ {
		found = append(found, l.spans[i].cut(first, last))
	}
	return found
}

// write makes the records of s stand as it says. Records between next and s are settled. This is the only rule of applying, and it never
// changes (rule Q5).
func (l *ledger) write(s span) {
	l.next = max(l.next, s.last+1)
	// The neighbours are written anew too, as they may join.
	begin := l.from(s.first - 1)
	end := begin
	for end < len(l.spans) && l.spans[end].first <= s.last+1 {
		l.unsettled -= l.spans[end].size()
		end++
	}
	parts := make([]span, 0, 3)
	add := func(p span) {
		if p.first > p.last || p.fate == settled {
			return
		}
		l.unsettled += p.size()
		if n := len(parts); n > 0 && parts[n-1].joins(&p) {
			parts[n-1].last = p.last
		} else {
			parts = append(parts, p)
		}
	}
	if begin < end {
		add(l.spans[begin].cut(0, s.first-1))
	}
	add(s)
	if begin < end {
		add(l.spans[end-1].cut(s.last+1, maxOffset))
	}
	l.spans = slices.Replace(l.spans, begin, end, parts...)
}

func (l *ledger) clone() *ledger {
	c := *l
	c.spans = slices.Clone(l.spans)
	return &c
}
