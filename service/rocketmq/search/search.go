// Package search finds the newest messages with a key or an ID in a partition that this broker leads. It reads only
// what the partition's key index leaves to read, which without an index is the whole time range.
package search

import (
	"bytes"
	"context"
	"errors"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/keyindex"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// A log can only be read forwards, so a range is read in windows, from the last to the first. Each window has twice the
// offsets of the previous one, within these bounds.
const (
	minWindow = 1 << 10
	maxWindow = 1 << 16
)

// Query selects messages. Brokers send it to each other as JSON, and the Result too.
type Query struct {
	Name string `json:"name"` // the name of the topic that the messages carry
	// Term is one of the keys of a message, or its ID.
	Term []byte `json:"term"`
	// Begin and End bound the store time in Unix milliseconds. Both are inclusive.
	Begin int64          `json:"begin"`
	End   int64          `json:"end"`
	Limit int            `json:"limit"`
	Host  netip.AddrPort `json:"host"` // the store host that the messages carry
}

// Message is a message that a search has found.
type Message struct {
	Time    int64  `json:"time"`
	Encoded []byte `json:"encoded"` // as in the response to a pull
}

// Result holds the messages of a search, newest first.
type Result struct {
	Messages []Message `json:"messages,omitempty"`
	// Incomplete means that matches may be missing for another reason than Query.Limit.
	Incomplete bool `json:"incomplete,omitempty"`
}

// maxBytes is the total size of messages that fits in a response.
const maxBytes = wire.MaxBody

// Truncate keeps as many of the first messages as the limit and the size of a response allow. It reports whether the
// result is then full.
func (r *Result) Truncate(limit int) (full bool) {
	size := 0
	for i, m := range r.Messages {
		if size += len(m.Encoded); i == limit || (size > maxBytes && i > 0) {
			r.Incomplete = r.Incomplete || i < limit
			r.Messages = slices.Delete(r.Messages, i, len(r.Messages))
			return true
		}
	}
	return len(r.Messages) == limit
}

// Size returns the bytes of the messages.
func (r *Result) Size() (bytes int) {
	for _, m := range r.Messages {
		bytes += len(m.Encoded)
	}
	return bytes
}

// Room limits the memory of a search.
type Room struct {
	// Free is how many bytes of messages the search may keep before it must call Reserve.
	Free int
	// Reserve waits for the memory of the largest result.
	Reserve func(context.Context) error
}

var errNoRoom = errors.New("the matches exceed Room.Free")

// Partition is a local replica that can be searched.
type Partition struct {
	Topic  *meta.Topic
	Number int32
	Log    *partition.Partition
	Index  *keyindex.Indexer
	// Slots is a semaphore. A search holds a slot while it reads one window, so long scans do not block short ones.
	Slots chan struct{}
}

// searcher is one search in progress.
type searcher struct {
	Partition
	Query
	Result
	room   Room
	end    int64 // the last stable offset at the start
	placed int64 // the offset that the term names if it is a records.PlaceID, or -1
}

// Search returns the committed messages that match a query. It fails unless a majority confirms that the replica leads.
// At the deadline, it returns what it has found so far.
func (p Partition) Search(ctx context.Context, q Query, room Room, deadline time.Time) (Result, error) {
	if err := p.Log.VerifyLeader(ctx); err != nil {
		return Result{}, err
	}
	s := &searcher{Partition: p, Query: q, room: room, end: p.Log.LastStableOffset(), placed: -1}
	ranges, err := s.ranges(ctx)
	if err != nil {
		return Result{}, err
	}
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err = s.read(limited, ranges)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		s.Incomplete, err = true, nil
	}
	return s.Result, err
}

// ranges returns the offsets to search, the most promising first.
func (s *searcher) ranges(ctx context.Context) ([]keyindex.Span, error) {
	if number, offset, ok := records.ParsePlaceID(string(s.Term), s.Topic.ID); ok && number == s.Number {
		s.placed = offset
	}
	from, below := s.Log.LogStart(), s.end
	var err error
	if s.Begin > 0 {
		if from, err = s.offsetAt(ctx, s.Begin); err != nil {
			return nil, err
		}
	}
	if s.End < math.MaxInt64 {
		if below, err = s.offsetAt(ctx, max(s.End+1, 0)); err != nil {
			return nil, err
		}
	}
	// Timestamps need not rise with the offsets, so the records after the first one that is too new may match too.
	below = max(from, below)
	return []keyindex.Span{{From: from, Below: below}, {From: below, Below: s.end}}, nil
}

// offsetAt returns the offset of the first record at or after a time, or else the end.
func (s *searcher) offsetAt(ctx context.Context, millis int64) (int64, error) {
	offset, _, _, err := s.Log.OffsetForTime(ctx, millis)
	if offset < 0 {
		return s.end, err
	}
	return min(offset, s.end), err
}

