package inspect

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/keyindex"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Selection selects messages. A message must match every field that is set.
type Selection struct {
	Key        []byte   `json:"key"`             // the record key; nil for any
	MessageIDs []string `json:"ids,omitempty"`   // matched against the property or header message_id
	Condition  string   `json:"sql,omitempty"`   // in the syntax of x-filter-sql
	Since      int64    `json:"since,omitempty"` // the earliest record time in Unix ms
	Until      int64    `json:"until,omitempty"` // the exclusive end of the time range; 0 for none

	Body *BodySearch `json:"body,omitempty"` // An older leader ignores it.
}

// BodySearch selects the messages whose body contains a text, ignoring case. It also selects the messages that the
// caller must decode before it can search them.
type BodySearch struct {
	Text string `json:"text"`
	// A message may be encoded if its body begins with one of FirstBytes, or if its properties mention Header.
	FirstBytes []byte `json:"first_bytes,omitempty"`
	Header     []byte `json:"header,omitempty"`
}

func (b *BodySearch) mayBeEncoded(m *message.Message) bool {
	return (len(m.Body) > 0 && slices.Contains(b.FirstBytes, m.Body[0])) ||
		(len(b.Header) > 0 && bytes.Contains(m.Properties, b.Header))
}

// terms returns the key or the IDs by which a key index can narrow the search.
func (s *Selection) terms() (terms [][]byte) {
	if s.Key != nil {
		return [][]byte{s.Key}
	}
	for _, id := range s.MessageIDs {
		terms = append(terms, []byte(id))
	}
	return terms
}

// maxMessageIDs bounds the IDs of a Selection.
const maxMessageIDs = 10_000

// selector is a compiled Selection. It is not safe for concurrent use.
type selector struct {
	*Selection
	ids    map[string]bool
	filter *router.Filter
	text   []byte // of Body, in lower case
}

// compile returns a *refusal.Error if the selection is invalid.
func (s *Selection) compile() (x *selector, err error) {
	if len(s.MessageIDs) > maxMessageIDs {
		return nil, refusal.Errorf(refusal.Invalid, "%d message IDs, the limit is %d", len(s.MessageIDs), maxMessageIDs)
	}
	x = &selector{Selection: s, ids: map[string]bool{}}
	for _, id := range s.MessageIDs {
		x.ids[id] = true
	}
	if s.Body != nil {
		x.text = bytes.ToLower([]byte(s.Body.Text))
	}
	if s.Condition != "" {
		if x.filter, err = router.NewFilter(fieldtable.Table{router.SQLArgument: s.Condition}); err != nil {
			return nil, refusal.Errorf(refusal.Invalid, "the condition is not understood: %v", errors.Unwrap(err))
		}
	}
	return x, nil
}

// matchesRecord checks the conditions that do not need the parsed message.
func (x *selector) matchesRecord(r *record.Record) bool {
	if x.Key != nil && !hasKey(r, x.Key) {
		return false
	}
	return (x.Since == 0 || r.Timestamp >= x.Since) && (x.Until == 0 || r.Timestamp < x.Until)
}

func hasKey(r *record.Record, wanted []byte) bool {
	if !bytes.Contains(r.Key, wanted) {
		return false
	}
	var first []byte
	r.Headers(func(h record.Header) bool {
		first = h.Key
		return false
	})
	return message.HasKey(r.Key, string(first), wanted)
}

func (x *selector) matches(m *message.Message) bool {
	return (len(x.ids) == 0 || x.hasID(m)) && (x.filter == nil || x.filter.Match(m)) && x.matchesBody(m)
}

func (x *selector) matchesBody(m *message.Message) bool {
	return x.Body == nil || x.Body.mayBeEncoded(m) || bytes.Contains(bytes.ToLower(m.Body), x.text)
}

func (x *selector) hasID(m *message.Message) bool {
	if id := message.Property(m.Properties, "message_id"); id != nil && x.ids[string(id)] {
		return true
	}
	id, ok := message.HeaderText(m.Properties, "message_id") // Kafka records have only headers
	return ok && x.ids[id]
}

