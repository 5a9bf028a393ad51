package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
)

// This file has the methods of Link for routes, groups and deliveries.

// linkSuffix ends the client ID of a link, so that it cannot take the ID of a remoting client.
const linkSuffix = "@grpc"

// counted is like request, and counts the request.
func (l *Link) counted(ctx context.Context, code wire.Code) *request {
	r := l.request(ctx, code)
	r.handler.requests.Inc()
	return r
}

// BrokerName returns the name under which clients see every partition.
func (l *Link) BrokerName() string { return l.c.s.settings.BrokerName }

// Route returns the queues of a topic. A topic that the first send will create has those that it will get.
func (l *Link) Route(ctx context.Context, topic string) (Route, error) {
	r, s := l.counted(ctx, wire.GetRoute), l.c.s
	route, err := s.queuesOf(r, topic)
	e, coded := errors.AsType[*codedError](err)
	if coded && e.code == wire.TopicNotExist && s.node.Config().AutoCreateTopics() && checkNewTopic(topic) == nil {
		return queuesIn(nil, defaultQueues), nil
	}
	return route, r.refusal(err)
}

// Join sets the client's groups. Its producer groups are the names of its topics.
func (l *Link) Join(ctx context.Context, h wire.Heartbeat) error {
	r := l.counted(ctx, wire.SendHeartbeat)
	h.ClientID = l.o.ClientID + linkSuffix
	return r.refusal(l.c.s.join(r, &h))
}

// Group returns the settings of a group that the client may read.
func (l *Link) Group(ctx context.Context, group string) (config.RocketMQGroup, error) {
	r := l.request(ctx, wire.QueryAssignment)
	if err := cmp.Or(checkOwner(group), r.authorize(r.onGroup(opRead, group))); err != nil {
		return nil, r.refusal(err)
	}
	return r.groupSettings(group), nil
}

// Hold registers the client as a push consumer.
func (l *Link) Hold(ctx context.Context, group string) *pop.Holder {
	return l.request(ctx, wire.PopMessage).session.Hold(group, l.o.ClientID)
}

// Receive delivers messages of a topic or of the group's retry topic, and waits for some until the given time or until
// ctx ends. q needs no Group, Host, MaxBytes, OnlyDue or Retries.
func (l *Link) Receive(ctx context.Context, group string, q *pop.Request, until time.Time) (pop.Batch, error) {
	r := l.counted(ctx, wire.PopMessage)
	q.Retries = r.session.RetriesToPop(group)
	b, err := l.c.s.receive(ctx, r, group, q, until)
	return b, r.refusal(err)
}

// GiveBack undoes a result of Receive that has not reached the client.
func (l *Link) GiveBack(ctx context.Context, group string, b *pop.Batch) {
	l.request(ctx, wire.PopMessage).session.GiveBack(group, b)
}

// Settle is gateway.Session.SettlePopped.
func (l *Link) Settle(ctx context.Context, group, topic string, x *pop.Settlement) ([]bool, error) {
	code := wire.ChangeInvisibleTime
	if x.Outcome == pop.Done {
		code = wire.AckMessage
	}
	r := l.counted(ctx, code)
	if err := checkOwner(group); err != nil {
		return nil, r.refusal(err)
	}
	valid, err := r.session.SettlePopped(ctx, r.handler.name, group, topic, x)
	return valid, r.refusal(err)
}

// GiveUp makes a dead letter of a delivered message. It does nothing if that delivery is over.
func (l *Link) GiveUp(ctx context.Context, group, topic string, partition int32, receipt pop.Receipt) error {
	r := l.counted(ctx, wire.ConsumerSendBack)
	if err := checkOwner(group); err != nil {
		return r.refusal(err)
	}
	r.session = r.session.ForGroup(group)
	return r.refusal(l.c.s.giveUp(ctx, r, group, topic, partition, receipt))
}
