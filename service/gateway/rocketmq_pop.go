package gateway

import (
	"cmp"
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
)

// This file has the deliveries and the acknowledgements of RocketMQ's POP consumers. They need the permissions of a
// pull.

// Pop delivers messages of the topic q.Topic to a member of a group, and waits for some until the given time. It sets
// q.Group and q.OnlyDue. The caller must pass what the client does not receive to GiveBack.
func (s *Session) Pop(ctx context.Context, request, group string, q *pop.Request, until time.Time) (pop.Batch, error) {
	t, err := s.popSource(ctx, request, group, q.Topic)
	if err != nil {
		return pop.Batch{}, err
	}
	q.Group = s.space.Name(group)
	if q.Retries != nil && q.Retries.ID == t.ID {
		q.Retries = nil
	}
	q.OnlyDue = t.HasLedger() && !t.Queue.Forwards()

	// The client may lose a permission, or use up its quota, during the wait.
	admit := func(ctx context.Context) (func(), error) {
		if err := s.PermitPull(ctx, request, group, q.Topic); err != nil {
			return nil, err
		}
		if err := cmp.Or(s.checkReadable(q.Topic), s.checkPullQuota()); err != nil {
			return nil, err
		}
		return s.g.ReservePull(ctx, t)
	}
	for {
		if pause := s.PullPause(); pause > 0 {
			left := time.Until(until)
			if err := retry.Sleep(ctx, min(pause, left)); err != nil || pause > left {
				return pop.Batch{}, err
			}
		}
		b, err := s.g.o.RocketMQ.Pop.Receive(ctx, t, q, until, admit)
		if len(b.Messages) > 0 {
			err = s.passBatch(request, q, &b)
		}
		if err == nil {
			return b, nil
		}
		if refusal.KindOf(err) != refusal.Throttled {
			return pop.Batch{}, err
		}
	}
}

// RetriesToPop returns the retry topic of a group for pop.Request.Retries, or nil if the client cannot read one.
func (s *Session) RetriesToPop(group string) *meta.Topic {
	name := wire.RetryPrefix + group
	t := s.rocketMQTopic(name)
	if t == nil || t.HasLedger() || len(name) > wire.MaxTopic ||
		!s.g.o.Guard.Permits(s.client.Identity, s.toPull(name)) {
		return nil
	}
	return t
}

// popSource returns the topic that a request of a POP consumer names.
func (s *Session) popSource(ctx context.Context, request, group, topic string) (*meta.Topic, error) {
	if err := s.PermitPull(ctx, request, group, topic); err != nil {
		return nil, err
	}
	img := s.g.o.Image()
	t := s.space.RocketMQTopic(img, topic)
	switch {
	case t == nil:
		return nil, noRocketMQTopic(topic)
	case t.Internal || t.Temporary() || len(topic) > wire.MaxTopic:
		return nil, refusal.Errorf(refusal.Forbidden,
			"POP consumers cannot read an internal topic, a temporary queue, "+
				"or a topic whose name has more than %d bytes", wire.MaxTopic)
	}
	return t, pop.Enabled(img)
}

// passBatch applies the rules that depend on the messages. It gives them back if they are refused.
func (s *Session) passBatch(request string, q *pop.Request, b *pop.Batch) (err error) {
	for i := 0; i < len(b.Messages) && err == nil; i++ {
		err = s.permitCopy(request, b.Messages[i].Topic, &b.Messages[i])
	}
	if err == nil {
		_, err = s.countPull(len(b.Messages), b.Bytes)
	}
	if err != nil {
		s.g.o.RocketMQ.Pop.GiveBack(q.Group, b.Key, b.Receipts)
	}
	return err
}

// GiveBack undoes deliveries of Pop that have not reached the client.
func (s *Session) GiveBack(group string, b *pop.Batch) {
	s.g.o.RocketMQ.Pop.GiveBack(s.space.Name(group), b.Key, b.Receipts)
}

// SettlePopped ends or prolongs deliveries in the partition x.Key.Partition of a topic, and reports for each receipt
// whether it was valid. It sets x.Key.Topic and x.Group.
func (s *Session) SettlePopped(ctx context.Context, request, group, topic string, x *pop.Settlement) ([]bool, error) {
	t, err := s.popSource(ctx, request, group, topic)
	if err != nil {
		return nil, err
	}
	if x.Key.Partition < 0 || int(x.Key.Partition) >= len(t.Partitions) {
		return make([]bool, len(x.Receipts)), nil
	}
	x.Key.Topic, x.Group = t.ID, s.space.Name(group)
	return s.g.o.RocketMQ.Pop.Settle(ctx, x)
}

// Hold registers the client as a push consumer of a group, whose messages stay invisible while it is alive.
func (s *Session) Hold(group, clientID string) *pop.Holder {
	return s.g.o.RocketMQ.Pop.Hold(s.space.Name(group), s.client.Identity.Principal+" "+clientID)
}
