package rocketmq

import (
	"cmp"
	"slices"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// This file has remoting's requests for POP consumers.

var popHandlers = map[wire.Code]handler{
	wire.QueryAssignment:     {name: "QueryAssignment", start: limited(queriesAtOnce, (*Server).assignment)},
	wire.SetRequestMode:      {name: "SetMessageRequestMode", serve: (*Server).setRequestMode},
	wire.PopMessage:          {name: "PopMessage", start: (*Server).startPop},
	wire.AckMessage:          {name: "AckMessage", serve: (*Server).ack},
	wire.ChangeInvisibleTime: {name: "ChangeInvisibleTime", serve: (*Server).changeInvisibleTime},
}

// maxPopWait leaves time for the response within requestTime.
const maxPopWait = requestTime - leaderTime

// assignment serves QueryAssignment, with which a consumer leaves the division of the queues to the broker.
func (s *Server) assignment(r *request) (reply, error) {
	var q wire.AssignmentRequest
	if err := wire.ReadJSON(r.Body, &q); err != nil {
		return reply{}, err
	}
	if err := cmp.Or(checkGroup(q.Group), r.authorize(r.onGroup(opDescribe, q.Group))); err != nil {
		return reply{}, err
	}
	_, queues, err := s.describedTopic(r, q.Topic)
	if err != nil {
		return reply{}, err
	}

	// A POP consumer asks every broker, so that it continues when one fails.
	list := []wire.Assignment{}
	if slices.Contains(r.groupSettings(q.Group).PopTopics(), q.Topic) {
		for _, b := range s.brokersFor(r.ctx, r.conn) {
			queue := wire.MessageQueue{BrokerName: b.Name, QueueID: -1, Topic: q.Topic}
			list = append(list, wire.Assignment{Queue: queue, Mode: wire.ModePop})
		}
		return reply{body: wire.JSON(wire.AssignmentResponse{Assignments: list})}, nil
	}

	// The others get equal ranges, as with the default strategy of clients.
	members := s.clientIDs(r, q.Group)
	place := slices.Index(members, q.ClientID)
	if place < 0 { // The client keeps its queues.
		return reply{}, refuse(wire.SystemError, "the client is not a member of the group %q", q.Group)
	}
	each, extra := queues/len(members), queues%len(members)
	for i := place*each + min(place, extra); i < (place+1)*each+min(place+1, extra); i++ {
		queue := wire.MessageQueue{BrokerName: s.settings.BrokerName, QueueID: int32(i), Topic: q.Topic}
		list = append(list, wire.Assignment{Queue: queue, Mode: wire.ModePull})
	}
	return reply{body: wire.JSON(wire.AssignmentResponse{Assignments: list})}, nil
}

// setRequestMode serves SetMessageRequestMode.
func (s *Server) setRequestMode(r *request) (reply, error) {
	var m wire.RequestMode
	if err := wire.ReadJSON(r.Body, &m); err != nil {
		return reply{}, err
	}
	if err := cmp.Or(checkOwner(m.Group), r.authorize(r.onGroup(opDescribe, m.Group))); err != nil {
		return reply{}, err
	}
	if strings.HasPrefix(m.Topic, wire.RetryPrefix) || checkNewTopic(m.Topic) != nil {
		return reply{}, refuse(wire.NoPermission, "the topic %.200q cannot be read with POP", m.Topic)
	}
	return reply{}, r.setPopTopic(m.Group, m.Topic, m.Mode == wire.ModePop)
}

// startPop serves PopMessage. It ignores the queue that the request names.
func (s *Server) startPop(r *request) error {
	group := r.Text("consumerGroup")
	wait := time.Duration(min(max(r.IntOr("pollTime", 0), 0), maxPopWait.Milliseconds())) * time.Millisecond
	invisible, err := invisibleTime(r)
	q := &pop.Request{
		Topic: r.Text("topic"), Invisible: invisible, Ordered: r.Bool("order"),
		MaxMessages: int(min(r.Int("maxMsgNums"), s.settings.MaxPullMessages)),
		Filter:      reader.Filter{SQL: r.Text("expType") == wire.ExpressionSQL, Expression: r.Text("exp")},
	}
	if err := cmp.Or(r.Err(), err); err != nil {
		return err
	}

	r.later(func() (reply, error) {
		b, err := s.receive(r.conn.ctx, r, group, q, time.Now().Add(wait))
		if len(b.Messages) > 0 && r.conn.ctx.Err() != nil {
			r.session.GiveBack(group, &b)
			b = pop.Batch{}
		}
		return s.popped(&b, invisible), err
	})
	return nil
}

func invisibleTime(r *request) (time.Duration, error) {
	millis := r.Int("invisibleTime")
	if millis < 0 || millis > MaxInvisible.Milliseconds() {
		return 0, refuse(wire.SystemError, "the invisible time must be from 0 to 12 hours")
	}
	return time.Duration(millis) * time.Millisecond, nil
}

// popFields returns the fields that clients require in the responses about deliveries.
func popFields(now int64, invisible time.Duration, stamp int32) []wire.Field {
	return []wire.Field{
		wire.Int("popTime", now), wire.Int("invisibleTime", invisible.Milliseconds()), wire.Int("reviveQid", stamp),
	}
}

// popped returns the response with a batch.
func (s *Server) popped(b *pop.Batch, invisible time.Duration) reply {
	now := time.Now().UnixMilli()
	re := reply{code: wire.PollingTimeout, fields: append(popFields(now, invisible, 0), wire.Int("restNum", 0))}
	if len(b.Messages) == 0 {
		return re
	}

	// Without startOffsetInfo, the client would replace the checkpoints with its own.
	re.code, re.fields = wire.Success, append(re.fields, wire.Text("startOffsetInfo", "0 0 0"))
	for i, m := range b.Messages {
		stamp := b.Receipts[i].Stamp
		checkpoint := wire.Checkpoint{
			Offset: m.Offset, Time: now, Invisible: invisible.Milliseconds(), Stamp: int32(stamp),
			Broker: s.settings.BrokerName, Queue: m.Queue,
		}
		m.Retries = stamp.Deliveries() - 1
		m.Properties = withRoomFor(m.Properties.With(wire.PropertyCheckpoint, checkpoint.String()))
		re.body = m.Append(re.body)
	}
	return re
}

// withRoomFor leaves out the longest properties until clients can decode the others (rule R5).
func withRoomFor(p wire.Properties) wire.Properties {
	for len(p) > wire.MaxProperties {
		longest, size := "", 0
		for name, value := range p.All() {
			if len(name)+len(value) > size && string(name) != wire.PropertyCheckpoint {
				longest, size = string(name), len(name)+len(value)
			}
		}
		p = p.Without(longest)
	}
	return p
}

// ack serves AckMessage.
func (s *Server) ack(r *request) (reply, error) {
	_, err := r.settle(&pop.Settlement{Outcome: pop.Done})
	return reply{}, err
}

// changeInvisibleTime serves ChangeInvisibleTime.
func (s *Server) changeInvisibleTime(r *request) (reply, error) {
	invisible, err := invisibleTime(r)
	if err != nil {
		return reply{}, err
	}
	stamp, err := r.settle(&pop.Settlement{Outcome: pop.Later, Invisible: invisible})
	return reply{fields: popFields(time.Now().UnixMilli(), invisible, stamp)}, err
}

// settle applies an outcome to the delivery that the request names, and returns its stamp.
func (r *request) settle(x *pop.Settlement) (int32, error) {
	group := r.Text("consumerGroup")
	stamp, err := wire.StampOf(r.Text("extraInfo"))
	x.Key.Partition = int32(min(max(r.Int("queueId"), -1), wire.MaxQueues))
	x.Receipts = []pop.Receipt{{Offset: r.Int("offset"), Stamp: pop.Stamp(stamp)}}
	if err := cmp.Or(r.Err(), err, checkOwner(group)); err != nil {
		return 0, err
	}

	valid, err := r.session.SettlePopped(r.ctx, r.handler.name, group, r.Text("topic"), x)
	if err == nil && !valid[0] {
		err = refuse(wire.NoMessage, "the message has been delivered again, or is settled")
	}
	return stamp, err
}
