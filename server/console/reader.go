package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
)

// A log can only be read forwards, and the newest records of a topic are spread over many partitions. To list the
// newest records first, a merger reads each partition in windows, which are ranges of offsets. The first window is the
// last record, and each further window is a larger range just before the previous one. The merger always outputs the
// newest of the loaded records, and reads a partition's next window only when that partition's loaded records are used
// up. Reading forwards merges the partitions in the same way.

const (
	// readBytes bounds the bytes that one page reads, after decompression. tailBytes bounds one update of a live tail.
	readBytes = 64 << 20
	tailBytes = 16 << 20
	// fetchBytes limits the size of one fetch response. A response with a single batch may be larger.
	fetchBytes        = 8 << 20
	windowBytes       = 1 << 20
	minPartitionBytes = 16 << 10
	readTime          = 5 * time.Second
)

// span is the offset range [low, high) of one partition that a merger has not read yet.
type span struct {
	partition, leader int32
	low, high         int64
	began             int64     // the position before the first read
	loaded            []Message // read but not yet returned, in output order

	// When reading backwards, arrival uses floors, and keeps its result for the record arrivalOf.
	floors    []floor
	arrivalOf *Message
	arrived   time.Time

	// If narrowed is set, only the records at these sorted offsets can match.
	narrowed bool
	only     []int64

	// When reading backwards, one window may need several fetches.
	window     int64 // the width of the window in offsets
	from, next int64 // the window's first offset, and the next offset to fetch (-1 between windows)
	found      []*kgo.Record
	bytes      int
	maxBytes   int32 // the size limit of the next fetch
}

// merger reads the records of several partitions in timestamp order.
type merger struct {
	fetcher
	backwards bool
	limit     int
	match     func(*kgo.Record) bool // nil matches every record
	decoder   *decoder
	indent    bool // the page indents JSON values
	spans     []*span
	scanned   int64 // the number of offsets examined
}

func (m *merger) add(partition, leader int32, low, high int64) {
	s := &span{partition: partition, leader: leader, low: low, high: high, window: 1, next: -1, maxBytes: minPartitionBytes}
	s.began = m.position(s)
	m.spans = append(m.spans, s)
}

// position returns the offset at which the next page continues in a partition. When reading forwards, this is the
// offset of the next record to show. When reading backwards, it is that offset plus one.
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

// more reports whether records may be left.
func (m *merger) more() bool {
	return slices.ContainsFunc(m.spans, func(s *span) bool { return len(s.loaded) > 0 || s.low < s.high })
}

