package rocketmq

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

const (
	// defaultRetries applies if a request names no maximum.
	defaultRetries = 16
	// firstRetryLevel is the delay level of a message's first retry. Each further retry uses the next level.
	firstRetryLevel = 3
)

// checkOwner refuses the name of a group from which the names of queues cannot be derived.
func checkOwner(group string) error {
	if !utf8.ValidString(group) || strings.ContainsFunc(group, unicode.IsControl) {
		return refuse(wire.SystemError, "the name of a group must be UTF-8 without control characters")
	}
	return checkGroup(group)
}

// chargeCreation counts a topic or queue that a request is about to create against the client's quota.
func (s *Server) chargeCreation(r *request, group, name string, partitions int) error {
	if s.topic(name) == nil {
		return s.chargeMutations(r, group, partitions)
	}
	return nil
}

func (s *Server) chargeMutations(r *request, group string, partitions int) error {
	if !s.o.Listener.Quotas().Mutations(r.quotaClient(group), true).Take(partitions) {
		return refuse(wire.ServiceNotAvailable, "the client is over its quota %s", meta.QuotaMutationRate)
	}
	return nil
}

// checkNotDenied authorizes a write to the retry topic or the dead-letter queue of a group. The client may read the
// group, so only a deny rule can refuse the write.
func (s *Server) checkNotDenied(r *request, write auth.Right) error {
	if _, ok := s.guard.Authorize(r.identity, r.handler.name, write); !ok {
		return refuse(wire.NoPermission, "a rule denies the user write on topic %q, or on one that it leads to",
			write.Name)
	}
	return nil
}

// retryTopic returns the retry topic of a group, and creates it if necessary.
func (s *Server) retryTopic(ctx context.Context, r *request, group string) (*meta.Topic, error) {
	name := wire.RetryPrefix + group
	if len(name) > wire.MaxTopic { // clients could not pull from it (rule R5)
		return nil, refuse(wire.SystemError, "the name of a group with retries can have at most %d bytes",
			wire.MaxTopic-len(wire.RetryPrefix))
	}
	if err := s.checkNotDenied(r, auth.OnRocketMQTopic(opWrite, name)); err != nil {
		return nil, err
	}
	if err := s.chargeCreation(r, group, name, 1); err != nil {
		return nil, err
	}
	return s.createTopic(ctx, name, 1)
}

// deadLetterQueue returns the dead-letter queue of a group, and declares it if necessary.
func (s *Server) deadLetterQueue(ctx context.Context, r *request, group string) (*meta.Topic, error) {
	name := options.DerivedName(wire.DLQPrefix, group)
	if err := s.checkNotDenied(r, auth.OnRocketMQDeadLetters(group)); err != nil {
		return nil, err
	}
	// A queue with the group's name has the same dead-letter queue, which the permission for the group does not cover.
	if other := s.topic(group); other != nil && other.HasLedger() {
		if err := r.authorize(auth.OnRocketMQTopic(opWrite, name)); err != nil {
			return nil, err
		}
	}
	if err := s.chargeCreation(r, group, name, 1); err != nil {
		return nil, err
	}
	// Package auth tells the dead letters of a group from those of a queue by the group's retry topic.
	if retries := wire.RetryPrefix + group; len(retries) <= wire.MaxTopic {
		if _, err := s.createTopic(ctx, retries, 1); err != nil {
			return nil, err
		}
	}
	return s.queues.Ensure(meta.DefaultVHost, name, nil)
}

func withoutDelay(p wire.Properties) wire.Properties {
	return p.Without(wire.PropertyDelayLevel, wire.PropertyDelaySeconds, wire.PropertyDelayMillis,
		wire.PropertyDeliverAt)
}

// storeRetry stores a message in the retry topic of a group after the delay that its properties ask for. If dead is
// set, it stores the message in the group's dead-letter queue instead. It calls done only if it returns nil.
func (s *Server) storeRetry(
	ctx context.Context, r *request, group string, m wire.Message, dead bool,
	done func(at wire.Position, offset int64, err error),
) (err error) {
	var t *meta.Topic
	var delay delayProperties
	if dead {
		m.Properties = withoutDelay(m.Properties)
		t, err = s.deadLetterQueue(ctx, r, group)
	} else {
		t, err = s.retryTopic(ctx, r, group)
		err = cmp.Or(err, refusal.IfReadOnly(t)) // now, because the retry is first stored in another queue
	}
	if err == nil && s.guard.ChecksRecords(r.identity, t) {
		err = s.checkRoutes(r, t, m)
	}
	if err != nil {
		return err
	}
	for name, value := range m.Properties.All() {
		delay.note(name, value)
	}
	due, _, err := s.dueTime(ctx, &delay)
	if err != nil {
		return err
	}
	s.indexIfKeyed(t, []wire.Message{m})
	s.storeUntil(r, group, resolveSettings(t, s.node.Config()), 0, &m, due, done)
	return nil
}

// sendToRetryTopic serves a send to a retry topic. Orderly consumers send one when they give up on a message, and other
// consumers when a send-back has failed.
func (s *Server) sendToRetryTopic(r *request, m *send) error {
	group := strings.TrimPrefix(m.topic, wire.RetryPrefix)
	if err := checkOwner(group); err != nil {
		return err
	}
	if m.batch {
		return refuse(wire.MessageIllegal, "a retry topic accepts no batches")
	}
	limit := m.maxRetries
	if limit < 0 {
		limit = defaultRetries
	}
	first := m.messages[0]
	// Consumers present the message as one of this topic.
	origin := auth.OnRocketMQTopic(opRead, first.Properties.Text(wire.PropertyRetryTopic))
	if s.guard.Denies(r.identity, origin) {
		if err := r.authorize(origin); err != nil {
			return err
		}
	}
	// Most consumers have already counted the retry that they ask for, so their last one has the count of the limit. An
	// orderly consumer of version 4 gives up with that count. It differs by its delay level, which is one higher.
	lastRetry := first.Properties.Text(wire.PropertyDelayLevel) == strconv.Itoa(firstRetryLevel+int(limit)-1)
	dead := first.Retries > limit || (first.Retries == limit && !lastRetry)
	return s.storeRetry(r.conn.ctx, r, group, first, dead, func(at wire.Position, offset int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(at, 0, offset, 1)
	})
}
