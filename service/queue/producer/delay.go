package producer

import (
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// applyDelays applies the delay headers of a message to its targets. Each target that must delay the message gets a
// copy with the delivery time. A stream cannot delay messages, so it is replaced by its %DELAY% queue.
func (s *Producers) applyDelays(vhost string, m *message.Message, to []router.Target) error {
	if m.Letter {
		s.delayDeadLetter(vhost, m, to)
		return nil
	}
	// The key is whether x-delay applies to a target. The value is the delayed copy of m, or nil if m is not delayed.
	versions := map[bool]*message.Message{}
	for i := range to {
		x := to[i].Delays || options.ReadsDelays(to[i].Topic)
		version, known := versions[x]
		if !known {
			at, err := s.deliverAt(m, x)
			if err != nil {
				return err
			}
			if at > 0 {
				version = m.Delay(at)
			}
			versions[x] = version
		}
		if version == nil || to[i].Refused != nil {
			continue
		}
		to[i].Message = version
		if err := s.topology.RedirectDelayed(vhost, to[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// delayDeadLetter does the work of applyDelays for a dead-lettered message. Such a message is delayed only if it has
// the header x-delay and passes through a delayed exchange. If the delay cannot be applied, the message is delivered
// immediately rather than lost.
func (s *Producers) delayDeadLetter(vhost string, m *message.Message, to []router.Target) {
	delay := m.XDelay()
	applies := delay > 0 && slices.ContainsFunc(to, func(t router.Target) bool { return t.Delays })
	if !applies {
		return
	}
	now, _ := s.Clock()
	if start, err := s.StartTime(s.Ctx); err == nil {
		now = start.UnixMilli() + 1 // rounded up
	}
	version := m.Delay(now + delay)
	for i := range to {
		if !to[i].Delays || to[i].Refused != nil {
			continue
		}
		held := []router.Target{to[i]}
		if err := s.topology.RedirectDelayed(vhost, held); err != nil {
			s.Log.Warn("A dead-lettered message is delivered without its delay", "stream", to[i].Topic.Name, "err", err)
			continue
		}
		to[i].Topic, to[i].Message = held[0].Topic, version
	}
}

// deliverAt returns the delivery time of a message, or 0 for immediate delivery. The header x-delay is honoured only if
// the argument x is true.
func (s *Producers) deliverAt(m *message.Message, x bool) (int64, error) {
	start, err := s.StartTime(s.Ctx)
	if err != nil {
		return 0, err
	}
	at, err := m.DeliverAt(start.UnixMilli()+1, x) // rounded up
	if at == 0 && err == nil {
		// Treat an absolute delivery time as past only if it is also past by the lower bound of the cluster's time.
		now, _ := s.Clock()
		at, err = m.DeliverAt(now, x)
	}
	if err != nil {
		return 0, refusal.Errorf(refusal.Invalid, "%v", err)
	}
	return at, nil
}

// DelayCheck examines the delay headers of a Kafka batch for a queue while the batch is validated.
type DelayCheck struct {
	// Delayed reports that some record is delayed.
	Delayed bool
	// Err refuses the batch for an invalid delay header, whose record would be delivered immediately. It wraps
	// record.ErrInvalid.
	Err error

	readsXDelay bool
}

// delayHeaders are the headers that message.CheckDelayHeader knows.
var delayHeaders = []string{
	message.HeaderDeliverAt, message.HeaderDelay, message.HeaderDelayLevel, message.HeaderXDelay,
}

// Join makes the validation with the options o show its records to the check, if t is a queue.
func (c *DelayCheck) Join(t *meta.Topic, o *record.ValidateOptions) {
	if t.HasLedger() {
		c.readsXDelay = options.ReadsDelays(t)
		o.Visit, o.VisitHeaders = c.visit, delayHeaders
	}
}

func (c *DelayCheck) visit(r *record.Record) {
	r.Headers(func(h record.Header) bool {
		delays, err := message.CheckDelayHeader(h.Key, h.Value, c.readsXDelay)
		c.Delayed = c.Delayed || delays
		if err != nil && c.Err == nil {
			c.Err = fmt.Errorf("%w: %w", record.ErrInvalid, err)
		}
		return c.Err == nil
	})
}
