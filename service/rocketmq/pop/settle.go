package pop

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Stamp identifies one delivery of a message: 15 bits of the ledger's ID, and the number of deliveries. It is positive,
// and does not change with the message's invisible time.
type Stamp int32

// Deliveries returns how often the message has been delivered, including this time.
func (s Stamp) Deliveries() int32 { return int32(uint16(s)) }

func (l *ledger) stamp(st state) Stamp { return Stamp(l.id&(1<<15-1))<<16 | Stamp(st.deliveries) }

// Receipt names a delivery within its partition.
type Receipt struct {
	Offset int64
	Stamp  Stamp
}

// Outcome is what becomes of a delivery. Brokers send these values to each other.
type Outcome byte

const (
	Done     Outcome = iota // the message is never delivered again
	Later                   // the message becomes visible after Settlement.Invisible
	Unsent                  // the consumer has not received the message, so the delivery does not count
	outcomes                // their number
)

// Settlement ends or prolongs deliveries in one partition.
type Settlement struct {
	Key       meta.PartitionKey
	Group     string // the stored name
	Outcome   Outcome
	Invisible time.Duration
	Receipts  []Receipt
}

// settle applies a settlement, and reports for each receipt whether it was valid. It always logs an item, so that a
// deposed leader does not answer.
func (p *progress) settle(ctx context.Context, x *Settlement) (valid []bool, _ error) {
	valid = make([]bool, len(x.Receipts))
	p.mu.Lock()
	s := p.schedule
	if s == nil {
		p.mu.Unlock()
		return valid, p.l.Submit(func() []byte { return nil })(ctx)
	}

	// A message may become visible before the gateways ask again, or leave room in a ledger that was full.
	now := p.l.s.now()
	wakes := p.crowded || (x.Outcome != Done && x.Invisible < idleTime)
	for i, r := range x.Receipts {
		st, open := s.open[r.Offset]
		if !open { // An acknowledgement can be repeated.
			valid[i] = x.Outcome == Done && 0 <= r.Offset && r.Offset < s.next && r.Stamp>>16 == s.stamp(st)>>16
			continue
		}
		if valid[i] = st.deliveries > 0 && r.Stamp == s.stamp(st); !valid[i] { // rule R15
			continue
		}

		p.renewals.forget(r.Offset)
		if x.Outcome == Done {
			wakes = s.settle(r.Offset) || wakes
			continue
		}
		if x.Outcome == Unsent {
			st.deliveries--
		}
		st.due, st.holder = now+x.Invisible.Milliseconds(), 0
		s.put(r.Offset, st)
	}

	committed := p.flush()
	p.used()
	if wakes {
		p.wake()
	}
	p.mu.Unlock()
	return valid, committed(ctx)
}
