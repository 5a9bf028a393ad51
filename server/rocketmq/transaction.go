package rocketmq

import (
	"cmp"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// The half messages of a producer group wait in its half queue, whatever their topics are, because a decision names
// only the group. The queue's leader asks for missing decisions through the group's check queue (see checks.go). Only
// brokers can write to either queue (rule R10).

const (
	// maxHalfID limits the ID of a half message, which the queue engine keeps in memory.
	maxHalfID = 255
	// checkLifetime is how long a check waits for a producer. By then the next check has been sent.
	checkLifetime = 30 * time.Second
)

func halfQueueName(group string) string  { return options.DerivedName(wire.HalfPrefix, group) }
func checkQueueName(group string) string { return options.DerivedName(wire.CheckPrefix, group) }

// halfQueue returns the half queue of a producer group. It declares that queue and the check queue if necessary.
func (s *Server) halfQueue(r *request, group string) (*meta.Topic, error) {
	half, check := halfQueueName(group), checkQueueName(group)
	if err := s.chargeCreation(r, group, half, 2); err != nil {
		return nil, err
	}
	if err := s.ensureCheckQueue(group); err != nil {
		return nil, err
	}
	arguments := map[string]any{meta.ForwardExchange: "", meta.HalfCheck: check}
	return s.queues.EnsureBrokerOnly(meta.DefaultVHost, half, arguments)
}

func (s *Server) ensureCheckQueue(group string) error {
	arguments := map[string]any{"x-message-ttl": checkLifetime.Milliseconds()}
	_, err := s.queues.EnsureBrokerOnly(meta.DefaultVHost, checkQueueName(group), arguments)
	return err
}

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

// sendHalf serves the send of a half message.
func (s *Server) sendHalf(r *request, m *send, t *meta.Topic, delay *delayProperties) error {
	half := m.messages[0]
	id := half.Properties.Text(wire.PropertyID)
	partition, err := partitionFor(m, t)
	if err := cmp.Or(r.authorize(onProducerGroup(m.group)), checkOwner(m.group), err, checkHalfID(id),
		checkQueuedProperties(&half)); err != nil {
		return err
	}
	if t.Queue.Forwards() {
		return refuse(wire.MessageIllegal, "the queue %q forwards its messages, so it accepts no transactions", m.topic)
	}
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
		return err
	}
	if due != 0 { // the message is delivered when it is both committed and due
		headers = append(headers, numberHeader(message.HeaderDeliverAt, due))
	}
	// A consumer that sends the delivered message on must not start another transaction. Clients need the group to find
	// the producer that answers a check.
	half.Properties = half.Properties.Without(wire.PropertyHalf).With(wire.PropertyProducerGroup, m.group)
	if err := r.conn.sender.settingsOf(t, s.node.Config()).checkForwarded(&half, headers); err != nil {
		return err
	}
	if due != 0 && !t.HasLedger() { // otherwise the leader would declare the queue, outside the client's quota
		if _, err := s.delayQueue(r, m.group, t); err != nil {
			return err
		}
	}
	halves, err := s.halfQueue(r, m.group)
	if err != nil {
		return err
	}
	s.members.AddProducer(r.conn, m.group) // its first heartbeat may come later than the first check

	key, queued := records.Queued(&half, headers...)
	queued.Delayed = true
	s.storeAsBroker(r, halves, key, queued, func(offset int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(positionIn(halves, 0, offset), partition, offset, 1, wire.Text("transactionId", id))
	})
	return nil
}

// endTransaction serves EndTransaction. If a decision is lost, the producer is asked for it again.
func (s *Server) endTransaction(r *request) error {
	group, id, outcome := r.Text("producerGroup"), r.Text("msgId"), r.Int("commitOrRollback")
	if err := cmp.Or(r.Err(), checkGroup(group), r.authorize(onProducerGroup(group)), checkHalfID(id)); err != nil {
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
	halves := s.topic(halfQueueName(group))
	if halves == nil || !halves.Queue.RefusesClients() {
		return refuse(wire.SystemError, "the producer group %q has no half messages", group)
	}
	m := &message.Message{Kafka: &message.Kafka{Headers: []record.Header{
		textHeader(message.HeaderHalfID, id), textHeader(message.HeaderHalfDecision, decision),
	}}}
	offset := decidedOffset(r, halves, s.topic(checkQueueName(group)))
	if err := r.Err(); err != nil {
		return err
	}
	if offset != nil {
		m.Kafka.Headers = append(m.Kafka.Headers, numberHeader(message.HeaderHalfOffset, *offset))
	}
	defer s.throttleReader(r, group, r.Size())
	store := func() { s.storeAsBroker(r, halves, nil, m, func(_ int64, err error) { r.answer(reply{}, err) }) }
	if !s.guard.HasWriteDenials(r.identity) {
		store()
		return nil
	}
	r.Fields, r.Body = nil, nil
	r.charge(maxPendingBytes / sendBacksAtOnce)
	r.spawn(func() {
		if err := s.checkDecision(r, group, id, offset); err != nil {
			r.answer(reply{}, err)
			return
		}
		store()
	})
	return nil
}

// decidedOffset returns the offset of the half message that a decision names (rule R12). It returns nil for the answer
// to a check that an older broker has handled, because such a check names its own place in the check queue.
func decidedOffset(r *request, halves, checks *meta.Topic) *int64 {
	offset, position := r.IntOr("tranStateTableOffset", -1), wire.Position(r.IntOr("commitLogOffset", -1))
	if offset < 0 || (checks != nil && position.Fits(checks.ID) && !position.Fits(halves.ID)) {
		return nil
	}
	return &offset
}

// checkDecision refuses a decision about a half message for a topic on which the client is denied Write.
func (s *Server) checkDecision(r *request, group, id string, offset *int64) error {
	halves, err := s.queues.Find(r.ctx, queue.Search{
		VHost: meta.DefaultVHost, Queue: halfQueueName(group), Offset: offset, Limit: maxQueried,
		Selection: queue.Selection{MessageIDs: []string{id}},
	})
	if err != nil {
		return err
	}
	if len(halves.Found) == 0 || halves.Cursor != "" {
		return refuse(wire.SystemError, "the half message %q was not found", id)
	}
	for _, half := range halves.Found {
		topicID, _ := (&message.Message{Properties: half.Properties}).TargetTopic()
		if t := s.node.Image().TopicByID(topicID); t != nil && s.guard.Denies(r.identity, onTarget(t)) {
			if err := r.authorize(onTarget(t)); err != nil {
				return err
			}
		}
	}
	return nil
}

// onTarget is the permission to write to the topic of a half message.
func onTarget(t *meta.Topic) auth.Right { return auth.OnRocketMQTopic(opWrite, topology.Name(t)) }

// storeAsBroker is like Server.store, for one message and a queue to which only brokers may write.
func (s *Server) storeAsBroker(
	r *request, halves *meta.Topic, key []byte, m *message.Message, done func(offset int64, err error),
) {
	const overhead = 512 // a decision consists only of headers, which Size does not count
	m.FromBroker = true
	if p := s.beginStore(r, halves, 0, m.Size()+overhead, 1, done); p != nil {
		s.queues.Enqueue(p.key, key, m, p, 0)
	}
}
