package queue

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
)

// delayed prepares the targets of a message that may have headers which delay it. Each target that must hold the message back gets a
// version with the time of its delivery, and a stream is replaced by the queue in which the message waits for it.
func (s *Service) delayed(vhost string, m *message.Message, to []router.Target) error {
	if m.Letter {
		s.delayLetter(vhost, m, to)
		return nil
	}
	versions := map[bool]*message.Message{} // by whether x-delay applies; nil: no delay
	for i := range to {
		x := to[i].Delays || takesDelays(to[i].Topic)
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
		if version == nil {
			continue
		}
		if err := s.node.Image().NeedsLevel(meta.PrioritiesLevel, "delayed messages"); err != nil {
			return clientError(err)
		}
		to[i].Message = version
		if err := s.holdDelayed(vhost, to[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// delayLetter is delayed for a dead letter, which only x-delay at a delayed exchange holds back. A letter that cannot be delayed is
// delivered at once, because the alternative is to lose it.
func (s *Service) delayLetter(vhost string, m *message.Message, to []router.Target) {
	delay := m.XDelay()
	applies := delay > 0 && slices.ContainsFunc(to, func(t router.Target) bool { return t.Delays })
	if !applies || s.node.Image().Feature(meta.FeatureBalsa) < meta.TrustLevel {
		return
	}
	now, _ := s.clock()
	if start, err := s.startTime(s.ctx); err == nil {
		now = start.UnixMilli() + 1 // rounded up
	}
	version := m.Delay(now + delay)
	for i := range to {
		if !to[i].Delays {
			continue
		}
		held := []router.Target{to[i]}
		if err := s.holdDelayed(vhost, held); err != nil {
			s.log.Warn("A dead letter is delivered without its delay", "stream", to[i].Topic.Name, "err", err)
			continue
		}
		to[i].Topic, to[i].Message = held[0].Topic, version
	}
}

// deliverAt returns when a message is to be delivered, or 0 for at once. x says that x-delay applies.
func (s *Service) deliverAt(m *message.Message, x bool) (int64, error) {
	start, err := s.startTime(s.ctx)
	if err != nil {
		return 0, err
	}
	at, err := m.DeliverAt(start.UnixMilli()+1, x) // rounded up
	if at == 0 && err == nil {
		now, _ := s.clock() // a time of delivery has passed only if it has by the earliest estimate
		at, err = m.DeliverAt(now, x)
	}
	if err != nil {
		return 0, refusal.Errorf(refusal.Invalid, "%v", err)
	}
	return at, nil
}

// holdDelayed replaces each stream or topic among the targets of a delayed message by the queue in which the message waits for it.
func (s *Service) holdDelayed(vhost string, to []router.Target) (err error) {
	for i := range to {
		if to[i].Topic.HasLedger() {
			continue
		}
		if to[i].Topic, err = s.delayQueue(vhost, to[i].Topic); err != nil {
			return err
		}
	}
	return nil
}

// CancelDelayed removes delayed messages of a queue before their time has come, and returns how many: the one at an offset of a partition, or if
// offset is negative all that have a message ID.
func (s *Service) CancelDelayed(ctx context.Context, vhost, queue string, partition int32, offset int64, id string) (removed int64, err error) {
	img := s.node.Image()
	t := img.Queue(vhost, queue)
	if t == nil {
		return 0, noQueue(vhost, queue)
	}
	if err := img.NeedsLevel(meta.PrioritiesLevel, "delayed messages"); err != nil {
		return 0, clientError(err)
	}
	if !t.HasLedger() {
		if t = img.Queue(vhost, ownName(delayPrefix, queue)); t == nil || !t.HasLedger() {
			return 0, nil // the stream never had a delayed message
		}
	}
	if partition < 0 || int(partition) >= len(t.Partitions) {
		return 0, refusal.Errorf(refusal.Invalid, "queue '%s' has no partition %d", queue, partition)
	}
	op := append(binary.AppendVarint([]byte{opCancel}, offset), id...)
	if offset < 0 {
		err = s.each(ctx, t, func(st status) { removed += st.removed }, op...)
		return removed, err
	}
	st, err := s.do(ctx, meta.PartitionKey{Topic: t.ID, Partition: partition}, op...)
	return st.removed, err
}

// cancelDelayed removes the delayed message that was published at an offset, or if that is negative those with a message ID.
func (l *lead) cancelDelayed(offset int64, id string) (removed int64, err error) {
	l.awaitScreened(l.ctx)
	for {
		commands, err := l.cancellations(offset, id)
		if err != nil || len(commands) == 0 {
			return removed, err
		}
		p := &proposal{commands: commands, alone: true}
		err = l.propose(p)
		removed += p.removed
		if err != nil || p.removed == int64(len(commands)) { // otherwise a copy may have replaced one meanwhile
			return removed, err
		}
	}
}

// cancellations returns the commands for cancelDelayed.
func (l *lead) cancellations(offset int64, id string) (commands []ledger.Command, err error) {
	type delayed struct{ offset, due int64 }
	var list []delayed
	var end int64
	l.view(func(book *ledger.Ledger) {
		end = book.End()
		book.EachDelayed(func(o, due int64) bool {
			if o == offset {
				list = []delayed{{o, due}}
			} else if o > offset {
				list = append(list, delayed{o, due})
			}
			return o != offset
		})
	})
	slices.SortFunc(list, func(a, b delayed) int { return cmp.Compare(a.offset, b.offset) }) // each batch is read once
	for _, d := range list {
		m, err := l.messages.read(l, d.offset, end)
		if errors.Is(err, errNoMessage) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if d.offset == offset || m.first() == offset || (offset < 0 && string(message.Property(m.message.Properties, "message_id")) == id) {
			commands = append(commands, ledger.Command{Kind: ledger.EndDelay, First: d.offset, Until: d.due, Discard: true})
		}
	}
	return commands, nil
}
