package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// A get attaches a consumer for a single message, which takes one commit. Its acknowledgement would take another. If a
// client polls in a loop, the acknowledgement instead waits briefly for the next get, and shares its commit.

// Get takes one message from a queue. If no message is ready, d is nil. Otherwise the caller settles d with c. The
// result `ready` is the number of messages that remain.
func (s *Consumers) Get(
	ctx context.Context, vhost, queue, owner string,
) (d *rpc.Delivery, c Consumer, ready int64, err error) {
	t, err := topology.Lookup(s.Node.Image(), vhost, queue, owner)
	if err != nil {
		return nil, nil, 0, err
	}
	if !t.HasLedger() {
		return nil, nil, 0, refusal.Errorf(refusal.Unsupported,
			"basic.get not supported by stream queues: consume from '%s'", queue)
	}
	if err := options.CheckConsumable(t, nil); err != nil {
		return nil, nil, 0, err
	}
	for i := 0; i < len(t.Partitions); {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		s.awaitPublishes(ctx, key)
		// First check whether a message is ready, because a status request writes nothing to the log.
		if !s.expectsMessage(key) {
			st, err := s.rpc.Status(ctx, key)
			if err != nil {
				return nil, nil, 0, rpc.Explain(err, queue)
			}
			if st.Ready == 0 {
				i++
				continue // a majority has confirmed the leader, so its status is current
			}
		}
		d, c, err := s.getFrom(ctx, queue, key)
		if errors.Is(err, rpc.ErrEmpty) {
			i++
			continue
		}
		if errors.Is(err, rpc.ErrNoMessage) || errors.Is(err, rpc.ErrSessionEnded) {
			continue // the message has expired or was requeued, so try again
		}
		if err != nil {
			return nil, nil, 0, rpc.Explain(err, queue)
		}
		c.retries = hasRetries(t)
		x := c.parts[0].session
		x.mu.Lock()
		defer x.mu.Unlock()
		return d, c, x.ready, nil
	}
	return nil, nil, 0, nil
}

func (s *Consumers) getFrom(
	ctx context.Context, queue string, key meta.PartitionKey,
) (*rpc.Delivery, *queueConsumer, error) {
	arrived, ended := make(chan struct{}, 1), make(chan error, 1)
	c := &queueConsumer{o: Consume{Queue: queue, Cancelled: func(err error) { ended <- err }, Wake: func() {
		work.Signal(arrived)
	}}}
	if err := s.attach(ctx, c, []meta.PartitionKey{key}, true); err != nil {
		return nil, nil, err
	}
	for {
		if list := c.Take(1); len(list) > 0 {
			return &list[0], c, nil
		}
		if err := c.parts[0].refusal(); err != nil {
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

// pollsInLoop reports whether a new get directly follows the acknowledgement of an earlier one.
func (x *session) pollsInLoop() bool { return time.Since(x.gotSettled) < gatherAcks }

// expectsMessage reports whether a get should attach without first asking for the status of the queue. That is so if
// this broker has uncommitted commands: the client may have just requeued the message that it now asks for, and the get
// can share their commit. It is also so in a polling loop whose last get has left messages in the queue.
func (s *Consumers) expectsMessage(key meta.PartitionKey) bool {
	x := s.knownSession(key)
	if x == nil {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.commands) > 0 || len(x.settling) > 0 || (x.ready > 0 && x.pollsInLoop())
}