// Found is a message that a search has found.
type Found struct {
	Partition  int32  `json:"partition"`
	Offset     int64  `json:"offset"`
	Time       int64  `json:"time"` // the record time in Unix ms
	Key        []byte `json:"key"`  // the record key
	Exchange   []byte `json:"exchange"`
	RoutingKey []byte `json:"routing_key"`
	Properties []byte `json:"properties"`
	Body       []byte `json:"body"`
	Sections   []byte `json:"sections,omitempty"`
	Size       int    `json:"size"`             // the size of the whole body, even if Body is truncated
	Letter     bool   `json:"letter,omitempty"` // the message was dead-lettered

	State   string   `json:"state,omitempty"`   // empty for a stream; see stateNames for the values
	History *History `json:"history,omitempty"` // only with Search.Trace
}

// scanRequest asks for the next messages that match a selection.
type scanRequest struct {
	Selection Selection `json:"selection"`
	From      int64     `json:"from"`
	Below     int64     `json:"below"`
	Limit     int       `json:"limit"`
	Body      int       `json:"body"`              // the bytes to return of each body; negative for all
	Waiting   bool      `json:"waiting,omitempty"` // only messages of a queue that wait for a consumer
	Mover     uint64    `json:"mover,omitempty"`   // claims the partition for this mover

	Uncommitted bool `json:"uncommitted,omitempty"` // see Search.Uncommitted
}

type scanResponse struct {
	Found []Found `json:"found,omitempty"`
	Next  int64   `json:"next,omitempty"` // the first offset that was not examined
	Read  int64   `json:"read,omitempty"` // the number of messages examined
}

// A step ends when it reaches one of these limits.
const (
	scanMessages = 1000
	scanBytes    = 4 << 20
	scanTime     = time.Second
)

// clockSteps is how far, in ms, the timestamps of a log with LogAppendTime can step back when its leader changes.
const clockSteps = 60_000

// scanner reads a log for one step. It uses its own buffer, so it does not evict the batches that the leader caches for
// consumers.
type scanner struct {
	scanResponse
	log      *partition.Partition
	q        *scanRequest
	selector *selector
	parser   message.Parser
	below    int64
	only     []int64 // if q.Waiting is set, the remaining offsets to examine
	bytes    int     // the total size of the messages found
}

func (at *localPartition) scan(ctx context.Context, q *scanRequest) (scanResponse, error) {
	selector, err := q.Selection.compile()
	if err != nil {
		return scanResponse{}, err
	}
	parser := message.Parser{Queue: topology.Name(at.topic), Partition: at.key.Partition}
	r := &scanner{log: at.log, q: q, selector: selector, parser: parser}
	r.Next, r.below = max(q.From, 0), min(q.Below, at.end(q.Uncommitted))
	rest := q.Below // where the next step begins if this one reaches r.below
	if q.Waiting {
		if r.only, rest, err = at.waiting(ctx, q); err != nil {
			return scanResponse{}, err
		}
	} else if q.Selection.Since > 0 && q.From == 0 {
		if r.Next, err = leader.ResolveStart(ctx, at.log, rpc.FromTime, q.Selection.Since); err != nil {
			return scanResponse{}, err
		}
	}
	if err := at.s.acquireSlot(ctx); err != nil {
		return scanResponse{}, err
	}
	defer at.s.releaseSlot()
	err = r.read(ctx, at.s.Keys.Spans(at.topic, at.key.Partition, at.log,
		keyindex.Query{Terms: q.Selection.terms(), Within: keyindex.Span{From: r.Next, Below: r.below}}))
	if r.Next >= r.below {
		r.Next = rest
	}
	at.s.Totals.Scanned.Add(r.Read)
	if at.leadership != nil && !q.Waiting {
		setStates(at.leadership, r.Found)
	}
	return r.scanResponse, err
}

func (r *scanner) full() bool {
	return len(r.Found) >= min(r.q.Limit, scanMessages) || r.bytes >= scanBytes
}

