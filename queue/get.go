package queue

import (
	"context"
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// Get takes one message (basic.get). d is nil if none is ready; otherwise c settles it. ready counts the messages that remain.
func (s *Service) Get(ctx context.Context, vhost, queue, owner string) (d *Delivery, c Consumer, ready int64, err error) {
	t, err := s.lookup(vhost, queue, owner)
	if err != nil {
		return nil, nil, 0, err
	}
	if !t.HasLedger() {
		return nil, nil, 0, refusal.Errorf(refusal.Unsupported, "basic.get not supported by stream queues: consume from '%s'", queue)
	}
	if err := consumable(t, nil); err != nil {
		return nil, nil, 0, err
	}
	for i := 0; i < len(t.Partitions); {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		s.published(ctx, key)
		if !s.unsettled(key) { // otherwise a client may have returned what it asks for, and the command of this get comes after that
			st, err := s.status(ctx, key)
			if err != nil {
				return nil, nil, 0, s.explain(err, queue)
			}
			if st.ready == 0 {
				i++
				continue // the answer is that of a confirmed leader, and nothing was logged
			}
		}
		d, c, err := s.getFrom(ctx, queue, key)
		if errors.Is(err, errEmpty) {
			i++
			continue
		}
		if errors.Is(err, errNoMessage) || errors.Is(err, errSessionEnded) {
			continue // the message has expired, or is ready again: look once more
		}
		if err != nil {
			return nil, nil, 0, s.explain(err, queue)
		}
		c.nacked = nackedIn(t)
		x := c.parts[0].x
		x.mu.Lock()
		defer x.mu.Unlock()
		return d, c, x.ready, nil
	}
	return nil, nil, 0, nil
}

func (s *Service) getFrom(ctx context.Context, queue string, key meta.PartitionKey) (*Delivery, *member, error) {
	arrived, ended := make(chan struct{}, 1), make(chan error, 1)
	c := &member{o: Consume{Queue: queue, Cancelled: func(err error) { ended <- err }, Wake: func() {
		select {
		case arrived <- struct{}{}:
		default:
		}
	}}}
	if err := s.attach(ctx, c, []meta.PartitionKey{key}, true); err != nil {
		return nil, nil, err
	}
	for {
		if list := c.Take(1); len(list) > 0 {
			return &list[0], c, nil
		}
		if err := c.parts[0].accept(); err != nil {
			return nil, nil, err
		}
		select {
		case <-arrived:
		case err := <-ended:
			return nil, nil, err
		case <-ctx.Done():
			c.Close()
			return nil, nil, ctx.Err()
		}
	}
}
