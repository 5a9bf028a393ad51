package queue

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// each does something at the leader of each partition of a queue, one after another.
func (s *Service) each(ctx context.Context, t *meta.Topic, f func(status), op ...byte) error {
	for i := range t.Partitions {
		st, err := s.do(ctx, meta.PartitionKey{Topic: t.ID, Partition: int32(i)}, op...)
		if err != nil {
			return s.explain(err, t.Name)
		}
		f(st)
	}
	return nil
}

// purge settles all messages that no consumer holds.
func (s *Service) purge(ctx context.Context, t *meta.Topic) (messages int64, err error) {
	err = s.each(ctx, t, func(st status) { messages += st.removed }, opPurge)
	return messages, err
}

// closeQueue closes a queue for consumers and publishers, so that it can be deleted (rule Q11). It refuses with a *refusal.Error if the queue has consumers or
// messages that it must not have. It returns the messages that the queue had.
func (s *Service) closeQueue(ctx context.Context, t *meta.Topic, ifUnused, ifEmpty bool) (messages int64, err error) {
	condition := uint64(ledger.CloseAlways)
	if ifUnused || ifEmpty {
		condition = 0
	}
	if ifUnused {
		condition |= ledger.CloseUnused
	}
	if ifEmpty {
		condition |= ledger.CloseEmpty
	}
	var refused error
	op := binary.AppendUvarint([]byte{opClose}, condition)
	err = s.each(ctx, t, func(st status) {
		messages += st.ready
		switch {
		case st.closed || refused != nil:
		case ifUnused && st.members > 0:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' in use", t.Name)
		default:
			refused = refusal.Errorf(refusal.Invalid, "queue '%s' not empty", t.Name)
		}
	}, op...)
	if refused != nil {
		return messages, errors.Join(refused, s.reopen(ctx, t))
	}
	return messages, err
}

// reopen takes closeQueue back: the queue could not be deleted.
func (s *Service) reopen(ctx context.Context, t *meta.Topic) error {
	return s.each(ctx, t, func(status) {}, opReopen)
}