// read searches the ranges until the result is full.
func (s *searcher) read(ctx context.Context, ranges []keyindex.Span) error {
	// An ID that is derived from a record's place is not in the index.
	if 0 <= s.placed && s.placed < s.end {
		if _, err := s.readWindow(ctx, keyindex.Span{From: s.placed, Below: s.placed + 1}); err != nil ||
			len(s.Messages) > 0 {
			return err
		}
	}
	for _, within := range ranges {
		q := keyindex.Query{Terms: [][]byte{s.Term}, Within: within, Descending: true}
		for span := range s.Index.Spans(s.Topic, s.Number, s.Log, q) {
			for size := int64(minWindow); span.Below > max(span.From, s.Log.LogStart()); size = min(2*size, maxWindow) {
				window := keyindex.Span{From: max(span.From, span.Below-size), Below: span.Below}
				if full, err := s.readWindow(ctx, window); full || err != nil {
					return err
				}
				span.Below = window.From
			}
		}
	}
	return nil
}

// readWindow adds the newest matches in a range of offsets to the result, and reports whether the result is full.
func (s *searcher) readWindow(ctx context.Context, window keyindex.Span) (full bool, err error) {
	if full, err := s.tryWindow(ctx, window); !errors.Is(err, errNoRoom) {
		return full, err
	}
	if err := s.room.Reserve(ctx); err != nil {
		return false, err
	}
	s.room.Free = math.MaxInt
	return s.tryWindow(ctx, window)
}

// tryWindow is like readWindow, but fails with errNoRoom instead of waiting, because it holds a slot that the searches
// with memory need.
func (s *searcher) tryWindow(ctx context.Context, window keyindex.Span) (full bool, err error) {
	select {
	case s.Slots <- struct{}{}:
		defer func() { <-s.Slots }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	var found []Message // oldest first
	size, free := 0, max(0, s.room.Free-s.Size())
	// The decoder refers to the last batch, which a waiting search must not keep.
	decoder := records.Decoder{Topic: s.Name, TopicID: s.Topic.ID, Partition: s.Number, Host: s.Host}
	batches := partition.BatchIterator{Log: s.Log, End: s.end, ReadCommitted: true}
	for next := window.From; next < window.Below; {
		b, err := batches.Seek(ctx, next)
		if errors.Is(err, partition.ErrOffsetOutOfRange) && next < s.Log.LogStart() {
			next = s.Log.LogStart()
			continue
		}
		if err != nil {
			return false, err
		}
		if b == nil {
			break
		}
		if !b.Control && !b.Aborted && b.Data.MaxTimestamp() >= s.Begin {
			if err := record.ForEach(b.Data, record.Limits{}, func(r *record.Record) bool {
				if r.Offset < next || r.Offset >= window.Below {
					return r.Offset < next
				}
				if m, ok := s.match(&decoder, r); ok {
					found, size = append(found, m), size+len(m.Encoded)
				}
				// Keep one message more than fits, so that Truncate notices.
				for len(found) > s.Limit || (len(found) > 1 && size-len(found[0].Encoded) > maxBytes) {
					size -= len(found[0].Encoded)
					found[0], found = Message{}, found[1:]
				}
				return size <= free
			}); err != nil {
				return false, err
			}
		}
		if size > free {
			return false, errNoRoom
		}
		next = b.Last + 1
	}
	slices.Reverse(found)
	s.Messages = append(s.Messages, found...)
	return s.Truncate(s.Limit), nil
}

// match returns the message of a record if it matches the query.
func (s *searcher) match(decoder *records.Decoder, r *record.Record) (Message, bool) {
	if r.Timestamp < s.Begin || r.Timestamp > s.End || r.Offset < s.Log.Purged() {
		return Message{}, false
	}
	// Decoding is slow, so it is skipped unless the term occurs somewhere.
	occurs := r.Offset == s.placed || bytes.Contains(r.Key, s.Term)
	r.Headers(func(h record.Header) bool {
		occurs = occurs || bytes.Contains(h.Value, s.Term)
		return !occurs
	})
	if !occurs {
		return Message{}, false
	}
	m := decoder.Decode(r)
	matches := bytes.Equal(m.Properties.Get(wire.PropertyID), s.Term)
	keyindex.Words(r.Key, func(key []byte) bool {
		matches = matches || bytes.Equal(key, s.Term)
		return !matches
	})
	if !matches {
		return Message{}, false
	}
	if len(m.Body) > wire.MaxBody { // clients cannot receive it (rule R5)
		s.Incomplete = true
		return Message{}, false
	}
	m.StoreHost = s.Host
	return Message{r.Timestamp, m.Append(nil)}, true
}
