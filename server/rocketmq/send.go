package rocketmq

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/quota"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// send is a decoded request to send messages. It is valid only while the request starts.
type send struct {
	group, topic  string
	partition     int32 // negative if the broker may choose
	newPartitions int32 // for a topic that does not exist
	sysFlag       int32
	maxRetries    int32 // -1 if the request has none
	batch         bool
	messages      []wire.Message // at least one
}

// sendFields are the names of the fields of a send.
type sendFields struct {
	group, topic, newPartitions, partition, sysFlag, bornTime, flag, properties, retries, maxRetries, batch string
}

var (
	longSendFields = sendFields{
		"producerGroup", "topic", "defaultTopicQueueNums", "queueId", "sysFlag", "bornTimestamp", "flag", "properties",
		"reconsumeTimes", "maxReconsumeTimes", "batch",
	}
	shortSendFields = sendFields{"a", "b", "d", "e", "f", "g", "h", "i", "j", "l", "m"}
)

// sender is what a connection remembers between sends, so that they allocate little.
type sender struct {
	group, topic string
	settings     map[meta.TopicID]topicSettings
}

// topicSettings caches the settings of a topic that sends depend on, with the values from which they were resolved.
type topicSettings struct {
	topic     *meta.Topic
	broker    *config.Broker
	maxBytes  int
	compacted bool
}

func resolveSettings(t *meta.Topic, b *config.Broker) topicSettings {
	resolved, _ := config.ResolveTopic(t.Configs, b) // the result is usable even after an error
	return topicSettings{t, b, resolved.MaxMessageBytes, resolved.CleanupCompact}
}

// maxCachedSettings limits sender.settings.
const maxCachedSettings = 256

func (x *sender) settingsOf(t *meta.Topic, b *config.Broker) topicSettings {
	cached := x.settings[t.ID]
	if cached.topic != t || cached.broker != b {
		if x.settings == nil || len(x.settings) >= maxCachedSettings {
			x.settings = map[meta.TopicID]topicSettings{}
		}
		cached = resolveSettings(t, b)
		x.settings[t.ID] = cached
	}
	return cached
}

// reuse returns text as a string, and allocates only if it differs from the last one.
func reuse(last *string, text []byte) string {
	if *last != string(text) {
		*last = string(text)
	}
	return *last
}

var sends = sync.Pool{New: func() any { return new(send) }}

// maxPooledMessages is the largest batch whose memory is reused.
const maxPooledMessages = 4096

func (m *send) release() {
	if cap(m.messages) <= maxPooledMessages {
		clear(m.messages)
		sends.Put(m)
	}
}

