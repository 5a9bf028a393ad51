package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/operations"
)

// A log can only be read forwards, and the newest records of a topic lie in many partitions. So a merger reads each partition in windows: first its last
// record, then more and more before it. It takes the next record from the partition whose next one is the newest, and reads a further window only of
// a partition that has run dry. It reads forwards in the same way.

const (
	// readBytes bounds what one page reads, after decompression. tailBytes does so for an update of a live tail.
	readBytes = 64 << 20
	tailBytes = 16 << 20
	// fetchBytes bounds one answer of a broker, unless it is a single batch.
	fetchBytes     = 8 << 20
	windowBytes    = 1 << 20
	leastPartBytes = 16 << 10
	readTime       = 5 * time.Second
)

// span is the part of one partition that a merger has not read yet: the offsets from low to before high.
type span struct {
	partition, leader int32
	low, high         int64
	began             int64     // the position before the first read
	loaded            []Message // read and not taken yet, in the order in which they are taken

	// A window that is read backwards may take several fetches.
	window     int64 // offsets
	from, next int64 // where the window begins, and its next fetch; next < 0: none has begun
	found      []*kgo.Record
	bytes      int
	maxBytes   int32 // of its next fetch
}

// merger reads the records of several partitions in the order of their times.
type merger struct {
	fetcher
	backwards bool
	limit     int
	match     func(*kgo.Record) bool // nil: all
	spans     []*span
	scanned   int64 // offsets
}

func (m *merger) add(partition, leader int32, low, high int64) {
	s := &span{partition: partition, leader: leader, low: low, high: high, window: 1, next: -1, maxBytes: leastPartBytes}
	s.began = m.position(s)
	m.spans = append(m.spans, s)
}

// position is where the next page goes on: the offset behind its first record if it is read backwards, and else the offset of that record.
func (m *merger) position(s *span) int64 {
	switch {
	case len(s.loaded) > 0 && m.backwards:
		return s.loaded[0].Offset + 1
	case len(s.loaded) > 0:
		return s.loaded[0].Offset
	case m.backwards:
		return s.high
	}
	return s.low
}

// more says whether records may be left.
func (m *merger) more() bool {
	return slices.ContainsFunc(m.spans, func(s *span) bool { return len(s.loaded) > 0 || s.low < s.high })
}

// read returns up to limit records. If the budget ends before, it returns those that it has found, and stopped is true.
func (m *merger) read(ctx context.Context, problems *Partial) (out []Message, stopped bool, err error) {
	out = []Message{}
	deadline := time.Now().Add(readTime)
	for len(out) < m.limit {
		var dry []*span
		var best *span
		for _, s := range m.spans {
			switch {
			case len(s.loaded) == 0 && s.low < s.high:
				dry = append(dry, s)
			case len(s.loaded) > 0 && (best == nil || m.before(&s.loaded[0], &best.loaded[0])):
				best = s
			}
		}
		if len(dry) > 0 && m.budget.Load() > 0 && time.Now().Before(deadline) {
			if err := m.fill(ctx, dry, problems); err != nil {
				return nil, false, err
			}
			continue
		}
		stopped = stopped || len(dry) > 0
		if best == nil {
			break
		}
		out, best.loaded = append(out, best.loaded[0]), best.loaded[1:]
	}
	return out, stopped, nil
}

func (m *merger) before(a, b *Message) bool {
	order := cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Partition, b.Partition))
	return (order > 0) == m.backwards
}

// fill fetches once for each span. A partition that fails is left out, unless the visitor may not read the topic.
func (m *merger) fill(ctx context.Context, dry []*span, problems *Partial) error {
	wishes := make([]wish, len(dry))
	for i, s := range dry {
		switch {
		case !m.backwards:
			wishes[i] = wish{offset: s.low, keepFrom: s.low}
		case s.next < 0:
			s.from = max(s.low, s.high-s.window)
			wishes[i] = wish{offset: s.from, keepFrom: s.low} // the first batch may begin earlier, and is read anyway
		default:
			wishes[i] = wish{offset: s.next, keepFrom: s.next}
		}
		wishes[i].partition, wishes[i].leader, wishes[i].maxBytes = s.partition, s.leader, s.maxBytes
	}
	for i, got := range m.fetch(ctx, wishes) {
		s := dry[i]
		switch {
		case operations.Refused(got.err):
			return operations.BrokerError("topic "+m.topic, got.err, "")
		case errors.Is(got.err, errBudget):
		case got.err != nil:
			problems.note(operations.BrokerError(fmt.Sprintf("partition %d is left out", s.partition), got.err, ""))
			s.low, s.high = m.position(s), m.position(s)
		case got.crowded:
			s.maxBytes = min(8*s.maxBytes, fetchBytes)
		case m.backwards:
			m.takeBackwards(s, got)
		default:
			next := min(got.next, s.high)
			m.scanned += next - s.low
			found := m.matching(got.records, s.high)
			if len(found) > m.limit {
				found, next = found[:m.limit], found[m.limit].Offset
			}
			s.low, s.loaded, s.maxBytes = next, listed(found), min(8*s.maxBytes, windowBytes)
		}
	}
	return nil
}

func (m *merger) matching(records []*kgo.Record, high int64) []*kgo.Record {
	return slices.DeleteFunc(records, func(r *kgo.Record) bool { return r.Offset >= high || (m.match != nil && !m.match(r)) })
}

// takeBackwards adds what a fetch brought to the window, and loads the window when it is whole.
func (m *merger) takeBackwards(s *span, got fetched) {
	if len(got.records) > 0 {
		s.from = min(s.from, got.records[0].Offset)
	}
	s.found, s.bytes, s.next = append(s.found, m.matching(got.records, s.high)...), s.bytes+got.bytes, got.next
	if s.next < s.high {
		s.maxBytes = min(8*s.maxBytes, windowBytes)
		if s.bytes > 4*windowBytes && s.window > 1 { // these records are larger than the later ones: begin again with a narrow window
			s.window, s.next, s.found, s.bytes = 1, -1, nil, 0
		}
		return
	}
	perOffset := max(1, int64(s.bytes)/max(1, min(s.next, s.high+s.window)-s.from))
	read := s.high - s.from
	m.scanned += read
	if s.high = s.from; len(s.found) > m.limit {
		s.found = s.found[len(s.found)-m.limit:]
		s.high = s.found[0].Offset
	}
	s.loaded = listed(s.found)
	slices.Reverse(s.loaded)
	s.window = max(1, min(8*read, windowBytes/perOffset))
	if m.match == nil {
		s.window = min(s.window, int64(m.limit))
	}
	s.maxBytes = int32(min(max(2*s.window*perOffset, leastPartBytes), windowBytes))
	s.next, s.found, s.bytes = -1, nil, 0
}
