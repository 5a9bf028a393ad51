package rocketmq

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// send is a decoded request to send messages. It is valid only while the request starts.
type send struct {
	r             *request
	group, topic  string
	partition     int32 // negative if the broker may choose
	newPartitions int32 // for a topic that does not exist
	sysFlag       int32
	maxRetries    int32 // -1 if the request has none
	batch         bool
	half          bool           // set by placeHalf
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

// sendFieldsOf returns the names that a send uses. Some clients send batches with the long ones.
func sendFieldsOf(c *wire.Command) *sendFields {
	if c.Has(shortSendFields.topic) {
		return &shortSendFields
	}
	return &longSendFields
}

// sender is what a connection remembers between sends, so that they allocate little.
type sender struct {
	group, topic string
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
		m.r = nil
		sends.Put(m)
	}
}

// parseSend decodes a send or a reply, on the reader goroutine. The bodies may still be compressed.
func (s *Server) parseSend(r *request) (*send, error) {
	names, c := sendFieldsOf(&r.Command), r.conn

	// A decoded batch can be much larger than its frame, so it should not have to wait for memory.
	if r.Code == wire.SendBatchMessage || r.Bool(names.batch) {
		if err := c.writer.AwaitRoomIn(c.ctx, r.topic(r.Text(names.topic)), len(r.Body)); err != nil {
			return nil, err
		}
	}

	m := sends.Get().(*send)
	*m = send{
		r:             r,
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
	w := r.writerFor(m.group)
	defer w.Unload()
	t, err := r.currentTopic(r.conn.ctx, m.topic, int64(m.partition))
	if err != nil {
		return err
	}

	// Some sends need work before their write, which only a client that may write to the topic can cause.
	retried := strings.HasPrefix(m.topic, wire.RetryPrefix)
	if t == nil || retried || m.compressed() {
		maxBytes, err := w.CheckSend(r.conn.ctx, m.topic)
		if err != nil {
			return err
		}
		if err := m.inflate(w, maxBytes); err != nil {
			return err
		}
	}
	r.send = traffic.Send{Topic: r.stored(m.topic), Messages: len(m.messages), Bytes: m.size(), Began: time.Now()}
	r.Body = nil // the request must not keep a large frame alive while it waits
	if retried {
		return sendToRetryTopic(r, w, m)
	}

	// A dead-letter queue gets one partition, but a producer assumes several until it has the route.
	if strings.HasPrefix(m.topic, wire.DLQPrefix) && (t == nil || len(t.Partitions) == 1) {
		m.partition = 0
		m.newPartitions = 1
	}
	if t == nil {
		if err := s.createForSend(r, m); err != nil {
			return err
		}
	}

	err = w.AppendRecords(r.conn.ctx, gateway.Records{Topic: m.topic, Messages: m.messages, Placer: m})
	if err == nil && m.half {
		s.members.AddProducer(r.conn, r.stored(m.group)) // its first heartbeat may come later than the first check
	}
	return refusedByTopic(m.topic, err)
}

// Place implements gateway.Placer.
func (m *send) Place(t *meta.Topic) (gateway.Placement, error) {
	r, s := m.r, m.r.conn.s
	r.expectReply(&m.messages[0])
	s.indexIfKeyed(t, m.messages)

	// As in RocketMQ, the messages of a batch are never delayed.
	half := m.sysFlag&wire.SysTransaction == wire.SysHalf
	var delay delayProperties
	if !m.batch {
		for name, value := range m.messages[0].Properties.All() {
			half = half || (string(name) == wire.PropertyHalf && string(value) == "true")
			delay.note(name, value)
		}
	}
	switch {
	case half && m.batch:
		return gateway.Placement{}, refuse(wire.MessageIllegal, "a batch cannot be part of a transaction")
	case half:
		return s.placeHalf(r, m, t, &delay)
	case delay.given():
		return s.placeDelayed(r, m, t, &delay)
	}

	partition, err := partitionFor(m, t)
	count := len(m.messages)
	receipt := r.receipt(func(at wire.Position, first int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(at, partition, first, count)
	})
	return gateway.Placement{Partition: partition, Receipt: receipt}, err
}

func (m *send) compressed() bool { return m.sysFlag&wire.SysCompressed != 0 }

// inflate decompresses the body of a send, so that clients of all protocols can read it.
func (m *send) inflate(w *gateway.Writer, maxBytes int) error {
	switch {
	case !m.compressed():
		return nil
	case m.batch:
		return refuse(wire.MessageIllegal, "a batch cannot be compressed")
	}

	first := &m.messages[0]
	body, err := gateway.Load(m.r.conn.ctx, w, m.r.topic(m.topic), func() ([]byte, int, error) {
		body, err := wire.Inflate(first.Body, m.sysFlag, maxBytes)
		return body, cap(body), err
	})
	if errors.Is(err, wire.ErrTooLarge) && maxBytes < wire.MaxBody {
		return fmt.Errorf("%w (the body decompresses to more than %d bytes)", tooLargeFor(m.topic), maxBytes)
	}
	if err != nil {
		return err
	}

	first.Body = body
	first.SysFlag &^= wire.SysCompressed | wire.SysCompression
	return nil
}

func tooLargeFor(topic string) error {
	return &codedError{wire.MessageIllegal, fmt.Sprintf("the message or batch is larger than max.message.bytes of the "+
		"topic %.200q; raise it with `balsa topic alter`", topic), refusal.TooLarge}
}

// createForSend creates the topic of a send. The connection's later requests wait, so that its sends keep their order.
func (s *Server) createForSend(r *request, m *send) error {
	if r.topic(m.topic) != nil {
		return nil
	}
	if !s.node.Config().AutoCreateTopics() {
		return refuse(wire.TopicNotExist,
			"the topic %.200q does not exist, and auto.create.topics.enable is false", m.topic)
	}
	if err := checkNewTopic(m.topic); err != nil {
		return err
	}
	if err := s.node.Admin.CheckAutomaticTopic(r.stored(m.topic), m.newPartitions); err != nil {
		return refuse(wire.TopicNotExist, "%v", err)
	}
	return r.session.CreateRocketMQTopic(r.conn.ctx, r.handler.name, m.topic, m.newPartitions)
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
	if r.result != nil {
		r.handOver(reply{fields: append(extra, wire.Int("queueOffset", offset))}, nil)
		return
	}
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