// read returns up to m.limit records. If it reaches the byte or time limit first, it returns the records found so far
// and sets the result `stopped`.
func (m *merger) read(ctx context.Context, problems *Partial) (out []Message, stopped bool, err error) {
	out = []Message{}
	deadline := time.Now().Add(readTime)
	for len(out) < m.limit {
		var dry []*span
		var best *span
		for _, s := range m.spans {
			m.skipToMatch(s)
			switch {
			case len(s.loaded) == 0 && s.low < s.high:
				dry = append(dry, s)
			case len(s.loaded) > 0 && (best == nil || m.before(s, best)):
				best = s
			}
		}
		if len(dry) > 0 && m.budget.Load() > 0 && !m.decoder.searchedEnough() && time.Now().Before(deadline) {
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

// before reports whether the next loaded record of one span is output before that of another.
func (m *merger) before(a, b *span) bool {
	order := cmp.Or(a.loaded[0].Time.Compare(b.loaded[0].Time), cmp.Compare(a.partition, b.partition))
	if m.backwards {
		return cmp.Or(a.arrival().Compare(b.arrival()), order) > 0
	}
	return order < 0
}

// fill fetches once for each span. A partition that fails is skipped, but a missing permission fails the whole read.
func (m *merger) fill(ctx context.Context, dry []*span, problems *Partial) error {
	requests := make([]fetchRequest, len(dry))
	for i, s := range dry {
		switch {
		case !m.backwards:
			requests[i] = fetchRequest{offset: s.low, keepFrom: s.low}
		case s.next < 0:
			s.from = max(s.low, s.high-s.window)
			// The fetch returns the whole batch that contains s.from, so keep that batch's earlier records too.
			requests[i] = fetchRequest{offset: s.from, keepFrom: s.low}
		default:
			requests[i] = fetchRequest{offset: s.next, keepFrom: s.next}
		}
		requests[i].partition, requests[i].leader, requests[i].maxBytes = s.partition, s.leader, s.maxBytes
	}
	for i, got := range m.fetch(ctx, requests) {
		s := dry[i]
		switch {
		case operations.Refused(got.err):
			return operations.BrokerError("topic "+m.topic, got.err, "")
		case errors.Is(got.err, errBudget):
		case got.err != nil:
			problems.note(operations.BrokerError(fmt.Sprintf("partition %d is left out", s.partition), got.err, ""))
			s.low, s.high = m.position(s), m.position(s)
		case got.noRoom:
			s.maxBytes = min(8*s.maxBytes, fetchBytes)
		case m.backwards:
			m.takeBackwards(s, got)
		default:
			next := min(got.next, s.high)
			m.scanned += next - s.low
			if rest := m.load(s, m.candidates(got.records, s.high)); len(rest) > 0 {
				next = rest[0].Offset
			}
			s.low, s.maxBytes = next, min(8*s.maxBytes, windowBytes)
		}
	}
	return nil
}

// candidates drops the records that are known not to match without decoding them.
func (m *merger) candidates(records []*kgo.Record, high int64) []*kgo.Record {
	return slices.DeleteFunc(records, func(r *kgo.Record) bool {
		return r.Offset >= high || (m.match != nil && !m.hasSchema(r) && !m.match(r))
	})
}

func (m *merger) hasSchema(r *kgo.Record) bool {
	return m.decoder != nil && (m.decoder.applies(valuePayload(r)) || m.decoder.applies(keyPayload(r)))
}

// load adds the matching candidates to s.loaded, until it has a page or the search has decoded enough. The candidates
// are in output order, so the span can continue with those that are returned.
func (m *merger) load(s *span, candidates []*kgo.Record) (rest []*kgo.Record) {
	for i, r := range candidates {
		undecided := m.match != nil && m.hasSchema(r)
		switch {
		case len(s.loaded) == m.limit:
			return candidates[i:]
		case undecided && m.decoder.searchedEnough():
			m.scanned -= int64(len(candidates) - i)
			return candidates[i:]
		case !undecided || m.match(r):
			message := messageOf(r, m.valueBytes(), listedHeaders)
			message.key, message.value = m.decoder.keep(keyPayload(r)), m.decoder.keep(valuePayload(r))
			s.loaded = append(s.loaded, message)
		}
	}
	return nil
}

// takeBackwards adds fetched records to the current window. Once the window has been read completely, it moves the
// window's records to s.loaded, newest first.
func (m *merger) takeBackwards(s *span, got fetched) {
	if len(got.records) > 0 {
		s.from = min(s.from, got.records[0].Offset)
	}
	s.found, s.bytes, s.next = append(s.found, m.candidates(got.records, s.high)...), s.bytes+got.bytes, got.next
	if s.next < s.high {
		s.maxBytes = min(8*s.maxBytes, windowBytes)
		// If these records are larger than estimated, restart with a narrow window.
		if s.bytes > 4*windowBytes && s.window > 1 {
			s.window, s.next, s.found, s.bytes = 1, -1, nil, 0
		}
		return
	}
	perOffset := max(1, int64(s.bytes)/max(1, min(s.next, s.high+s.window)-s.from))
	read := s.high - s.from
	m.scanned += read
	s.high = s.from
	slices.Reverse(s.found)
	if rest := m.load(s, s.found); len(rest) > 0 {
		s.high = rest[0].Offset + 1
	}
	s.window = max(1, min(8*read, windowBytes/perOffset))
	if m.match == nil {
		s.window = min(s.window, int64(m.limit))
	}
	s.maxBytes = int32(min(max(2*s.window*perOffset, minPartitionBytes), windowBytes))
	s.next, s.found, s.bytes = -1, nil, 0
}

// valueBytes returns how much of each value the page shows.
func (m *merger) valueBytes() int {
	if m.indent {
		return indentedBytes
	}
	return listedBytes
}
