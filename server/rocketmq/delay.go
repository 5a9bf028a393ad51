package rocketmq

import (
	"cmp"
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// maxQueuedProperties limits the number of properties of a message that waits in a queue. The queue engine reads only
// the first 1,000 headers of a record, and the broker's own headers come last.
const maxQueuedProperties = 900

// delayProperties are the values of the properties that delay a message. They alias the message.
type delayProperties struct{ level, seconds, millis, deliverAt []byte }

// note keeps the value of a property if it is one of the four.
func (d *delayProperties) note(name, value []byte) {
	switch string(name) {
	case wire.PropertyDelayLevel:
		d.level = value
	case wire.PropertyDelaySeconds:
		d.seconds = value
	case wire.PropertyDelayMillis:
		d.millis = value
	case wire.PropertyDeliverAt:
		d.deliverAt = value
	}
}

func (d *delayProperties) given() bool {
	return len(d.level)+len(d.seconds)+len(d.millis)+len(d.deliverAt) > 0
}

// due returns the delivery time of a message that is sent at the given time, both in Unix milliseconds. It returns 0
// for immediate delivery. As in RocketMQ, the first property that applies wins, and only a timer can be recalled.
func (d *delayProperties) due(now int64, levels []time.Duration) (due int64, timer bool, err error) {
	longest := message.MaxDelay.Milliseconds()
	number := func(name string, value []byte) int64 {
		n, invalid := strconv.ParseInt(string(value), 10, 64)
		if invalid != nil && len(value) > 0 && err == nil {
			err = refuse(wire.MessageIllegal, "the property %s must be an integer, not %.40q", name, value)
		}
		return max(n, 0)
	}
	var delay int64
	switch level := number(wire.PropertyDelayLevel, d.level); {
	case level > 0:
		return now + levels[min(level, int64(len(levels)))-1].Milliseconds(), false, err
	case len(d.seconds) > 0:
		delay = min(number(wire.PropertyDelaySeconds, d.seconds), longest) * 1000
	case len(d.millis) > 0:
		delay = number(wire.PropertyDelayMillis, d.millis)
	default:
		delay = number(wire.PropertyDeliverAt, d.deliverAt) - now
	}
	if err == nil && delay > longest {
		err = refuse(wire.MessageIllegal, "a message can be delayed for at most 365 days")
	}
	if err != nil || delay <= 0 {
		return 0, false, err
	}
	return now + delay, true, nil
}

// dueTime is delayProperties.due by the cluster's clock. A delay starts at the upper bound of that clock, so that it
// never ends early.
func (s *Server) dueTime(ctx context.Context, d *delayProperties) (due int64, timer bool, err error) {
	if !d.given() {
		return 0, false, nil
	}
	latest, err := s.queues.StartTime(ctx)
	if err != nil {
		return 0, false, err
	}
	due, timer, err = d.due(latest.UnixMilli()+1, s.settings.DelayLevels)
	if due != 0 || err != nil || len(d.seconds)+len(d.millis) > 0 {
		return due, timer, err
	}
	earliest, _ := s.queues.Clock() // a delivery time has passed only if it is below the lower bound too
	return d.due(earliest, s.settings.DelayLevels)
}

func numberHeader(name string, n int64) record.Header {
	return record.Header{Key: []byte(name), Value: strconv.AppendInt(nil, n, 10)}
}

func checkQueuedProperties(m *wire.Message) error {
	count := 0
	for range m.Properties.All() {
		count++
	}
	if count > maxQueuedProperties {
		return refuse(wire.MessageIllegal, "a delayed or transactional message has %d properties, and the limit is %d",
			count, maxQueuedProperties)
	}
	return nil
}

// partitionFor returns the partition in which a send wants its message.
func partitionFor(m *send, t *meta.Topic) (int32, error) {
	switch {
	case m.partition < 0:
		return int32(cmp.Or(m.r.spread, rand.Uint32()) % uint32(queuesIn(t, 0).Write)), nil
	case int(m.partition) >= len(t.Partitions):
		return 0, refuse(wire.SystemError, "the topic %.200q has no queue %d", m.topic, m.partition)
	}
	return m.partition, nil
}

// placeUntil places a message that becomes visible in a partition at the time due, or immediately if due is 0.
func placeUntil(
	t *meta.Topic, partition int32, m *wire.Message, due int64, receipt gateway.Receipt,
) (gateway.Placement, error) {
	at := gateway.Placement{Partition: partition, Delayed: due != 0, Receipt: receipt}
	if !at.Delayed {
		return at, nil
	}

	at.Headers = append(at.Headers, numberHeader(message.HeaderDeliverAt, due))
	if !t.HasLedger() { // the message waits in the topic's %DELAY% queue
		at.Headers = append(at.Headers, numberHeader(message.HeaderPartition, int64(partition)))
	}
	return at, checkQueuedProperties(m)
}

func isRetryTopic(t *meta.Topic) bool { return strings.HasPrefix(topology.Name(t), wire.RetryPrefix) }

func positionIn(t *meta.Topic, partition int32, offset int64) wire.Position {
	return wire.NewPosition(isRetryTopic(t), t.ID, partition, offset)
}

// placeDelayed places one message with delay properties.
func (s *Server) placeDelayed(r *request, m *send, t *meta.Topic, delay *delayProperties) (gateway.Placement, error) {
	partition, err := partitionFor(m, t)
	if err != nil {
		return gateway.Placement{}, err
	}
	due, timer, err := s.dueTime(r.conn.ctx, delay)
	if err != nil {
		return gateway.Placement{}, err
	}

	handle := wire.RecallHandle{
		Topic: m.topic, Broker: s.settings.BrokerName, Due: due, ID: m.messages[0].Properties.Text(wire.PropertyID),
	}
	receipt := r.receipt(func(at wire.Position, offset int64, err error) {
		switch {
		case err != nil:
			r.answer(reply{}, err)
		case timer && handle.ID != "":
			handle.Offset = offset
			r.answerSent(at, partition, offset, 1, wire.Text("recallHandle", handle.String()))
		default:
			r.answerSent(at, partition, offset, 1)
		}
	})
	return placeUntil(t, partition, &m.messages[0], due, receipt)
}

// recall serves RecallMessage. The handle's offset only speeds up the search: the message must have the handle's ID,
// which other producers do not know.
func (s *Server) recall(r *request) (reply, error) {
	name := r.Text("topic")
	if err := r.authorize(r.onTopic(opWrite, name)); err != nil {
		return reply{}, err
	}
	h, err := wire.ParseRecallHandle(r.Text("recallHandle"))
	t := r.topic(name)
	switch {
	case t == nil:
		return reply{}, noTopic(name)
	case err != nil:
		return reply{}, refuse(wire.IllegalOperation, "%v", err)
	case h.Topic != name || t.Queue.RefusesClients():
		return reply{}, refuse(wire.IllegalOperation, "the handle does not belong to the topic %q", name)
	case t.HasLedger() && len(t.Partitions) > 1:
		h.Offset = -1 // the handle does not name the partition, so all of them are searched
	}
	removed, err := r.session.Recall(r.ctx, r.handler.name, name, h.Offset, h.ID)
	if err != nil {
		return reply{}, err
	}
	// Before the message is due, it can only be missing because it was recalled already.
	if now, err := s.queues.StartTime(r.ctx); removed == 0 && (err != nil || now.UnixMilli() >= h.Due) {
		return reply{}, refuse(wire.IllegalOperation, "the message cannot be recalled, because its delay is over")
	}
	return reply{fields: []wire.Field{wire.Text("msgId", h.ID), wire.Text(wire.PropertyRegion, wire.Region)}}, nil
}
