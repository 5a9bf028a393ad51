package queue

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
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
func (s *Service) Find(ctx context.Context, o Search) (found Searched, err error) {
	t, err := s.searchIn(&o)
	if err != nil {
		return found, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupPatience)
	defer cancel()
	if found, err = s.find(ctx, t, &o); err != nil {
		return Searched{}, s.explain(err, o.Queue)
	}
	return found, nil
}

// searchIn checks a request, and returns its topic.
func (s *Service) searchIn(o *Search) (*meta.Topic, error) {
	t, err := s.lookedUp(o.VHost, o.Queue, "searches for messages")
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

func (s *Service) find(ctx context.Context, t *meta.Topic, o *Search) (found Searched, err error) {
	began, size := time.Now(), 0
	c, err := s.cursorOf(ctx, t, o.Cursor)
	if err != nil {
		return found, err
	}
	o.narrow(c)
	for i := range c {
		for key := (meta.PartitionKey{Topic: t.ID, Partition: int32(i)}); c[i].left(); {
			q := scanQuestion{Selection: o.Selection, From: c[i].from, Below: c[i].below, Limit: o.Limit - len(found.Found), Body: o.Body}
			if o.Trace {
				q.Limit = 1 // each takes its time
			}
			a, err := s.inquire(ctx, key, lookupQuestion{Scan: &q})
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
			if len(found.Found) >= o.Limit || size >= findBytes || time.Since(began) >= s.lookups.time {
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

// tellStates sets the State of messages, which are in the order of their offsets.
func (l *lead) tellStates(found []Found) {
	if len(found) == 0 {
		return
	}
	offsets := make([]int64, len(found))
	for i := range found {
		offsets[i] = found[i].Offset
	}
	var places []ledger.Location
	l.view(func(book *ledger.Ledger) { places = book.Locate(offsets) })
	for i, p := range places {
		if found[i].State = stateNames[p.State]; p.Reason == ledger.ReasonForward {
			found[i].State = "forwarding"
		}
	}
}
