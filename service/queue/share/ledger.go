package share

import (
	"slices"
	"sort"
	"time"
)

// status is the replicated status of a record.
type status uint8

const (
	settled   status = iota // the record is never delivered again
	open                    // acquired by a consumer, or ready to be acquired
	rejected                // awaits dead-lettering, because a consumer rejected it
	exhausted               // awaits dead-lettering, because it reached the delivery limit
)

// state is the replicated state of a record.
type state struct {
	status     status
	deliveries uint16
	failures   uint16 // deliveries that ended with a release or an expired lock, not with a leader change
}

func (s state) dead() bool { return s.status > open }

// span is an inclusive range of records with the same state and claim.
type span struct {
	first, last int64
	state
	claim
}

// claim is the part of a record's state that only the leader has. If c.holder is set, that session has the record's
// lock until the time c.until. Otherwise the record is withheld until that time from c.failed, the session that last
// failed it.
type claim struct {
	holder, failed *Session
	until          time.Time
}

func (s *span) size() int64 { return s.last - s.first + 1 }

// ready reports whether a consumer may acquire the records.
func (s *span) ready() bool { return s.status == open && s.holder == nil }

// cut returns the part of s that is within [first, last].
func (s span) cut(first, last int64) span {
	s.first, s.last = max(s.first, first), min(s.last, last)
	return s
}

// joins reports whether the given span directly follows s and can be merged with it.
func (s *span) joins(next *span) bool {
	return s.last+1 == next.first && s.state == next.state && s.claim == next.claim
}

// ledger is the replicated state of one share group in one partition. It is not safe for concurrent use.
//
//	0              start                          next
//	|-- settled ---|--- settled, or in a span ----|--- never delivered ---
type ledger struct {
	id        uint64 // the ID of the coordinator's Grant
	group     string
	next      int64
	spans     []span // sorted, with mergeable neighbors merged
	unsettled int64  // number of records in l.spans
}

// start returns the lowest offset that is not settled.
func (l *ledger) start() int64 {
	if len(l.spans) > 0 {
		return l.spans[0].first
	}
	return l.next
}

// from returns the index of the first span that ends at or after offset.
func (l *ledger) from(offset int64) int {
	return sort.Search(len(l.spans), func(i int) bool { return l.spans[i].last >= offset })
}

// within returns copies of the spans, cut to the offsets in [first, last].
func (l *ledger) within(first, last int64) []span {
	var found []span
	for i := l.from(first); i < len(l.spans) && l.spans[i].first <= last; i++ {
		found = append(found, l.spans[i].cut(first, last))
	}
	return found
}

// write sets the state of the records in s. Records between l.next and s become settled. Replicas apply every logged
// span with this function, so its behavior must never change (rule Q5).
func (l *ledger) write(s span) {
	l.next = max(l.next, s.last+1)
	// Rewrite the neighbors too, because they may merge with s.
	begin := l.from(s.first - 1)
	end := begin
	for end < len(l.spans) && l.spans[end].first <= s.last+1 {
		l.unsettled -= l.spans[end].size()
		end++
	}
	parts := make([]span, 0, 3)
	add := func(p span) {
		if p.first > p.last || p.status == settled {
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