// parseSend decodes a send or a reply, on the reader goroutine. The bodies may still be compressed.
func (s *Server) parseSend(r *request) (*send, error) {
	names, c := &shortSendFields, r.conn
	if !r.Has(names.topic) { // some clients send batches with the long names
		names = &longSendFields
	}
	m := sends.Get().(*send)
	*m = send{
		group:         reuse(&c.sender.group, r.Bytes(names.group)),
		topic:         reuse(&c.sender.topic, r.Bytes(names.topic)),
		partition:     int32(min(max(r.Int(names.partition), -1), wire.MaxQueues)),
		newPartitions: int32(min(max(r.IntOr(names.newPartitions, 4), 1), defaultQueues)),
		sysFlag:       int32(r.IntOr(names.sysFlag, 0)),
		maxRetries:    int32(r.IntOr(names.maxRetries, -1)),
		batch:         r.Code == wire.SendBatchMessage || r.Bool(names.batch),
		messages:      m.messages[:0],
	}
	first := wire.Message{
		Topic: m.topic, Queue: m.partition, Flag: int32(r.IntOr(names.flag, 0)), SysFlag: m.sysFlag,
		BornTime: r.IntOr(names.bornTime, 0), BornHost: c.remote, StoreHost: c.gateway,
		Retries: int32(r.IntOr(names.retries, 0)), Body: r.Body, Properties: r.Bytes(names.properties),
	}
	err := r.Err()
	switch {
	case err != nil:
	case m.batch: // the properties in the header, such as the ID that Java gives the batch, belong to no message
		m.messages, err = wire.ReadBatch(m.messages, r.Body, &first)
	default:
		m.messages = append(m.messages, first)
	}
	if err != nil {
		return nil, err
	}
	for i := range m.messages {
		if err := checkMessage(&m.messages[i]); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// checkMessage refuses a message that no pull could deliver whole (rule R5).
func checkMessage(m *wire.Message) error {
	switch {
	case len(m.Properties) > records.MaxProperties:
		return fmt.Errorf("%w: the properties have %d bytes, and the limit is %d", wire.ErrTooLarge, len(m.Properties),
			records.MaxProperties)
	case len(m.Body) > wire.MaxBody:
		return fmt.Errorf("%w: the body has %d bytes, and the limit is %d", wire.ErrTooLarge, len(m.Body), wire.MaxBody)
	}
	return nil
}

// startSend serves SendMessage, SendMessageV2 and SendBatchMessage.
func (s *Server) startSend(r *request) error {
	m, err := s.parseSend(r)
	if err != nil {
		return err
	}
	defer m.release()
	if err := r.authorize(auth.OnRocketMQTopic(opWrite, m.topic)); err != nil {
		return err
	}
	if strings.HasPrefix(m.topic, options.DelayPrefix+wire.RetryPrefix) { // the message would reach the group
		if err := r.authorize(auth.OnRocketMQTopic(opWrite, m.topic[len(options.DelayPrefix):])); err != nil {
			return err
		}
	}
	t := s.topic(m.topic)
	if err := s.checkSend(r, m, t); err != nil {
		return err
	}
	// A dead-letter queue gets one partition, but a producer assumes several until it has the route.
	if strings.HasPrefix(m.topic, wire.DLQPrefix) && (t == nil || len(t.Partitions) == 1) {
		m.partition, m.newPartitions = 0, 1
	}
	r.send = traffic.Send{Topic: m.topic, Messages: len(m.messages), Bytes: m.size(), Began: time.Now()}
	defer s.throttleSender(r, m)
	r.conn.expectReply(&m.messages[0])
	if handled, err := s.divert(r, m); handled || err != nil {
		return err
	}
	if t == nil {
		if t, err = s.createForSend(r, m); err != nil {
			return err
		}
	}
	partition, count := m.partition, len(m.messages)
	if partition < 0 {
		partition = rand.Int32N(int32(len(t.Partitions)))
	}
	r.Body = nil // the request must not keep a large frame alive while it waits
	s.store(r, t, partition, m.messages, false, nil, func(first int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(wire.NewPosition(false, t.ID, partition, first), partition, first, count)
	})
	return nil
}

// checkSend decompresses the body of a send, so that clients of all protocols can read it. It then checks the messages
// against their topic, which is nil if it does not exist.
func (s *Server) checkSend(r *request, m *send, t *meta.Topic) error {
	settings := topicSettings{maxBytes: wire.MaxBody}
	if t != nil {
		if t.Queue.RefusesClients() {
			return refusal.BrokerOnly(m.topic)
		}
		if err := refusal.IfReadOnly(t); err != nil { // now, because a delayed message is first stored elsewhere
			return err
		}
		settings = r.conn.sender.settingsOf(t, s.node.Config())
	}
	if m.sysFlag&wire.SysCompressed != 0 {
		if m.batch {
			return refuse(wire.MessageIllegal, "a batch cannot be compressed")
		}
		first := &m.messages[0]
		body, err := r.inflate(first.Body, m.sysFlag, min(settings.maxBytes, wire.MaxBody))
		if errors.Is(err, wire.ErrTooLarge) && settings.maxBytes < wire.MaxBody {
			return fmt.Errorf("%w (the body decompresses to more than %d bytes)", tooLargeFor(m.topic),
				settings.maxBytes)
		}
		if err != nil {
			return err
		}
		first.Body = body
		first.SysFlag &^= wire.SysCompressed | wire.SysCompression
	}
	routed := t != nil && s.guard.ChecksRecords(r.identity, t)
	for i := range m.messages {
		message := &m.messages[i]
		if len(message.Body) > settings.maxBytes {
			return tooLargeFor(m.topic)
		}
		if err := settings.checkKey(message); err != nil {
			return err
		}
		if !routed {
			continue
		}
		if err := s.checkRoutes(r, t, *message); err != nil {
			return err
		}
	}
	return s.checkSchemas(r, m, t)
}

// checkKey refuses a message without a key for a compacted topic.
func (x topicSettings) checkKey(m *wire.Message) error {
	if x.compacted && len(m.Properties.Get(wire.PropertyKeys)) == 0 {
		return refuse(wire.MessageIllegal, "the topic %q is compacted, so each message needs a key",
			topology.Name(x.topic))
	}
	return nil
}

// checkRoutes applies the deny rules of every queue to which a queue can pass a message on. It may be called only if
// Guard.ChecksRecords is true.
func (s *Server) checkRoutes(r *request, t *meta.Topic, m wire.Message) error {
	m.Topic = topology.Name(t) // the routing key
	if _, queued := records.Queued(&m); !s.guard.CheckRecord(r.identity, r.handler.name, t, queued) {
		return refuse(wire.NoPermission, "the queue can pass the message on to a topic that the user is denied")
	}
	return nil
}

func tooLargeFor(topic string) error {
	return refuse(wire.MessageIllegal, "the message or batch is larger than max.message.bytes of the topic %.200q; "+
		"raise it with `balsa topic alter`", topic)
}

// createForSend creates the topic of a send. The connection's later requests wait, so that its sends keep their order.
func (s *Server) createForSend(r *request, m *send) (*meta.Topic, error) {
	if t := s.topic(m.topic); t != nil {
		return t, nil
	}
	if !s.node.Config().AutoCreateTopics() {
		return nil, refuse(wire.TopicNotExist,
			"the topic %.200q does not exist, and auto.create.topics.enable is false", m.topic)
	}
	if err := checkNewTopic(m.topic); err != nil {
		return nil, err
	}
	if err := r.authorize(auth.OnRocketMQTopic(opCreate, m.topic)); err != nil {
		return nil, err
	}
	if !s.o.Listener.Quotas().Mutations(r.quotaClient(m.group), true).Take(int(m.newPartitions)) {
		return nil, refuse(wire.ServiceNotAvailable, "the client is over its quota %s", meta.QuotaMutationRate)
	}
	t, err := s.createTopic(r.conn.ctx, m.topic, m.newPartitions)
	if err == nil {
		s.guard.Changed(r.identity, r.handler.name, "created topic "+m.topic)
	}
	return t, err
}

// quotaClient identifies a client to the quotas. The group stands for the client ID, because RocketMQ's client IDs
// change with every start.
func (r *request) quotaClient(group string) quota.Client {
	return quota.Client{Principal: r.identity.Principal, ID: group}
}

// throttleSender is throttleReader for a send.
func (s *Server) throttleSender(r *request, m *send) {
	if s.o.Listener.Quotas().None() {
		return
	}
	s.throttleReader(r, m.group, m.size())
}

func (m *send) size() (bytes int) {
	for i := range m.messages {
		bytes += len(m.messages[i].Body) + len(m.messages[i].Properties)
	}
	return bytes
}

// messageIDs pools the buffers in which the IDs of a batch are joined.
var messageIDs = sync.Pool{New: func() any { return new([]byte) }}

// answerSent responds to a send whose messages are stored from the given position and offset on.
func (r *request) answerSent(first wire.Position, partition int32, offset int64, count int, extra ...wire.Field) {
	r.conn.s.traffic.Stored(r.send)
	buf := messageIDs.Get().(*[]byte)
	ids := wire.AppendMessageIDs((*buf)[:0], r.conn.gateway, first, count)
	response := r.Response(wire.Success)
	response.Fields = extra
	r.respond(func(dst []byte) []byte {
		w := response.Begin(dst)
		w.Bytes("msgId", ids)
		w.Int("queueId", int64(partition))
		w.Int("queueOffset", offset)
		w.Text(wire.PropertyRegion, wire.Region)
		w.Text(wire.PropertyTrace, "true")
		return w.End(0)
	})
	if count <= maxPooledMessages {
		*buf = ids
		messageIDs.Put(buf)
	}
}
