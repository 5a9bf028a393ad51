package gateway

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Consumer is a queue.Consumer whose deliveries pass the rules for reads.
type Consumer struct {
	engineConsumer
	subscription *subscription
}

// Link is the same for a queue.Link. Calls of Grant, Take and Drained must not overlap.
type Link struct {
	engineLink
	subscription *subscription
	queue        meta.QueueName

	withheld int  // credit that the queue does not know yet
	drain    bool // that credit is a drain
}

// These names keep a front end from reaching the embedded values.
type (
	engineConsumer = queue.Consumer
	engineLink     = queue.Link
)

// Consume adds a consumer. If the client loses its permission, the consumer is cancelled, and o.Cancelled receives the
// refusal. The client can still settle what it has received.
func (s *Session) Consume(ctx context.Context, request string, o queue.Consume) (*Consumer, error) {
	if err := s.permit(ctx, request, toConsume(&o)...); err != nil {
		return nil, err
	}
	if err := s.AdmitState(); err != nil {
		return nil, err
	}
	o.Owner = s.client.Owner
	shared := s.g.o.Image().SharedTopic(o.VHost, o.Queue)
	c, err := s.g.o.Queues.Consume(s.traced(ctx), o)
	if err != nil {
		return nil, err
	}

	return &Consumer{c, s.subscribe(request, &o, shared, func(refused error) {
		_ = c.Cancel(expired) // The engine retries until the cancellation is stored.
		o.Cancelled(refused)
	})}, nil
}

// OpenLink is like Consume for a link, which o.Cancelled must close.
func (s *Session) OpenLink(ctx context.Context, request string, o queue.Consume) (*Link, error) {
	if err := s.permit(ctx, request, toConsume(&o)...); err != nil {
		return nil, err
	}
	if err := s.AdmitState(); err != nil {
		return nil, err
	}
	o.Owner = s.client.Owner
	shared := s.g.o.Image().SharedTopic(o.VHost, o.Queue)
	l, err := s.g.o.Queues.OpenLink(s.traced(ctx), o)
	if err != nil {
		return nil, err
	}

	name := meta.QueueName{VHost: o.VHost, Name: o.Queue}
	return &Link{engineLink: l, subscription: s.subscribe(request, &o, shared, o.Cancelled), queue: name}, nil
}

// toConsume returns the permissions of a consumer. A mailbox for direct replies needs none.
func toConsume(o *queue.Consume) []auth.Right {
	if o.Queue == queue.ReplyTo {
		return nil
	}
	return []auth.Right{toRead(o.VHost, o.Queue)}
}

// subscribe watches the permissions of a consumer. If it reads a shared topic, it also ends with the share. The
// argument shared is that topic as it was before the consumer was added, or nil.
func (s *Session) subscribe(request string, o *queue.Consume, shared *meta.Topic, revoked func(error)) *subscription {
	rights, vhost, name := toConsume(o), o.VHost, o.Queue
	shared = cmp.Or(shared, s.g.o.Image().SharedTopic(vhost, name))
	watch := s.Watch(func() error {
		if shared != nil && s.g.o.Image().SharedAs(shared, vhost) != name {
			return refusal.Errorf(refusal.Denied, "'%s' is no longer shared with vhost '%s'", name, vhost)
		}
		return s.Authorize(request, rights...)
	}, revoked)
	return &subscription{s: s, watch: watch, wake: o.Wake}
}

// Take implements queue.Consumer.
func (c *Consumer) Take(limit int) []queue.Delivery {
	return c.subscription.take(c.engineConsumer.Take, limit)
}

// Close implements queue.Consumer.
func (c *Consumer) Close() {
	c.subscription.watch.Stop()
	c.engineConsumer.Close()
}

// Mailbox returns the address of a consumer of direct replies, and "" for any other.
func (c *Consumer) Mailbox() string { return mailboxName(c.engineConsumer) }

// Grant implements queue.Link. The credit of a throttled client waits for the end of its pause, because the queue would
// meanwhile reserve messages that other consumers can take.
func (l *Link) Grant(credit int, drain bool) {
	if credit > 0 && l.subscription.throttled() {
		l.withheld = credit
		l.drain = drain
		return
	}
	l.withheld = 0
	l.engineLink.Grant(credit, drain)
}

// Take implements queue.Link.
func (l *Link) Take(limit int) []queue.Delivery {
	if l.withheld > 0 {
		if l.Grant(l.withheld, l.drain); l.withheld > 0 {
			return nil
		}
	}
	return l.subscription.take(l.engineLink.Take, limit)
}

// Drained implements queue.Link.
func (l *Link) Drained() bool { return l.withheld == 0 && l.engineLink.Drained() }

// Close implements queue.Link.
func (l *Link) Close() {
	l.subscription.watch.Stop()
	l.engineLink.Close()
}

// Mailbox is like Consumer.Mailbox.
func (l *Link) Mailbox() string { return mailboxName(l.engineLink) }

// CheckAnnotation returns an error unless the client may annotate the link's messages. Headers can steer a
// dead-lettered message, so no deny rule may apply to any queue that it can reach.
func (l *Link) CheckAnnotation() error {
	s := l.subscription.s
	if s.g.o.Guard.MayAnnotate(s.client.Identity, l.queue.VHost, l.queue.Name) {
		return nil
	}
	return refusal.Errorf(refusal.Denied,
		"user '%s' may not annotate messages of queue '%s', because they can be dead-lettered to a denied queue",
		s.User(), l.queue.Name)
}

func mailboxName(consumer any) string {
	if m, ok := consumer.(*queue.Mailbox); ok {
		return m.Name()
	}
	return ""
}
