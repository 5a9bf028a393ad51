package ledger

import (
	"math"
	"slices"
	"sort"
)

// maxTTLPeriods bounds the changes of the TTL that a ledger remembers. It is part of the effect of a command, and must
// never change (rule Q5).
const maxTTLPeriods = 64

// TTLs records which value the setting TTL had when each record was stored. It is immutable. The nil value means that
// no record has a TTL.
type TTLs struct {
	periods []ttlPeriod // sorted; the first begins at offset 0
}

// ttlPeriod is the TTL of the records from an offset on, in ms, or -1.
type ttlPeriod struct{ from, ttl int64 }

// TTLs returns the TTLs of the records. The result stays valid when the ledger changes.
func (l *Ledger) TTLs() *TTLs { return l.ttls }

// At returns the TTL of the record at an offset in ms, or -1. All records from there to the offset `below` have it.
func (t *TTLs) At(offset int64) (ttl, below int64) {
	if t == nil {
		return -1, math.MaxInt64
	}
	next := sort.Search(len(t.periods), func(i int) bool { return t.periods[i].from > max(offset, 0) })
	if next == len(t.periods) {
		return t.periods[next-1].ttl, math.MaxInt64
	}
	return t.periods[next-1].ttl, t.periods[next].from
}

// setTTL gives a TTL to the records that are stored from now on.
func (l *Ledger) setTTL(ttl int64) {
	if current, _ := l.ttls.At(l.end); current == ttl {
		return
	}

	// Keep the periods that have records, unless all records are settled.
	periods := []ttlPeriod{{0, -1}}
	if l.ttls != nil {
		periods = slices.Clone(l.ttls.periods)
	}
	from := l.end
	if l.Start() == l.end {
		from = 0
	}
	periods = slices.DeleteFunc(periods, func(p ttlPeriod) bool { return p.from >= from })
	periods = append(periods, ttlPeriod{from, ttl})

	// At the limit, join the two oldest periods. Their records get the longer TTL, so that none expires early.
	if len(periods) > maxTTLPeriods {
		first, second := periods[0].ttl, periods[1].ttl
		periods = periods[1:]
		periods[0] = ttlPeriod{0, max(first, second)}
		if min(first, second) < 0 {
			periods[0].ttl = -1
		}
	}
	l.ttls = &TTLs{periods}
}

// setBacklogTTL gives a TTL to all records, unless the ledger has recorded one before.
func (l *Ledger) setBacklogTTL(ttl int64) {
	if l.ttls == nil && ttl >= 0 {
		l.ttls = &TTLs{[]ttlPeriod{{0, ttl}}}
	}
}

func (w *writer) ttls(t *TTLs) {
	if t == nil {
		w.numbers(0)
		return
	}
	w.numbers(uint64(len(t.periods)))
	for _, p := range t.periods {
		w.numbers(uint64(p.from))
		w.signed(p.ttl)
	}
}

func (r *reader) ttls() {
	var periods []ttlPeriod
	for i := range int(r.number(maxTTLPeriods)) {
		p := ttlPeriod{from: int64(r.number(uint64(r.l.end))), ttl: r.Varint()}
		r.must(p.ttl >= -1 && ((i == 0 && p.from == 0) || (i > 0 && p.from > periods[i-1].from)))
		periods = append(periods, p)
	}
	if len(periods) > 0 {
		r.l.ttls = &TTLs{periods}
	}
}
