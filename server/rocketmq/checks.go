package rocketmq

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// A broker consumes the check queue of each producer group that has a producer connected to it, and passes each check
// on to one of those producers. A check that is lost does no harm, because the half queue repeats it.

const (
	// checksAtOnce is the prefetch of the consumer of a check queue.
	checksAtOnce = 16
	// checkersPause is the least time between two updates of the set of consumers.
	checkersPause = 100 * time.Millisecond
	// checkerRetry is the pause after the consumer of a check queue has failed.
	checkerRetry = time.Second
)

// checkers collects the producer groups whose connections have changed.
type checkers struct {
	wake    chan struct{} // capacity 1
	mu      sync.Mutex    // guards changed
	changed map[string]bool
}

// producersChanged is called when a connection to this broker has joined or left a producer group. It must not block.
func (s *Server) producersChanged(group string) {
	x := &s.features.checkers
	x.mu.Lock()
	if x.changed == nil {
		x.changed = map[string]bool{}
	}
	x.changed[group] = true
	x.mu.Unlock()
	signal(x.wake)
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// runCheckers starts and stops the consumers of check queues as producers, queues and permissions change.
func (s *Server) runCheckers() {
	x := &s.features.checkers
	// The keys are the groups with producers. A value stops the group's consumer, if it has one.
	groups := map[string]context.CancelFunc{}
	for {
		var metadata <-chan struct{}
		x.mu.Lock()
		for group := range x.changed {
			if _, known := groups[group]; !known {
				groups[group] = nil
			}
		}
		x.changed = nil
		x.mu.Unlock()
		if len(groups) > 0 {
			metadata = s.node.Changed()
		}
		for group, stop := range groups {
			t := s.topic(halfQueueName(group))
			wanted := t != nil && t.Queue.RefusesClients() && len(s.checkable(group)) > 0
			switch {
			case wanted && stop == nil:
				groups[group] = s.startChecker(group)
			case !wanted && stop != nil:
				stop()
				groups[group] = nil
			}
			if !wanted && len(s.members.Producers(group)) == 0 {
				delete(groups, group)
			}
		}
		select {
		case <-x.wake:
		case <-metadata:
		case <-s.ctx.Done():
		}
		if retry.Sleep(s.ctx, checkersPause) != nil {
			return
		}
	}
}

// checkable returns this broker's connections that may receive the checks of a group. Any client can claim to be in a
// producer group, and a check contains the half message.
func (s *Server) checkable(group string) []*conn {
	return slices.DeleteFunc(s.members.Producers(group), func(c *conn) bool {
		id, _ := c.who()
		return !s.guard.Permits(id, onProducerGroup(group))
	})
}

func (s *Server) startChecker(group string) context.CancelFunc {
	ctx, stop := context.WithCancel(s.ctx)
	s.spawn(func() {
		for {
			err := s.passChecks(ctx, group)
			if retry.Sleep(ctx, checkerRetry) != nil {
				return
			}
			s.log.Debug("the checks of a producer group were interrupted", "group", group, "err", err)
		}
	})
	return stop
}

// passChecks consumes the check queue of a group until ctx ends or an error occurs. The checks that it has not passed
// on then go to other brokers.
func (s *Server) passChecks(ctx context.Context, group string) error {
	if err := s.ensureCheckQueue(group); err != nil { // without it, half messages use up their checks unseen
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	name, arrived := checkQueueName(group), make(chan struct{}, 1)
	consumer, err := s.queues.Consume(ctx, queue.Consume{
		VHost: meta.DefaultVHost, Queue: name, Tag: "rocketmq-transaction-checks", Prefetch: checksAtOnce,
		Wake: func() { signal(arrived) }, Cancelled: func(err error) { cancel(err) },
	})
	if err != nil {
		return err
	}
	defer consumer.Close()
	for {
		list := consumer.Take(1)
		if len(list) == 0 {
			select {
			case <-arrived:
				continue
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if err := s.passCheck(ctx, group, s.topic(name), &list[0].Message); err != nil {
			return err
		}
		consumer.Settle(queue.Acked, list[0].Number)
	}
}

// passCheck sends a check from the given check queue to one producer of the group.
func (s *Server) passCheck(ctx context.Context, group string, from *meta.Topic, check *message.Message) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	if err := s.node.Lease.AwaitLease(ctx); err != nil { // the permissions must be current
		return err
	}
	producers := s.checkable(group)
	if len(producers) == 0 || from == nil {
		return errUnreachable
	}
	topicID, _ := check.TargetTopic()
	target := s.node.Image().TopicByID(topicID)
	offset, ok := check.KafkaOffset()
	if target == nil || !ok {
		return nil // the topic was deleted, so the half message can only become a dead letter
	}
	producers = slices.DeleteFunc(producers, func(c *conn) bool {
		id, _ := c.who()
		return !s.guard.Everything(id) && s.guard.Denies(id, onTarget(target))
	})
	if len(producers) == 0 {
		return nil // keeping this check would hold up those for other topics
	}
	// The delivery has the message in AMQP's form. The record still has all that the producer sent.
	m, err := s.reader.Message(ctx, from, 0, offset, producers[0].gateway)
	if errors.Is(err, reader.ErrNoMessage) {
		return nil
	}
	if err != nil {
		return err
	}
	if at, ok := check.HalfOffset(); ok { // the producer repeats this place in its decision
		halves := s.topic(halfQueueName(group))
		if halves == nil {
			return nil
		}
		m.Offset, m.Position = at, positionIn(halves, 0, at)
	}
	name := topology.Name(target)
	m.Topic = name[:min(len(name), wire.MaxTopic)]
	m.Queue, _ = check.TargetPartition()
	text, _ := message.HeaderText(check.Properties, message.HeaderHalfQuestion)
	if _, err := strconv.Atoi(text); err == nil && len(m.Properties) < wire.MaxProperties-64 {
		m.Properties = m.Properties.With(wire.PropertyChecks, text)
	}
	id, body := m.Properties.Text(wire.PropertyID), m.Append(nil)

	rand.Shuffle(len(producers), func(i, j int) { producers[i], producers[j] = producers[j], producers[i] })
	for _, c := range producers {
		if c.notify(wire.CheckTransactionState, body,
			wire.Text("topic", m.Topic), wire.Text("bname", brokerName),
			wire.Text("msgId", id), wire.Text("transactionId", id),
			wire.Text("offsetMsgId", wire.MessageID(m.StoreHost, m.Position)),
			wire.Int("commitLogOffset", m.Position), wire.Int("tranStateTableOffset", m.Offset),
		) {
			return nil
		}
	}
	return errUnreachable
}
