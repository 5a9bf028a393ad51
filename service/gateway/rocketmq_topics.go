package gateway

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// This file has the topics and queues that RocketMQ clients create, change and delete, by request or implicitly.

// CreateRocketMQTopic creates a topic that accepts the largest messages of RocketMQ clients, unless it exists.
func (s *Session) CreateRocketMQTopic(ctx context.Context, request, name string, partitions int32) error {
	x := s.rocketMQChange(request, kmsg.ACLOperationCreate, name, int(partitions))
	x.audit = "created topic " + s.space.Name(name)
	return s.apply(ctx, x, func() error { return s.ensureRocketMQTopic(ctx, name, partitions) })
}

func (s *Session) rocketMQChange(request string, op kmsg.ACLOperation, name string, partitions int) *change {
	x := &change{request: request, rights: []auth.Right{s.space.OnRocketMQTopic(op, name)}, partitions: partitions}
	x.check = func() error { return s.checkNotShared(name) }
	return x
}

// GrowRocketMQTopic adds partitions to the topic t, which the client knows by the given name.
func (s *Session) GrowRocketMQTopic(ctx context.Context, request, name string, t *meta.Topic, total int32) error {
	node := s.g.o.RocketMQ.Queues.Node
	x := s.rocketMQChange(request, kmsg.ACLOperationAlter, name, int(total)-len(t.Partitions))
	x.audit = fmt.Sprintf("grew topic %s to %d partitions", s.space.Name(name), total)
	x.check = func() error {
		if own := s.rocketMQTopic(name); own == nil || own.ID != t.ID {
			return cmp.Or(s.checkNotShared(name), noRocketMQTopic(name))
		}
		return node.Admin.CreatePartitions(ctx, t.Name, total, nil, true)
	}
	err := s.apply(ctx, x, func() error { return node.Admin.CreatePartitions(ctx, t.Name, total, nil, false) })
	if err != nil {
		return err
	}
	return node.Lease.Everywhere(ctx) // The client repeats the request on the next broker.
}

// DeleteRocketMQTopic deletes a topic, stream or queue. A missing topic is no error.
func (s *Session) DeleteRocketMQTopic(ctx context.Context, request, name string) error {
	var doomed []*meta.Topic
	x := s.rocketMQChange(request, kmsg.ACLOperationDelete, name, 0)
	x.check = func() error {
		t := s.rocketMQTopic(name)
		if t == nil {
			return s.checkNotShared(name)
		}
		x.partitions = len(t.Partitions)
		doomed = []*meta.Topic{t}

		// Delayed messages outlive their topic. A group's waiting retries do not, because they belong to the group.
		delayed := s.rocketMQTopic(options.DerivedName(options.DelayPrefix, name))
		forwardsHere := delayed != nil && delayed.Queue.Forwards() && delayed.Queue.Arguments[meta.ForwardKey] == name
		if forwardsHere && strings.HasPrefix(name, wire.RetryPrefix) {
			doomed = []*meta.Topic{delayed, t}
		}

		x.audit = "deleted topic " + strings.Join(mapped(mapped(doomed, topology.Name), s.space.Name), ", ")
		checkOwner := func(t *meta.Topic) error { return topology.CheckOwner(t, s.client.Owner) }
		return cmp.Or(s.g.checkDeletion(t), cmp.Or(mapped(doomed, checkOwner)...))
	}

	return s.apply(ctx, x, func() error {
		for _, t := range doomed {
			if _, err := s.g.o.RocketMQ.Queues.DeleteTopic(ctx, t, false, false); err != nil {
				return err
			}
		}
		return nil
	})
}

// Recall is CancelDelayed for a producer, which proves with the ID that the message is its own.
func (s *Session) Recall(ctx context.Context, request, name string, offset int64, id string) (n int64, err error) {
	err = s.apply(ctx, s.rocketMQChange(request, kmsg.ACLOperationWrite, name, 0), func() error {
		n, err = s.g.o.Queues.CancelDelayed(ctx, s.space.VHost(), name, 0, offset, id)
		return err
	})
	return n, err
}

// EnsureRetryTopic creates the retry topic of a consumer group if necessary.
func (s *Session) EnsureRetryTopic(ctx context.Context, request, group string) error {
	name := wire.RetryPrefix + group
	if err := s.checkNotDenied(request, s.toSend(name)); err != nil {
		return err
	}
	if err := s.chargeIfMissing(ctx, name, 1); err != nil {
		return err
	}
	return s.ensureRetryTopic(ctx, group)
}

