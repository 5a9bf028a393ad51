package rocketmq

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// maxHalfID limits the ID of a half message, which the queue engine keeps in memory.
const maxHalfID = 255

func textHeader(name, value string) record.Header {
	return record.Header{Key: []byte(name), Value: []byte(value)}
}

func checkHalfID(id string) error {
	if id == "" || len(id) > maxHalfID {
		return refuse(wire.MessageIllegal, "a transactional message needs an ID (%s) of 1 to %d bytes",
			wire.PropertyID, maxHalfID)
	}
	return nil
}

// placeHalf places a half message.
func (s *Server) placeHalf(
	r *request, m *send, t *meta.Topic, delay *delayProperties,
) (at gateway.Placement, err error) {
	half := &m.messages[0]
	id := half.Properties.Text(wire.PropertyID)
	partition, err := partitionFor(m, t)
	if err := cmp.Or(r.authorize(r.space().OnProducerGroup(m.group)), checkOwner(m.group), err, checkHalfID(id),
		checkQueuedProperties(half)); err != nil {
		return at, err
	}
	if t.Queue.Forwards() {
		return at, refuse(wire.MessageIllegal, "the queue %q forwards its messages, so it accepts no transactions",
			m.topic)
	}

	// The headers tell the half queue where and when to forward the message.
	headers := []record.Header{
		textHeader(message.HeaderHalfID, id),
		textHeader(message.HeaderTopicID, hex.EncodeToString(t.ID[:])),
		numberHeader(message.HeaderPartition, int64(partition)),
	}
	if seconds, err := strconv.ParseUint(half.Properties.Text(wire.PropertyFirstCheck), 10, 32); err == nil {
		headers = append(headers, numberHeader(message.HeaderFirstCheck, int64(seconds)*1000))
	}
	due, _, err := s.dueTime(r.conn.ctx, delay)
	if err != nil {
		return at, err
	}
	if due != 0 { // the message is delivered when it is both committed and due
		headers = append(headers, numberHeader(message.HeaderDeliverAt, due))
	}

	// A consumer that sends the delivered message on must not start another transaction. Clients need the group to find
	// the producer that answers a check.
	half.Properties = half.Properties.Without(wire.PropertyHalf).With(wire.PropertyProducerGroup, m.group)
	m.half = true

	receipt := r.receipt(func(at wire.Position, offset int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(at, partition, offset, 1, wire.Text("transactionId", id))
	})
	return gateway.Placement{Headers: headers, Delayed: due != 0, HalfOf: m.group, Receipt: receipt}, nil
}

// endTransaction serves EndTransaction. If a decision is lost, the producer is asked for it again.
func (s *Server) endTransaction(r *request) error {
	group, id, outcome := r.Text("producerGroup"), r.Text("msgId"), r.Int("commitOrRollback")
	denied := r.authorize(r.space().OnProducerGroup(group))
	if err := cmp.Or(r.Err(), checkGroup(group), denied, checkHalfID(id)); err != nil {
		return err
	}
	var decision string
	switch outcome {
	case 0: // the producer does not know the outcome yet
		r.answer(reply{}, nil)
		return nil
	case wire.SysCommit:
		decision = message.Commit
	case wire.SysRollback:
		decision = message.Rollback
	default:
		return refuse(wire.SystemError, "commitOrRollback must be 0, %d or %d", wire.SysCommit, wire.SysRollback)
	}
	halves := r.topic(gateway.HalfQueueName(group))
	if halves == nil || !halves.Queue.RefusesClients() {
		return refuse(wire.SystemError, "the producer group %q has no half messages", group)
	}
	d := gateway.Decision{
		Group: group, ID: id, Outcome: decision, Bytes: r.Size(),
		Offset:  decidedOffset(r, halves, r.topic(gateway.CheckQueueName(group))),
		Receipt: r.receipt(func(_ wire.Position, _ int64, err error) { r.answer(reply{}, err) }),
	}
	if err := r.Err(); err != nil {
		return err
	}
	return r.decide(d)
}

// decide stores a decision. If that takes a read, the connection's other requests do not wait for it.
func (r *request) decide(d gateway.Decision) error {
	store := func(ctx context.Context, w *gateway.Writer) error {
		err := w.Decide(ctx, d)
		if errors.Is(err, gateway.ErrNoHalf) {
			return refuse(wire.SystemError, "the half message %q was not found", d.ID)
		}
		return err
	}

	w := r.writerFor(d.Group)
	if !r.session.DecidesSlowly() {
		return store(r.conn.ctx, w)
	}

	r.Fields, r.Body = nil, nil
	r.charge(maxPendingBytes / sendBacksAtOnce)
	r.spawn(func() {
		if err := store(r.ctx, r.session.BackgroundWriter(r.handler.name)); err != nil {
			r.answer(reply{}, err)
		}
	})
	return nil
}

// decidedOffset returns the offset of the half message that a decision names (rule R12). It returns nil for the answer
// to a check that an older broker has handled, because such a check names its own place in the check queue.
func decidedOffset(r *request, halves, checks *meta.Topic) *int64 {
	offset, position := r.IntOr("tranStateTableOffset", -1), wire.Position(r.IntOr("commitLogOffset", -1))
	if offset < 0 || (checks != nil && position >= 0 && position.Fits(checks.ID) && !position.Fits(halves.ID)) {
		return nil
	}
	return &offset
}
