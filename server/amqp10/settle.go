package amqp10

import (
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

type delivery = amqpconn.Delivery[outgoing]

// outcome is what a disposition asks for.
type outcome struct {
	kind        queue.Outcome
	annotations ledger.Annotations
	refused     error // why the annotations are not stored
}

// outcomeOf returns false for a state that does not end a delivery.
func outcomeOf(d *wire.Disposition) (o outcome, terminal bool) {
	o.kind = queue.Nacked // unless the state says more

	switch kind, fields := d.State.Descriptor(); kind {
	case wire.DescribesAccepted:
		o.kind = queue.Acked
	case wire.DescribesRejected:
		o.kind = queue.Rejected
	case wire.DescribesReleased:
	case wire.DescribesModified:
		if failed, undeliverable := fields.Field(0), fields.Field(1); undeliverable.IsTrue() {
			o.kind = queue.Rejected
		} else if failed.IsTrue() {
			o.kind = queue.Modified
		}
		o.annotations, o.refused = annotationsOf(fields.Field(2))
	case wire.DescribesTransactionalState:
		o.refused = errTransactions
	default:
		return o, d.Settled // the default outcome is released
	}
	return o, true
}

func annotationsOf(v wire.Value) (ledger.Annotations, error) {
	a := ledger.Annotations{}
	for key, value := range v.Entries() {
		a[key.Text()] = string(value)
	}
	if a.Size() > ledger.MaxRecordAnnotations {
		return nil, wire.Errorf(wire.ResourceLimitExceeded, "the annotations of an outcome have more than %d bytes",
			ledger.MaxRecordAnnotations)
	}
	if err := wire.CheckAnnotations(v); err != nil || len(a) == 0 {
		return nil, err
	}
	return a, nil
}

// disposition settles a range of deliveries, which may belong to several links.
func (s *session) disposition(fields wire.Value) error {
	d, err := wire.ReadDisposition(fields)
	result, terminal := outcomeOf(&d)
	if err != nil || !d.Receiver || !terminal {
		return err
	}
	c := s.c
	list := s.takeSettled(&d)
	for rest := list; len(rest) > 0; {
		o := rest[0].Consumer
		for c.numbers = c.numbers[:0]; len(rest) > 0 && rest[0].Consumer == o; rest = rest[1:] {
			c.numbers = append(c.numbers, rest[0].Number)
		}
		o.settle(result, c.numbers)
	}
	clear(list)
	c.settling = list[:0]
	return nil
}

// settle passes an outcome to the queue. If the broker has just closed the link, the messages are redelivered.
func (o *outgoing) settle(result outcome, numbers []uint64) {
	if result.annotations != nil {
		result.refused = o.consumer.CheckAnnotation()
	}
	if result.refused != nil {
		result.annotations = nil
		defer o.fail(result.refused)
	}
	o.consumer.Annotate(result.kind, result.annotations, numbers...)
}

func (s *session) takeSettled(d *wire.Disposition) []delivery {
	s.c.Mu.Lock()
	defer s.c.Mu.Unlock()
	if !d.Settled {
		s.sendDispositionLocked(&wire.Disposition{First: d.First, Last: d.Last, Settled: true, State: d.State})
	}
	// An ID stands for the nearest number that has the same low bits.
	widen := func(id uint32) int64 { return int64(s.nextDelivery) + int64(int32(id-uint32(s.nextDelivery))) }
	first, last := widen(d.First), widen(d.Last)
	if last < 0 {
		return nil
	}
	from, to := uint64(max(first, 0)), uint64(last)
	s.noteOutcomeLocked(from, to)

	list := s.unsettled.TakeRange(s.c.settling, from, to, nil)
	for i := range list {
		list[i].Consumer.held--
	}
	return list
}