// seek advances to the next wanted offset, and reports whether there is one.
func (r *scanner) seek() bool {
	r.Next = max(r.Next, r.log.LogStart())
	if r.q.Waiting {
		i, _ := slices.BinarySearch(r.only, r.Next)
		r.only, r.Next = r.only[i:], r.below
		if len(r.only) > 0 {
			r.Next = r.only[0]
		}
	}
	return r.Next < r.below
}

// read examines the batches that overlap the given ranges, which hold all records that can match.
func (r *scanner) read(ctx context.Context, spans iter.Seq[keyindex.Span]) error {
	var began time.Time
	batches := partition.BatchIterator{Log: r.log, End: r.log.LastStableOffset(), ReadCommitted: true}
	if r.q.Uncommitted {
		batches.End, batches.ReadCommitted = r.log.HighWatermark(), false
	}
	for span := range spans {
		if began.IsZero() {
			began = time.Now()
		}
		r.Next = max(r.Next, span.From)
		if err := r.readBelow(ctx, &batches, span.Below, began); err != nil || r.Next < span.Below {
			return err
		}
	}
	r.Next = max(r.Next, r.below)
	return nil
}

// readBelow examines whole batches until r.Next reaches the offset end, or the step reaches a limit.
func (r *scanner) readBelow(ctx context.Context, batches *partition.BatchIterator, end int64, began time.Time) error {
	for r.seek() && r.Next < end && !r.full() && time.Since(began) < scanTime && ctx.Err() == nil {
		b, err := batches.Seek(ctx, r.Next)
		if errors.Is(err, partition.ErrOffsetOutOfRange) {
			continue // retention has deleted the offset, and seek skips it
		}
		if err != nil {
			return err
		}
		since, until := r.q.Selection.Since, r.q.Selection.Until
		if b == nil || (until > 0 && r.log.Config().LogAppendTime && b.Data.MaxTimestamp() > until+clockSteps) {
			r.Next = r.below
			continue
		}
		whole := true
		if !b.Control && !b.Aborted && (since == 0 || b.Data.MaxTimestamp() >= since) {
			err = record.ForEach(b.Data, record.Limits{}, func(rec *record.Record) bool {
				// Evaluating the filter on one large batch can exceed scanTime, so check the time for each record.
				late := r.selector.filter != nil && r.Read > 0 && (ctx.Err() != nil || time.Since(began) >= scanTime)
				whole = !late && r.visit(rec)
				return whole
			})
			if err != nil {
				return refusal.Errorf(refusal.Unavailable, "the batch at offset %d cannot be read: %v", b.First, err)
			}
		}
		if whole {
			r.Next = max(r.Next, b.Last+1)
		}
	}
	return ctx.Err()
}

// visit adds a record to the result if it matches. It returns false if the step ends before this record.
func (r *scanner) visit(rec *record.Record) bool {
	if rec.Offset < r.Next {
		return true
	}
	if r.Next = rec.Offset; r.full() || rec.Offset >= r.below {
		return false
	}
	r.Next++
	if _, waits := slices.BinarySearch(r.only, rec.Offset); r.q.Waiting && !waits {
		return true
	}
	r.Read++
	if !r.selector.matchesRecord(rec) {
		return true
	}
	m := r.parser.Parse(rec)
	if !r.selector.matches(&m) {
		return true
	}
	body := m.Body
	if r.q.Body >= 0 {
		body = body[:min(len(body), r.q.Body)]
	}
	r.bytes += len(rec.Key) + len(m.Properties) + len(m.Sections) + len(body)
	r.Found = append(r.Found, Found{
		Partition: r.parser.Partition, Offset: rec.Offset, Time: rec.Timestamp, Key: bytes.Clone(rec.Key), Exchange: []byte(m.Exchange),
		RoutingKey: []byte(m.RoutingKey), Properties: bytes.Clone(m.Properties), Body: bytes.Clone(body),
		Sections: bytes.Clone(m.Sections), Size: len(m.Body), Letter: m.Letter,
	})
	return true
}
