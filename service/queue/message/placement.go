package message

import (
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// Headers that a forwarding queue reads. Their values are text or numbers.
const (
	// HeaderPartition is the partition of the target in which a forwarded message is stored.
	HeaderPartition = "balsa-partition"
	// HeaderTopicID is the ID of the target's topic in hexadecimal. It applies only in a queue to which only brokers
	// write, because no permission is checked for that target (rule R10).
	HeaderTopicID = "balsa-topic-id"
	// HeaderFirstCheck is the time in ms from storing a half message to its first status check.
	HeaderFirstCheck = "balsa-half-check-after"
	// HeaderHalfOffset restricts a decision to the half message at this offset. A check has the offset of its half
	// message in this header. Both apply only to queues to which only brokers write.
	HeaderHalfOffset = "balsa-half-offset"
)

// HeaderID is the header that holds the message ID of a record without AMQP properties.
const HeaderID = "message_id"

// HasID reports whether the property message_id, or the header of that name, equals id.
func (m *Message) HasID(id string) bool {
	if own := Property(m.Properties, HeaderID); own != nil && string(own) == id {
		return true
	}
	own, ok := HeaderText(m.Properties, HeaderID)
	return ok && own == id
}

// TargetPartition returns the value of HeaderPartition, if that is a valid partition number.
func (m *Message) TargetPartition() (partition int32, ok bool) {
	text, _ := lastHeader(m.Properties, HeaderPartition)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 31)
	return int32(n), err == nil
}

// TargetTopic returns the value of HeaderTopicID, if that is a valid topic ID.
func (m *Message) TargetTopic() (id [16]byte, ok bool) {
	text, _ := lastHeader(m.Properties, HeaderTopicID)
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(id) {
		return id, false
	}
	return [16]byte(b), true
}

// HalfOffset returns the value of HeaderHalfOffset, if the message has that header.
func (m *Message) HalfOffset() (offset int64, ok bool) {
	text, _ := lastHeader(m.Properties, HeaderHalfOffset)
	offset, err := strconv.ParseInt(text, 10, 64)
	return offset, err == nil
}

// FirstCheck returns the value of HeaderFirstCheck, up to MaxDelay. If the header is missing or invalid, it returns the
// given default.
func (m *Message) FirstCheck(otherwise time.Duration) time.Duration {
	text, _ := lastHeader(m.Properties, HeaderFirstCheck)
	if text == "" {
		return otherwise
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms < 0 {
		return otherwise
	}
	return time.Duration(min(ms, MaxDelay.Milliseconds())) * time.Millisecond
}

// Placed returns the message as its target stores it. A Kafka record loses the headers above, so that they do not apply
// again if a consumer publishes a copy. The properties of an AMQP message are never changed.
func (m *Message) Placed() *Message {
	if m.Kafka == nil || !slices.ContainsFunc(m.Kafka.Headers, isPlacement) {
		return m
	}
	placed := *m
	placed.Kafka = &Kafka{slices.DeleteFunc(slices.Clone(m.Kafka.Headers), isPlacement)}
	return &placed
}

func isPlacement(h record.Header) bool {
	switch string(h.Key) {
	case HeaderPartition, HeaderTopicID, HeaderFirstCheck:
		return true
	}
	return false
}
