package grpc

import (
	"cmp"
	"crypto/md5"
	"hash/crc32"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// This file converts between the messages of both protocols. It stores the same properties as RocketMQ's proxy, and has
// the same limits.

const (
	maxUserProperties = 128
	maxPropertyBytes  = 16 << 10
	maxMessageGroup   = 63
	maxFirstCheck     = time.Hour
)

// The properties that only this protocol has fields for.
const (
	propertyBornHost = "__BORNHOST"
	propertyTrace    = "TRACE_CONTEXT"
)

// systemProperties are the names that applications can neither set nor see as user properties.
var systemProperties = func() map[string]bool {
	names := map[string]bool{}
	for name := range strings.FieldsSeq(`TRACE_ON MSG_REGION KEYS TAGS WAIT DELAY RETRY_TOPIC REAL_TOPIC REAL_QID
		TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET BUYER_ID ORIGIN_MESSAGE_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG
		RECONSUME_TIME UNIQ_KEY MAX_RECONSUME_TIMES CONSUME_START_TIME POP_CK POP_CK_OFFSET 1ST_POP_TIME
		TRAN_PREPARED_QUEUE_OFFSET DUP_INFO EXTEND_UNIQ_INFO INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL ARRIVE_TIME
		PUSH_REPLY_TIME CLUSTER MSG_TYPE INNER_MULTI_QUEUE_OFFSET TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS
		TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL __BORNHOST
		BORN_TIMESTAMP DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32#`) {
		names[name] = true
	}
	return names
}()

func hasControl(text string) bool { return strings.ContainsFunc(text, unicode.IsControl) }

// checkText refuses an optional text that is blank or has control characters.
func checkText(code messaging.Code, what, text string) error {
	if hasControl(text) || (text != "" && strings.TrimSpace(text) == "") {
		return refuse(code, "the %s must not be blank, or have control characters", what)
	}
	return nil
}

// checkMessage validates a message that is sent.
func checkMessage(m *messaging.Message) error {
	s := m.SystemProperties
	switch {
	case len(m.Body) == 0:
		return refuse(messaging.BodyEmpty, "the body must not be empty")
	case len(m.Body) > wire.MaxBody:
		return refuse(messaging.BodyTooLarge, "the body has %d bytes, and the limit is %d", len(m.Body), wire.MaxBody)
	case s == nil || strings.TrimSpace(s.MessageID) == "" || hasControl(s.MessageID):
		return refuse(messaging.IllegalMessageID, "a message needs an ID without control characters")
	case strings.Contains(s.Tag, "|"):
		return refuse(messaging.IllegalMessageTag, "the tag must not contain |")
	case len(s.MessageGroup) > maxMessageGroup:
		return refuse(messaging.IllegalMessageGroup, "a message group has at most %d bytes", maxMessageGroup)
	case hasControl(s.TraceContext) || hasControl(s.BornHost):
		return refuse(messaging.BadRequest, "the trace context and the born host must not have control characters")
	}
	return cmp.Or(checkText(messaging.IllegalMessageTag, "tag", s.Tag),
		checkText(messaging.IllegalMessageGroup, "message group", s.MessageGroup), checkProperties(m), checkType(s))
}

func checkProperties(m *messaging.Message) error {
	s := m.SystemProperties
	size := len(s.Tag)
	for _, key := range s.Keys {
		if err := checkText(messaging.IllegalMessageKey, "key", key); err != nil {
			return err
		}
		size += len(key)
	}
	for _, p := range m.UserProperties {
		if systemProperties[p.Key] || strings.HasPrefix(p.Key, "balsa-") {
			return refuse(messaging.IllegalPropertyKey, "the property %.100q belongs to the system", p.Key)
		}
		if hasControl(p.Key) || hasControl(p.Value) {
			return refuse(messaging.IllegalPropertyKey, "the property %.100q has a control character", p.Key)
		}
		size += len(p.Key) + len(p.Value)
	}

	// The other texts get as much room as the properties of a stored message have left.
	others := len(s.Keys) + len(s.MessageID) + len(s.TraceContext) + len(s.BornHost)
	if len(m.UserProperties) > maxUserProperties || size > maxPropertyBytes || others > maxPropertyBytes*3/4 {
		return refuse(messaging.PropertiesTooLarge, "a message has at most %d properties, and %d bytes of properties, "+
			"keys and tag", maxUserProperties, maxPropertyBytes)
	}
	return nil
}

func checkType(s *messaging.System) error {
	delayed, half := s.DeliveryTimestamp != nil, s.MessageType == messaging.Transactional
	switch {
	case s.MessageType > messaging.Transactional || s.LiteTopic != "" || s.Priority != nil:
		return refuse(messaging.Unsupported, "Balsa does not support lite topics and priorities")
	case s.MessageGroup != "" && (delayed || half):
		return refuse(messaging.ConflictWithType, "a message with a message group cannot be delayed or transactional")
	case delayed && (!s.DeliveryTimestamp.IsValid() || time.Until(s.DeliveryTimestamp.AsTime()) > message.MaxDelay):
		return refuse(messaging.IllegalDeliveryTime, "a message can be delayed for at most 365 days")
	case s.FirstCheck.AsDuration() > maxFirstCheck:
		return refuse(messaging.BadRequest, "the first check of a transaction can be delayed for at most an hour")
	}
	return nil
}

// propertiesOf returns the stored properties of a valid message.
func propertiesOf(m *messaging.Message) wire.Properties {
	p := make(wire.Properties, 0, 192)
	add := func(name, value string) {
		if name != "" && value != "" {
			p = wire.AppendProperty(p, name, value)
		}
	}

	// The broker's properties come last, because the last value of a name applies.
	for _, property := range m.UserProperties {
		if property.Key != wire.PropertyGroup {
			add(property.Key, property.Value)
		}
	}
	s := m.SystemProperties
	add(wire.PropertyID, s.MessageID)
	add(wire.PropertyTags, s.Tag)
	add(wire.PropertyKeys, strings.Join(s.Keys, " "))
	add(wire.PropertyGroup, s.MessageGroup)
	add(propertyTrace, s.TraceContext)
	add(propertyBornHost, s.BornHost)
	if s.DeliveryTimestamp != nil {
		add(wire.PropertyDeliverAt, strconv.FormatInt(s.DeliveryTimestamp.AsTime().UnixMilli(), 10))
	}
	if s.MessageType == messaging.Transactional && s.FirstCheck.GetSeconds() > 0 {
		add(wire.PropertyFirstCheck, strconv.FormatInt(s.FirstCheck.Seconds, 10))
	}
	return p
}

// delivered converts a stored message, whose body the result shares. Properties that are not UTF-8 are left out,
// because clients could not decode the response (rule R5).
func delivered(m *wire.Message, language string) *messaging.Message {
	s := &messaging.System{
		BodyDigest: digest(m.Body, language), BodyEncoding: messaging.Identity, MessageType: messaging.Normal,
		BornTimestamp: timestamp(m.BornTime), StoreTimestamp: timestamp(m.StoreTime), StoreHost: m.StoreHost.String(),
		QueueID: m.Queue, QueueOffset: &m.Offset, DeliveryAttempt: 1,
	}
	out := &messaging.Message{Topic: &messaging.Resource{Name: m.Topic}, SystemProperties: s, Body: m.Body}

	origin, all := "", string(m.Properties)
	for property := range strings.SplitSeq(all, "\x02") {
		name, value, _ := strings.Cut(property, "\x01")
		if name == "" || !utf8.ValidString(property) {
			continue
		}
		switch name {
		case wire.PropertyID:
			s.MessageID = value
		case wire.PropertyTags:
			s.Tag = value
		case wire.PropertyKeys:
			s.Keys = strings.Fields(value)
		case wire.PropertyGroup:
			s.MessageGroup, s.MessageType = value, messaging.FIFO
		case wire.PropertyDeliverAt:
			millis, _ := strconv.ParseInt(value, 10, 64)
			s.DeliveryTimestamp, s.MessageType = timestamp(millis), messaging.Delayed
		case wire.PropertyRetryTopic:
			origin = value
		case propertyTrace:
			s.TraceContext = value
		case propertyBornHost:
			s.BornHost = value
		default:
			if !systemProperties[name] {
				out.UserProperties = append(out.UserProperties, &messaging.Property{Key: name, Value: value})
			}
		}
	}

	if s.BornHost == "" {
		s.BornHost = m.BornHost.Addr().String()
	}
	if s.MessageID == "" {
		s.MessageID = wire.MessageID(m.StoreHost, m.Position)
	}
	switch {
	case origin == "":
	case strings.HasPrefix(m.Topic, wire.DLQPrefix):
		s.DeadLetterQueue = &messaging.Origin{Topic: origin, MessageID: s.MessageID}
	case strings.HasPrefix(m.Topic, wire.RetryPrefix):
		out.Topic.Name = origin
	}
	return out
}

// timestamp limits a time to the years that clients accept.
func timestamp(millis int64) *timestamppb.Timestamp {
	const year9999 = 253_402_300_799_000
	return timestamppb.New(time.UnixMilli(min(max(millis, 0), year9999)))
}

// digest returns the checksum of a body. Each client writes a CRC32 differently, so only Java gets this fast one: in
// upper case, without leading zeros. All agree on MD5, which RocketMQ uses.
func digest(body []byte, language string) *messaging.Digest {
	if language == languageJava {
		text := strconv.FormatUint(uint64(crc32.ChecksumIEEE(body)), 16)
		return &messaging.Digest{Type: messaging.CRC32, Checksum: strings.ToUpper(text)}
	}
	sum := md5.Sum(body)
	return &messaging.Digest{Type: messaging.MD5, Checksum: string(wire.AppendHex(nil, sum[:]))}
}
