package inspect

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/leader"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// Search asks for messages of a queue or stream, settled ones too, as long as its log has them.
type Search struct {
	VHost, Queue string
	Selection    Selection
	Partition    *int32 // nil: all
	Offset       *int64 // only the message at this offset; nil: any
	Limit        int    // of messages; at least 1
	Body         int    // how many bytes of each body are wanted; negative: all
	Trace        bool   // tell what happened to each
	Cursor       string // of the Searched before
}

// Searched has the messages of one Search, by partition and offset.
type Searched struct {
	Found  []Found
	Read   int64  // how many messages were looked at
	Cursor string // a limit was reached: a Search with this cursor goes on
}

// findBytes is the size of the messages at which a Search takes no further step.
const findBytes = 8 << 20

// Find looks for messages. The queue and its consumers do not notice.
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
	t, err := s.searchable(o.VHost, o.Queue, "searches for messages")
	switch {
	case err != nil:
		return nil, err
	case o.Trace && !t.HasLedger():
		return nil, refusal.Errorf(refusal.Invalid, "'%s' is a stream: the broker does not know who has read its messages", o.Queue)
	case o.Partition != nil && (*o.Partition < 0 || int(*o.Partition) >= len(t.Partitions)):
		return nil, refusal.Errorf(refusal.Invalid, "'%s' has no partition %d", o.Queue, *o.Partition)
	}
	_, err = o.Selection.compile()
	return t, err
}

func (s *Inspector) find(ctx context.Context, t *meta.Topic, o *Search) (found Searched, err error) {
	began, size := time.Now(), 0
	c, err := s.cursorOf(ctx, t, o.Cursor)
	if err != nil {
		return found, err
	}
	o.narrow(c)
	for i := range c {
		for key := (meta.PartitionKey{Topic: t.ID, Partition: int32(i)}); c[i].left(); {
			q := scanRequest{Selection: o.Selection, From: c[i].from, Below: c[i].below, Limit: o.Limit - len(found.Found), Body: o.Body}
			if o.Trace {
				q.Limit = 1 // each takes its time
			}
			a, err := s.runStep(ctx, key, stepRequest{Scan: &q})
			if err != nil {
				return found, err
			}
			for _, f := range a.Scan.Found {
				if o.Trace {
					if f.History, err = s.history(ctx, key, f.Offset); err != nil {
						return found, err
					}
				}
				found.Found, size = append(found.Found, f), size+len(f.Key)+len(f.Properties)+len(f.Body)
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

// narrow leaves of a cursor what the partition and the offset allow.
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

// stateNames say how a message of a queue stands.
var stateNames = map[ledger.State]string{
	ledger.StateAbsent: "ready", ledger.StateNew: "ready", ledger.StateReady: "ready", ledger.StateBlocked: "waiting", ledger.StateDelayed: "delayed",
	ledger.StateUnacked: "held", ledger.StateDead: "dead", ledger.StateSettled: "settled",
}

// setStates sets the State of messages, which are in the order of their offsets.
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

// cursor has for each partition of a topic the offsets that a search has still to look at. Their ends are fixed when the search begins, so it ends
// however fast messages come.
type cursor []span

// span is the offsets from one on and below another.
type span struct{ from, below int64 }

func (s span) left() bool { return s.from < s.below }

// text is what a client gives back to go on: the topic's ID and the spans, as varints in base64. It is empty if nothing is left.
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

// cursorOf reads the text of a cursor. Without a text it asks where the partitions end now.
func (s *Inspector) cursorOf(ctx context.Context, t *meta.Topic, text string) (c cursor, err error) {
	if text != "" {
		return readCursor(t, text)
	}
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		if err := s.rpc.Flush(ctx, key); err != nil {
			return nil, err
		}
		a, err := s.runStep(ctx, key, stepRequest{End: true})
		if err != nil {
			return nil, err
		}
		c = append(c, span{0, a.End})
	}
	return c, nil
}

func readCursor(t *meta.Topic, text string) (c cursor, err error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	r := fields.Reader{Rest: b}
	ours := err == nil && slices.Equal(r.Bytes(len(t.ID)), t.ID[:])
	for ours && len(r.Rest) > 0 && !r.Bad {
		c = append(c, span{int64(min(r.Uvarint(), math.MaxInt64)), int64(min(r.Uvarint(), math.MaxInt64))})
	}
	if !ours || r.Bad || len(c) > len(t.Partitions) {
		return nil, refusal.Errorf(refusal.Invalid, "the cursor is not one of '%s'", topology.Name(t))
	}
	return c, nil
}
