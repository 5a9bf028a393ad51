package gateway

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
)

// This file has the rules for every read: the consumer quota, the metadata lease and the permission. A request passes
// them once, in Session.Read. A consumer passes them before each delivery, in subscription.take.

func toRead(vhost, name string) auth.Right { return auth.OnQueue(kmsg.ACLOperationRead, vhost, name) }

// Read applies the rules to one request. The function `read` fetches the messages, and returns their size.
func (s *Session) Read(ctx context.Context, request string, right auth.Right, read func() (int, error)) error {
	if err := s.admitRead(ctx, request, right); err != nil {
		return err
	}

	bytes, err := read()
	s.team.CountRead(0, bytes)
	s.consumed.Charge(bytes)
	return err
}

// admitRead waits until the rules allow a read.
func (s *Session) admitRead(ctx context.Context, request string, right auth.Right) error {
	if err := s.awaitQuota(ctx, meta.QuotaConsumerRate, s.consumed.Pause); err != nil {
		return err
	}
	return s.permit(ctx, request, right)
}

// chargeDeliveries counts messages that the client is about to receive.
func (s *Session) chargeDeliveries(list []queue.Delivery) {
	bytes := 0
	for i := range list {
		bytes += sizeOf(&list[i].Message)
	}
	if bytes > 0 {
		s.team.CountRead(len(list), bytes)
		s.consumed.Charge(bytes)
	}
}

// permit checks permissions against current metadata. A read that has waited must call it again.
func (s *Session) permit(ctx context.Context, request string, rights ...auth.Right) error {
	if err := s.awaitPermissions(ctx); err != nil {
		return err
	}
	return s.Authorize(request, rights...)
}

// ReadPause returns how long the consumer quota will delay the next read.
func (s *Session) ReadPause() time.Duration { return s.consumed.Pause() }

// traced adds the client's description, which message traces show.
func (s *Session) traced(ctx context.Context) context.Context {
	info := api.ConsumerInfo{Connection: s.client.Connection, Label: cmp.Or(s.client.Label, s.clientID), User: s.User()}
	return queue.WithClient(ctx, info)
}

// GetUpTo takes messages from a queue, as queue.Service.GetUpTo does. Each part passes the rules, so the function
// `each` should return only when the client is ready for the next one.
func (s *Session) GetUpTo(
	ctx context.Context, request, vhost, name string, most int, each func(queue.Got) error,
) error {
	right := toRead(vhost, name)
	if err := s.admitRead(ctx, request, right); err != nil {
		return err
	}
	return s.g.o.Queues.GetUpTo(s.traced(ctx), vhost, name, s.client.Owner, most, func(got queue.Got) error {
		s.chargeDeliveries(got.List)
		if err := each(got); err != nil || !got.More {
			return err
		}
		return s.admitRead(ctx, request, right)
	})
}

// Peek returns the next messages of a partition without removing them, or false if this broker does not lead it.
func (s *Session) Peek(
	ctx context.Context, request string, t *meta.Topic, partition int32, limit queue.PeekLimit,
) (list []queue.Peeked, led bool, err error) {
	name := nameOf(t)
	err = s.Read(ctx, request, toRead(name.VHost, name.Name), func() (bytes int, err error) {
		list, led, err = s.g.o.Queues.Peek(meta.PartitionKey{Topic: t.ID, Partition: partition}, limit)
		for i := range list {
			bytes += list[i].Message.Size()
		}
		return bytes, err
	})
	return list, led, err
}

// Find searches a queue or stream.
func (s *Session) Find(ctx context.Context, request string, o queue.Search) (result queue.Searched, err error) {
	err = s.Read(ctx, request, toRead(o.VHost, o.Queue), func() (bytes int, err error) {
		result, err = s.g.o.Queues.Find(ctx, o)
		for i := range result.Found {
			bytes += len(result.Found[i].Properties) + len(result.Found[i].Body)
		}
		return bytes, err
	})
	return result, err
}

// While the broker has no metadata lease, a consumer tries again at intervals that double between these bounds.
const minLeasePoll, maxLeasePoll = 20 * time.Millisecond, 250 * time.Millisecond

// expired makes a call return instead of waiting.
var expired = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// subscription applies the rules to the deliveries of one consumer.
type subscription struct {
	s      *Session
	watch  *Watch
	wake   func()
	waking atomic.Bool // a timer will call wake

	leasePoll time.Duration // used only by take
}

// take never waits. If a rule holds the deliveries back, it returns none, and wakes the consumer later.
func (b *subscription) take(from func(limit int) []queue.Delivery, limit int) []queue.Delivery {
	s := b.s
	if b.throttled() {
		return nil
	}
	if s.AwaitLease(expired) != nil {
		b.leasePoll = min(max(2*b.leasePoll, minLeasePoll), maxLeasePoll)
		b.wakeAfter(b.leasePoll)
		return nil
	}
	b.leasePoll = 0
	if !b.watch.permitted() {
		return nil
	}

	list := from(limit)
	s.chargeDeliveries(list)
	return list
}

// throttled reports whether the consumer quota asks for a pause. If so, the consumer is woken later.
func (b *subscription) throttled() bool {
	pause := b.s.consumed.Pause()
	if pause > 0 {
		b.wakeAfter(min(pause, recheckPause))
	}
	return pause > 0
}

func (b *subscription) wakeAfter(d time.Duration) {
	if !b.waking.Swap(true) {
		time.AfterFunc(d, func() {
			b.waking.Store(false)
			b.wake()
		})
	}
}
