package producer

import (
	"context"
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rules"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// This file has the broker's own writes: dead-lettered, forwarded and redriven messages. They have no client, so only
// the rules of their targets apply. A target that refuses a message reports that to the confirmer, and the other
// targets still get their copies.

// Route routes one of the broker's own messages, and then continues like Dispatch. If the function `without` is not
// nil, it skips the queues for which that returns true.
func (s *Producers) Route(
	vhost string, m *message.Message, without func(queue string) bool, c message.Confirmer, tag uint64,
) (routed bool, err error) {
	to, err := s.Targets(vhost, m, nil, nil)
	if err != nil {
		return false, err
	}
	to = slices.DeleteFunc(to, func(t router.Target) bool {
		return t.Topic.HoldsRegistry() || (without != nil && t.Topic.Queue != nil && without(t.Topic.Queue.Name))
	})

	s.markRefusals(to, m)
	s.restoreKeys(to, m)
	return s.Dispatch(vhost, to, m, c, tag)
}

// restoreKeys gives a record its own key back where a target needs one, because the default exchange sets none.
func (s *Producers) restoreKeys(to []router.Target, m *message.Message) {
	for i := range to {
		if m.Exchange != "" || !errors.Is(to[i].Refused, rules.ErrNoKey) {
			continue
		}
		if to[i].Key, to[i].Keyed = message.HeaderText(m.Properties, message.HeaderKey); to[i].Keyed {
			to[i].Refused = s.Check(s.Ctx, &to[i], m, rules.SkipSchemas)
		}
	}
}

// Send stores one of the broker's own messages in the given targets, and calls c once.
func (s *Producers) Send(to []router.Target, m *message.Message, c message.Confirmer, tag uint64) {
	s.markRefusals(to, m)
	s.distribute(to, m, c, tag)
}

// SendToPartition is like Send, for one partition of one target. A nil key means that the record has none.
func (s *Producers) SendToPartition(
	t *meta.Topic, partition int32, key []byte, m *message.Message, c message.Confirmer,
) {
	if err := s.Check(s.Ctx, &router.Target{Topic: t, Keyed: key != nil}, m, rules.SkipSchemas); err != nil {
		c.Confirmed([]uint64{0}, err)
		return
	}
	s.Enqueue(meta.PartitionKey{Topic: t.ID, Partition: partition}, key, m, c, 0)
}

func (s *Producers) markRefusals(to []router.Target, m *message.Message) {
	for i := range to {
		if to[i].Refused == nil {
			to[i].Refused = s.Check(s.Ctx, &to[i], m, rules.SkipSchemas)
		}
	}
}

// Check applies the rules of a target to one of the broker's own messages. It waits only to validate schemas.
func (s *Producers) Check(ctx context.Context, to *router.Target, m *message.Message, exempt rules.Exemptions) error {
	if m.FromBroker {
		exempt |= rules.AsBroker
	}
	return s.check(ctx, to.Topic, exempt, func(records *rules.Records) { records.AddMessage(to, m) })
}

// checkBatch is like Check, for a valid batch of dead-lettered records.
func (s *Producers) checkBatch(t *meta.Topic, batch record.Batch) error {
	return s.check(s.Ctx, t, rules.SkipSchemas, func(records *rules.Records) {
		_ = record.ForEach(batch, record.Limits{}, func(r *record.Record) bool {
			records.Add(&validate.Record{Key: r.Key, Value: r.Value})
			return true
		})
	})
}

func (s *Producers) check(ctx context.Context, t *meta.Topic, exempt rules.Exemptions, add func(*rules.Records)) error {
	if err := rules.Writable(t, exempt); err != nil {
		return err
	}

	var records rules.Records
	records.Begin(rules.Scope{Image: s.Node.Image(), Config: s.Node.Config(), Schemas: s.Schemas, Exempt: exempt}, t)
	if records.Apply() {
		add(&records)
	}
	return records.Wait(ctx)
}
