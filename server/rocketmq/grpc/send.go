package grpc

import (
	"bytes"
	"cmp"
	"hash/fnv"
	"strconv"
	"strings"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
)

// A producer names no group, so its topic serves as one, as in RocketMQ. That selects its quota and its half queue.

const (
	// newQueues is the number of partitions of a topic that a send creates.
	newQueues = 8
	// burstTime is how long the messages without a message group go to one partition, where they share commits.
	burstTime = 20 * time.Millisecond
)

// send serves SendMessage. The messages of one call are stored together or not at all.
func (x *call) send(r *messaging.SendMessageRequest) (messaging.Payload, error) {
	if err := checkSend(r.Messages); err != nil {
		return nil, err
	}
	first := r.Messages[0].SystemProperties
	wait := x.client.Start(x.ctx, sendCommand(r.Messages), spreadOf(first.MessageGroup))

	// The core has copied the messages.
	for _, m := range r.Messages {
		m.Body = nil
	}
	x.frame.release()
	sent, err := wait()
	if err != nil {
		return nil, err
	}

	response, offset := &messaging.SendMessageResponse{Status: success}, sent.Int("queueOffset")
	for i, m := range r.Messages {
		response.Entries = append(response.Entries, &messaging.SendResult{
			Status: success, MessageID: m.SystemProperties.MessageID, Offset: offset + int64(i),
			RecallHandle: sent.Text("recallHandle"),
		})
	}
	if first.MessageType == messaging.Transactional {
		response.Entries[0].TransactionID = transactionID(first.MessageID, offset)
		x.client.uses(r.Messages[0].Topic.Name, nil)
	}
	return response, nil
}

func checkSend(messages []*messaging.Message) error {
	if len(messages) == 0 {
		return refuse(messaging.MessageCorrupted, "the request has no message")
	}
	first := messages[0]
	if err := checkTopic(first.Topic.Text()); err != nil {
		return err
	}

	for _, m := range messages {
		if err := checkMessage(m); err != nil {
			return err
		}
		s := m.SystemProperties
		alone := s.DeliveryTimestamp != nil || s.MessageType == messaging.Transactional ||
			s.BodyEncoding == messaging.Gzip
		switch {
		case m.Topic.Text() != first.Topic.Name:
			return refuse(messaging.MessageCorrupted, "the messages of a batch must have the same topic")
		case s.MessageGroup != first.SystemProperties.MessageGroup:
			return refuse(messaging.ConflictWithType, "the messages of a batch must have the same message group")
		case alone && len(messages) > 1:
			return refuse(messaging.ConflictWithType, "a batch cannot be delayed, transactional or compressed")
		}
	}
	return nil
}

// sendCommand returns the request of remoting that stores valid messages.
func sendCommand(messages []*messaging.Message) wire.Command {
	first := messages[0]
	topic, s := []byte(first.Topic.Name), first.SystemProperties
	c := wire.Command{Code: wire.SendMessageV2, Body: first.Body}
	if len(messages) > 1 {
		c.Code, c.Body = wire.SendBatchMessage, nil
		for _, m := range messages {
			c.Body = (&wire.Message{Body: m.Body, Properties: propertiesOf(m)}).AppendToBatch(c.Body)
		}
	}

	flags, born := 0, time.Now()
	if s.MessageType == messaging.Transactional {
		flags = wire.SysHalf
	}
	if s.BodyEncoding == messaging.Gzip { // Java's client uses this name for zlib.
		flags |= wire.SysCompressed
		if bytes.HasPrefix(first.Body, []byte{0x1f, 0x8b}) {
			flags |= wire.CompressionGzip
		}
	}
	if s.BornTimestamp.IsValid() {
		born = s.BornTimestamp.AsTime()
	}

	// The fields are the group, the topic, the partitions of a new one, the queue, the flags, the time and the
	// properties.
	c.Fields = []wire.Field{
		{Name: []byte("a"), Value: topic},
		{Name: []byte("b"), Value: topic},
		wire.Int("d", newQueues), wire.Int("e", -1),
		wire.Int("f", flags), wire.Int("g", born.UnixMilli()),
		{Name: []byte("i"), Value: propertiesOf(first)},
	}
	return c
}

// spreadOf returns the number that selects the partition of a message. It must never change for a message group.
func spreadOf(group string) uint32 {
	h := fnv.New64a()
	if group == "" {
		group = strconv.FormatInt(time.Now().UnixNano()/int64(burstTime), 10)
	}
	h.Write([]byte(group))

	// The lowest bits of FNV depend only on the lowest bits of each byte.
	const golden = 0x9e3779b97f4a7c15
	return max(uint32(h.Sum64()*golden>>32), 1)
}

// recall serves RecallMessage.
func (x *call) recall(r *messaging.RecallMessageRequest) (messaging.Payload, error) {
	if err := checkTopic(r.Topic.Text()); err != nil {
		return nil, err
	}
	recalled, err := x.client.Start(x.ctx, wire.Command{Code: wire.RecallMessage, Fields: []wire.Field{
		wire.Text("topic", r.Topic.Name), wire.Text("recallHandle", r.RecallHandle),
	}}, 0)()
	return &messaging.RecallMessageResponse{
		Status:    success,
		MessageID: strings.ToValidUTF8(recalled.Text("msgId"), "?"),
	}, err
}

// transactionID has the offset of the half message, so that a decision settles no other message of its ID (rule R12).
func transactionID(messageID string, offset int64) string {
	return strconv.FormatInt(offset, 10) + "-" + messageID
}

var outcomes = map[messaging.Resolution]int{messaging.Commit: wire.SysCommit, messaging.Rollback: wire.SysRollback}

// endTransaction serves EndTransaction. It responds when the decision is stored.
func (x *call) endTransaction(r *messaging.EndTransactionRequest) (messaging.Payload, error) {
	text, id, _ := strings.Cut(r.TransactionID, "-")
	offset, err := strconv.ParseInt(text, 10, 64)
	if err != nil || id == "" {
		err = refuse(messaging.InvalidTransactionID, "the transaction ID %.100q is invalid", r.TransactionID)
	}
	if err := cmp.Or(checkTopic(r.Topic.Text()), err); err != nil {
		return nil, err
	}

	_, err = x.client.Start(x.ctx, wire.Command{Code: wire.EndTransaction, Fields: []wire.Field{
		wire.Text("producerGroup", r.Topic.Name), wire.Text("msgId", id),
		wire.Int("commitOrRollback", outcomes[r.Resolution]), wire.Int("tranStateTableOffset", offset),
	}}, 0)()
	return &messaging.StatusResponse{Status: success}, err
}