func (s *Session) ensureRetryTopic(ctx context.Context, group string) error {
	name := wire.RetryPrefix + group
	if err := s.ensureRocketMQTopic(ctx, name, 1); err != nil {
		return err
	}

	// In a team, an AMQP client can have declared the name. Its permissions must not reach the copies of messages.
	if s.space.IsTeam() && !s.g.o.Image().HasRetryTopic(s.space.vhost, group) {
		return refusal.Errorf(refusal.Forbidden, "the group needs the name %q, but a queue or a stream with its own "+
			"cleanup.policy has it. Rename the group", name)
	}
	return nil
}

// EnsureDeadLetterQueue declares the dead-letter queue of a consumer group if necessary.
func (s *Session) EnsureDeadLetterQueue(ctx context.Context, request, group string) error {
	name := options.DerivedName(wire.DLQPrefix, group)
	if err := s.authorizeDeadLetters(request, group); err != nil {
		return err
	}
	if err := s.chargeIfMissing(ctx, name, 1); err != nil {
		return err
	}

	// Package auth tells the dead letters of a group from those of a queue by the group's retry topic.
	if len(wire.RetryPrefix+group) <= wire.MaxTopic {
		if err := s.ensureRetryTopic(ctx, group); err != nil {
			return err
		}
	}
	return s.ensureRocketMQTopic(ctx, name, 1)
}

func (s *Session) authorizeDeadLetters(request, group string) error {
	if err := s.checkNotDenied(request, auth.OnRocketMQDeadLetters(s.space.VHost(), group)); err != nil {
		return err
	}

	// A queue with the group's name has the same dead-letter queue, which the permission for the group does not cover.
	other := s.rocketMQTopic(group)
	if other == nil || !other.HasLedger() {
		return nil
	}
	name := options.DerivedName(wire.DLQPrefix, group)
	if s.Authorize(request, s.toSend(name)) != nil {
		return refusal.Errorf(refusal.Denied, "the queue %q has the name of the group, so the user needs the "+
			"permission write on topic %q, which belongs to that queue. Rename the group", group, name)
	}

	// A dead-letter queue that both use already stays shared.
	exists := s.rocketMQTopic(name) != nil
	shared := exists && s.rocketMQTopic(wire.RetryPrefix+group) != nil
	if !shared && (exists || options.WithoutHold(s.g.o.Guard.Metadata(), other).MayUseOwnDLQ()) {
		return refusal.Errorf(refusal.Denied, "the queue %q has the name of the group, and dead-letters to %q. "+
			"Rename the group", group, name)
	}
	return nil
}

// checkNotDenied authorizes a write to the retry topic or the dead-letter queue of a group. The client may read the
// group, so only a deny rule can refuse the write.
func (s *Session) checkNotDenied(request string, write auth.Right) error {
	if s.Authorize(request, write) != nil {
		return refusal.Errorf(refusal.Denied, "a rule denies the user write on topic %q, or on one that it leads to",
			write.Name)
	}
	return nil
}

// delayQueue returns the %DELAY% queue of a topic or stream, and declares it if necessary.
func (s *Session) delayQueue(ctx context.Context, t *meta.Topic) (*meta.Topic, error) {
	if err := s.chargeIfMissing(ctx, options.DerivedName(options.DelayPrefix, topology.Name(t)), 1); err != nil {
		return nil, err
	}
	waits := []router.Target{{Topic: t}}
	err := s.g.o.RocketMQ.Queues.RedirectDelayed(s.space.VHost(), waits)
	return waits[0].Topic, err
}

// chargeIfMissing counts a topic or queue that a write is about to create against the client's quota.
func (s *Session) chargeIfMissing(ctx context.Context, name string, partitions int) error {
	if s.rocketMQTopic(name) != nil {
		return nil
	}
	return s.awaitChangeQuota(ctx, partitions)
}

// ensureRocketMQTopic creates a topic unless it exists. Concurrent calls share one creation, which continues if ctx
// ends.
func (s *Session) ensureRocketMQTopic(ctx context.Context, name string, partitions int32) error {
	if s.rocketMQTopic(name) != nil {
		return nil
	}

	queues := s.g.o.RocketMQ.Queues
	created := s.g.o.RocketMQ.creating.DoChan(s.space.Name(name), func() (any, error) {
		if strings.HasPrefix(name, wire.DLQPrefix) {
			return queues.Ensure(s.space.VHost(), name, nil)
		}
		ctx, cancel := context.WithTimeout(queues.Ctx, rocketMQTime)
		defer cancel()
		return nil, topology.EnsureTopic(ctx, queues.Node, s.space.VHost(), name, partitions)
	})

	select {
	case <-ctx.Done():
		return ctx.Err()
	case result := <-created:
		if s.rocketMQTopic(name) != nil {
			return nil
		}
		return cmp.Or(result.Err, noRocketMQTopic(name)) // It may have been deleted at once.
	}
}
