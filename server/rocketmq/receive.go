package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// This file has what the POP consumers of both protocols share. pop.go has the requests of remoting.

const (
	// MaxInvisible limits the invisible time of a message, as in RocketMQ.
	MaxInvisible = 12 * time.Hour
	// maxPopMessages limits the messages of one response.
	maxPopMessages = 256
	// letterTime is how long a request waits for its dead letters. Clients allow 3 s more than they ask for.
	letterTime = 2 * time.Second
	// letterPause is when a message returns whose dead letter could not be stored.
	letterPause = 10 * time.Second
)

// groupSettings returns the settings of a consumer group.
func (r *request) groupSettings(group string) config.RocketMQGroup {
	return r.conn.s.node.Image().GroupConfig(r.stored(group))
}

// receive delivers messages to a POP consumer, and waits for some until the given time or until ctx ends. The messages
// that have no retry left become dead letters instead. q needs no Group, Host, MaxBytes or OnlyDue.
func (s *Server) receive(
	ctx context.Context, r *request, group string, q *pop.Request, until time.Time,
) (pop.Batch, error) {
	if err := cmp.Or(checkOwner(group), r.session.PermitPull(ctx, r.handler.name, group, q.Topic)); err != nil {
		return pop.Batch{}, err
	}
	if err := s.logs.CheckExactFilter(q.Filter); err != nil {
		return pop.Batch{}, refuse(wire.SubscriptionParseFailed, "the filter is invalid: %v", err)
	}
	r.session = r.session.ForGroup(group)
	s.m.waiting.Inc()
	defer s.m.waiting.Dec()
	if !s.awaitTopic(ctx, r, q.Topic, until) {
		return pop.Batch{}, nil
	}

	q.Host, q.MaxBytes, q.Started = r.conn.gateway, maxPullBytes, r.conn.poppingSince()
	q.MaxMessages = min(max(q.MaxMessages, 1), maxPopMessages)
	q.Ordered = q.Ordered || r.groupSettings(group).Ordered()
	for {
		b, err := r.session.Pop(ctx, r.handler.name, group, q, until)
		if err != nil || len(b.Messages) == 0 {
			return b, err
		}
		s.removeExhausted(r, group, &b)
		if len(b.Messages) > 0 {
			s.traffic.Pulled(r.stored(q.Topic), group, len(b.Messages), b.Bytes, 0)
			s.m.pulled.Add(float64(len(b.Messages)))
			s.queues.CountDelivered(b.Key, b.Bytes)
		}
		if len(b.Messages) > 0 || time.Now().After(until) {
			return b, nil
		}
	}
}

// poppingSince returns when the connection's latest POP consumer has started, as far as that is known.
func (c *conn) poppingSince() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.firstPop.IsZero() {
		c.firstPop = time.Now()
	}
	return c.firstPop
}

// awaitTopic waits for a topic that the first send will create. It returns false if the wait has ended without it.
func (s *Server) awaitTopic(ctx context.Context, r *request, name string, until time.Time) bool {
	if r.topic(name) != nil || !s.node.Config().AutoCreateTopics() {
		return true
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for changed := s.node.Changed(); r.topic(name) == nil; changed = s.node.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// removeExhausted moves the messages without a retry from a batch to the group's dead-letter queue.
func (s *Server) removeExhausted(r *request, group string, b *pop.Batch) {
	retries := r.groupSettings(group).Retries()
	exhausted := func(receipt pop.Receipt) bool { return receipt.Stamp.Deliveries()-1 > retries }
	if !slices.ContainsFunc(b.Receipts, exhausted) {
		return
	}

	// This last delivery was only for the broker, and does not count as a retry.
	live, dead := pop.Batch{Key: b.Key, Bytes: b.Bytes}, pop.Batch{Key: b.Key}
	for i, receipt := range b.Receipts {
		to := &live
		if exhausted(receipt) {
			to = &dead
			b.Messages[i].Retries = receipt.Stamp.Deliveries() - 1
		}
		to.Messages, to.Receipts = append(to.Messages, b.Messages[i]), append(to.Receipts, receipt)
	}
	*b = live

	err := s.deadLetter(r, group, &dead)
	if err != nil && s.unheard.Add(r.stored(group)+" dead letters", "") {
		s.log.Warn("cannot store the dead letters of a RocketMQ consumer group; retrying", "group", r.stored(group),
			"err", err)
	}
}

// deadLetter copies delivered messages to the group's dead-letter queue, and settles those whose copies are committed
// (rule R18). The others return after letterPause.
func (s *Server) deadLetter(r *request, group string, b *pop.Batch) (failure error) {
	ctx, cancel := context.WithTimeout(s.ctx, letterTime)
	defer cancel()

	// Start all writes.
	w := r.session.BackgroundWriter(r.handler.name)
	outcomes := make([]chan error, len(b.Messages))
	for i, m := range b.Messages {
		outcomes[i] = make(chan error, 1)
		rememberOrigin(&m)
		failed := &failedMessage{ctx: ctx, r: r, group: group, message: m, dead: true}
		failed.done = func(_ wire.Position, _ int64, err error) { outcomes[i] <- err }
		if err := failed.store(w); err != nil {
			outcomes[i] <- err
		}
	}

	// Sort the messages by their outcomes.
	stored := pop.Settlement{Key: b.Key, Outcome: pop.Done}
	unstored := pop.Settlement{Key: b.Key, Outcome: pop.Later, Invisible: letterPause}
	for i, outcome := range outcomes {
		var err error
		select {
		case err = <-outcome:
		case <-ctx.Done():
			err = ctx.Err()
		}
		to := &stored
		if err != nil {
			to, failure = &unstored, err
		}
		to.Receipts = append(to.Receipts, b.Receipts[i])
	}

	settling, cancel := context.WithTimeout(s.ctx, letterTime)
	defer cancel()
	for _, x := range []*pop.Settlement{&stored, &unstored} {
		if len(x.Receipts) > 0 {
			_, err := r.session.SettlePopped(settling, r.handler.name, group, b.Messages[0].Topic, x)
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// giveUp makes a dead letter of a delivered message, if the receipt is valid.
func (s *Server) giveUp(
	ctx context.Context, r *request, group, topic string, partition int32, receipt pop.Receipt,
) error {
	// The message stays invisible while it is copied.
	x := &pop.Settlement{Outcome: pop.Later, Invisible: requestTime, Receipts: []pop.Receipt{receipt}}
	x.Key.Partition = partition
	valid, err := r.session.SettlePopped(ctx, r.handler.name, group, topic, x)
	if err != nil {
		return err
	}

	// Clients repeat this request until it succeeds, so a delivery that is over counts as done.
	t := r.topic(topic)
	if !valid[0] || t == nil {
		return nil
	}
	m, err := r.session.ViewToCopy(ctx, r.handler.name, t, positionIn(t, partition, receipt.Offset), r.conn.gateway)
	if errors.Is(err, reader.ErrNoMessage) { // Retention has deleted it.
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the message: %w", err)
	}
	m.Retries = receipt.Stamp.Deliveries()
	return s.deadLetter(r, group, &pop.Batch{Key: x.Key, Messages: []wire.Message{m}, Receipts: x.Receipts})
}
