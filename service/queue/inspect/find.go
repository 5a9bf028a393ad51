package inspect

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Search is a request to find messages in the log of a queue or stream, including those that are already settled.
type Search struct {
	VHost, Queue string
	Selection    Selection
	Partition    *int32 // nil for all partitions
	Offset       *int64 // if not nil, only the message at this offset
	Limit        int    // the maximum number of messages; at least 1
	Body         int    // the bytes to return of each body; negative for all
	Trace        bool   // also return the history of each message
	Cursor       string // from the previous result
	// Uncommitted includes the records of open and aborted Kafka transactions.
	Uncommitted bool
	// Reserve is optional, and is called once before the messages exceed FreeBytes. Its error ends the search.
	Reserve   func() error
	FreeBytes int
}

// Searched is the result of a Search, ordered by partition and offset.
type Searched struct {
	Found  []Found
	Read   int64  // the number of messages examined
	Cursor string // set if a limit was reached; pass it to the next Search to continue
}

// findBytes is the total size of messages at which a Search stops.
const findBytes = 8 << 20

// Find searches for messages. It does not affect the queue or its consumers.
func (s *Inspector) Find(ctx context.Context, o Search) (found Searched, err error) {
	t, err := s.checkSearch(&o)
	if err != nil {
		return found, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if found, err = s.find(ctx, t, &o); err != nil {
		return Searched{}, rpc.Explain(err, o.Queue)
	}
	return found, nil
}

// checkSearch checks a request, and returns its topic.
func (s *Inspector) checkSearch(o *Search) (*meta.Topic, error) {
	t, err := topology.LookupReadable(s.Node.Image(), o.VHost, o.Queue, "")
	switch {
	case err != nil:
		return nil, err
	case o.Trace && !t.HasLedger():
		return nil, refusal.Errorf(refusal.Invalid,
			"'%s' is a stream: the broker does not know who has read its messages", o.Queue)
	case o.Partition != nil && (*o.Partition < 0 || int(*o.Partition) >= len(t.Partitions)):
		return nil, refusal.Errorf(refusal.Invalid, "'%s' has no partition %d", o.Queue, *o.Partition)
	}
	_, err = o.Selection.compile()
	return t, err
}

func (s *Inspector) find(ctx context.Context, t *meta.Topic, o *Search) (found Searched, err error) {
	began, size := time.Now(), 0
	c, err := s.cursorOf(ctx, t, o.Cursor, o.Uncommitted)
	if err != nil {
		return found, err
	}
	o.narrow(c)
	for i := range c {
		for key := (meta.PartitionKey{Topic: t.ID, Partition: int32(i)}); c[i].left(); {
			q := scanRequest{
				Selection: o.Selection, From: c[i].from, Below: c[i].below,
				Limit: o.Limit - len(found.Found), Body: o.Body, Uncommitted: o.Uncommitted,
			}
			if o.Trace {
				q.Limit = 1 // each trace can take seconds
			}
			a, err := s.runStep(ctx, key, stepRequest{Scan: &q})
			if err != nil {
				return found, err
			}

			// Hold no messages while waiting for their memory, and repeat the step instead.
			if reserve := o.Reserve; reserve != nil && size+sizeOf(a.Scan.Found...) > o.FreeBytes {
				o.Reserve = nil
				if err := reserve(); err != nil {
					return found, err
				}
				continue
			}

			for _, f := range a.Scan.Found {
				if o.Trace {
					if f.History, err = s.history(ctx, key, f.Offset); err != nil {
						return found, err
					}
				}
				found.Found = append(found.Found, f)
				size += sizeOf(f)
			}
			c[i].from, found.Read = a.Scan.Next, found.Read+a.Scan.Read
			if len(found.Found) >= o.Limit || size >= findBytes || time.Since(began) >= s.time {
				found.Cursor = c.text(t)
				return found, nil
			}
		}
	}
	return found, nil
}

func sizeOf(messages ...Found) (size int) {
	for _, f := range messages {
		size += len(f.Key) + len(f.Properties) + len(f.Sections) + len(f.Body)
	}
	return size
}

// narrow restricts a cursor to the requested partition and offset.
func (o *Search) narrow(c cursor) {
	for i := range c {
		if o.Partition != nil && int(*o.Partition) != i {
			c[i] = span{}
		}
		if o.Offset != nil {
			c[i] = span{max(c[i].from, *o.Offset), min(c[i].below-1, *o.Offset) + 1}
		}
	}
}

// stateNames are the values of Found.State.
var stateNames = map[ledger.State]string{
	ledger.StateAbsent: "ready", ledger.StateNew: "ready", ledger.StateReady: "ready", ledger.StateBlocked: "waiting", ledger.StateDelayed: "delayed",
	ledger.StateUnacked: "held", ledger.StateDead: "dead", ledger.StateSettled: "settled",
}

// setStates sets the State of messages, which must be sorted by offset.
func setStates(l *leader.Leadership, found []Found) {
	if len(found) == 0 {
		return
	}
	offsets := make([]int64, len(found))
	for i := range found {
		offsets[i] = found[i].Offset
	}
	var places []ledger.Location
	l.View(func(state *ledger.Ledger) { places = state.Locate(offsets) })
	for i, p := range places {
		if found[i].State = stateNames[p.State]; p.Reason == ledger.ReasonForward {
			found[i].State = "forwarding"
		}
	}
}

// cursor holds the range of offsets that remains to be searched in each partition. The end of each range is fixed when
// the search begins, so the search finishes even while new messages arrive.
type cursor []span

// span is a half-open range of offsets.
type span struct{ from, below int64 }

func (s span) left() bool { return s.from < s.below }

// text encodes a cursor for the client: the topic ID and the spans as varints, in base64. It is empty if nothing
// remains.
func (c cursor) text(t *meta.Topic) string {
	if !slices.ContainsFunc(c, span.left) {
		return ""
	}
	b := slices.Clone(t.ID[:])
	for _, s := range c {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.from)), uint64(s.below))
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// cursorOf decodes a cursor. If text is empty, it returns a new cursor that covers each partition up to its current
// end.
func (s *Inspector) cursorOf(ctx context.Context, t *meta.Topic, text string, uncommitted bool) (c cursor, err error) {
	if text != "" {
		return readCursor(t, text)
	}
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		if err := s.rpc.Flush(ctx, key); err != nil {
			return nil, err
		}
		a, err := s.runStep(ctx, key, stepRequest{End: true, Uncommitted: uncommitted})
		if err != nil {
			return nil, err
		}
		c = append(c, span{0, a.End})
	}
	return c, nil
}

func readCursor(t *meta.Topic, text string) (c cursor, err error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	r := binfields.Reader{Rest: b}
	ours := err == nil && slices.Equal(r.Bytes(len(t.ID)), t.ID[:])
	for ours && len(r.Rest) > 0 && !r.Bad {
		c = append(c, span{int64(min(r.Uvarint(), math.MaxInt64)), int64(min(r.Uvarint(), math.MaxInt64))})
	}
	if !ours || r.Bad || len(c) > len(t.Partitions) {
		return nil, refusal.Errorf(refusal.Invalid, "the cursor is not one of '%s'", topology.Name(t))
	}
	return c, nil
}
