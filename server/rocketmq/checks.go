package rocketmq

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
)

// A broker consumes the check queue of each producer group that has a producer connected to it, and passes each check
// on to one of those producers. A check that is lost does no harm, because the half queue repeats it.

const (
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
	work.Signal(c)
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
			space, name := s.spaceOf(group)
			t := space.RocketMQTopic(s.node.Image(), gateway.HalfQueueName(name))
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

// checkable returns this broker's connections that may receive the checks of a group.
func (s *Server) checkable(group string) (list []gateway.CheckReceiver) {
	for _, c := range s.members.Producers(group) {
		c.mu.Lock()
		session := c.session
		c.mu.Unlock()
		if session.MayReceiveChecks(meta.PlainName(group)) {
			list = append(list, gateway.CheckReceiver{
				Session: session, Host: c.gateway, Ask: c.askForDecision,
				Doubtful: c.link != nil && !c.link.transacts.Load(),
			})
		}
	}
	return list
}

func (s *Server) startChecker(group string) context.CancelFunc {
	ctx, stop := context.WithCancel(s.ctx)
	space, name := s.spaceOf(group)
	producers := func() []gateway.CheckReceiver { return s.checkable(group) }
	s.spawn(func() {
		for {
			err := s.o.Gateway.PassChecks(ctx, space, name, producers)
			if retry.Sleep(ctx, checkerRetry) != nil {
				return
			}
			s.log.Debug("the checks of a producer group were interrupted", "group", group, "err", err)
		}
	})
	return stop
}

// askForDecision sends a check to a producer, and reports whether it could.
func (c *conn) askForDecision(m *wire.Message) bool {
	if c.link != nil {
		return c.link.o.Check(m)
	}
	id := m.Properties.Text(wire.PropertyID)
	return c.notify(wire.CheckTransactionState, m.Append(nil),
		wire.Text("topic", m.Topic), wire.Text("bname", c.s.settings.BrokerName),
		wire.Text("msgId", id), wire.Text("transactionId", id),
		wire.Text("offsetMsgId", wire.MessageID(m.StoreHost, m.Position)),
		wire.Int("commitLogOffset", m.Position), wire.Int("tranStateTableOffset", m.Offset),
	)
}
