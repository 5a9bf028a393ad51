package records

import (
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"strings"

	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// added are the properties of every delivered message. Clients need them for replies and for tracing.
const added = wire.PropertyCluster + "\x01" + wire.Cluster + "\x02" +
	wire.PropertyRegion + "\x01" + wire.Region + "\x02" +
	wire.PropertyTrace + "\x01true\x02"

// placeIDSize is the length of a PlaceID.
const placeIDSize = 32

// room is the space for the properties that come from a record. The remaining space is for a PlaceID.
const room = wire.MaxProperties - len(wire.PropertyID) - placeIDSize - 2

// amqpProperties are the properties of an AMQP message that become properties of the same names.
var amqpProperties = []string{"content_type", "content_encoding", "correlation_id", "reply_to", "type", "app_id"}

// Decoder converts the records of one partition to messages. It is not safe for concurrent use.
type Decoder struct {
	Topic     string // as clients know it, with at most wire.MaxTopic bytes
	TopicID   [16]byte
	Partition int32
	// Host is the store host of every message, and the born host of a record that no RocketMQ client wrote.
	Host netip.AddrPort

	m          wire.Message
	identified bool // m has the property UNIQ_KEY
	crowded    bool // a property was left out for lack of space
	parser     message.Parser
}

// Decode returns the message of a record. It is valid until the next call, and its body aliases the record's value.
// Headers that clients could not decode are left out (rule R5).
func (d *Decoder) Decode(r *record.Record) *wire.Message {
	m := &d.m
	*m = wire.Message{
		Topic: d.Topic, Queue: d.Partition, Offset: r.Offset, Body: r.Value, Properties: m.Properties,
		Position: wire.NewPosition(strings.HasPrefix(d.Topic, wire.RetryPrefix), d.TopicID, d.Partition, r.Offset),
		BornTime: r.Timestamp, BornHost: d.Host, StoreTime: r.Timestamp, StoreHost: d.Host,
	}
	d.setProperties(r, nil)
	if d.crowded { // subscriptions select by the tag, so it takes precedence
		d.setProperties(r, tagOf(r))
	}
	m.StoreHost = d.Host // clients connect to it, and the gateway that received the message may no longer exist
	if !d.identified {
		m.Properties = append(append(m.Properties, wire.PropertyID...), 1)
		m.Properties = append(appendPlaceID(m.Properties, d.TopicID, d.Partition, r.Offset), 2)
	}
	return m
}

// Due returns the time in Unix milliseconds until which a queue delays a record, or 0.
func (d *Decoder) Due(r *record.Record) int64 {
	m := d.parser.Parse(r)
	return m.StoredDelay(r.Timestamp, false)
}

func tagOf(r *record.Record) (tag []byte) {
	r.Headers(func(h record.Header) bool {
		if string(h.Key) == wire.PropertyTags {
			tag = h.Value
		}
		return true
	})
	return tag
}

func (d *Decoder) setProperties(r *record.Record, tag []byte) {
	d.m.Properties = append(d.m.Properties[:0], added...)
	d.identified, d.crowded = false, false
	d.add([]byte(wire.PropertyTags), tag)
	d.add([]byte(wire.PropertyKeys), r.Key)
	first, origin, wantsID := true, false, true
	r.Headers(func(h record.Header) bool {
		switch {
		case first && string(h.Key) == headerAMQP:
			d.addAMQP(r)
		case !origin && string(h.Key) == HeaderOrigin:
			var withID bool
			withID, origin = readOrigin(h.Value, &d.m)
			if origin {
				wantsID = withID
			} else {
				d.add(h.Key, h.Value)
			}
		case wantsID && string(h.Key) == HeaderID:
			wantsID = false
			d.add([]byte(wire.PropertyID), h.Value)
		case escaped(h.Key):
			d.add(h.Key[len(escapePrefix):], h.Value)
		case !hidden(h.Key):
			d.add(h.Key, h.Value)
		}
		first = false
		return true
	})
}

// addAMQP adds the properties of an AMQP message. Its headers need no conversion, because the record repeats them as
// text.
func (d *Decoder) addAMQP(r *record.Record) {
	properties := d.parser.Parse(r).Properties
	d.add([]byte(wire.PropertyID), message.Property(properties, HeaderID))
	for _, name := range amqpProperties {
		d.add([]byte(name), message.Property(properties, name))
	}
}

// add appends a property if clients can decode it. They ignore a property without a value.
func (d *Decoder) add(name, value []byte) {
	if len(value) == 0 || len(name) == 0 || !wire.Encodable(name) || !wire.Encodable(value) {
		return
	}
	if len(d.m.Properties)+len(name)+len(value)+2 > room {
		d.crowded = true
		return
	}
	d.m.Properties = wire.AppendProperty(d.m.Properties, name, value)
	d.identified = d.identified || string(name) == wire.PropertyID
}

// PlaceID returns the message ID of a record that has none: the start of the topic's ID (4), the partition (4) and the
// offset (8), in hexadecimal.
func PlaceID(topicID [16]byte, partition int32, offset int64) string {
	return string(appendPlaceID(nil, topicID, partition, offset))
}

func appendPlaceID(dst []byte, topicID [16]byte, partition int32, offset int64) []byte {
	binary.BigEndian.PutUint32(topicID[4:], uint32(partition))
	binary.BigEndian.PutUint64(topicID[8:], uint64(offset))
	return wire.AppendHex(dst, topicID[:])
}

// ParsePlaceID returns the partition and the offset in a message ID, if PlaceID can have made the ID for this topic.
func ParsePlaceID(id string, topicID [16]byte) (partition int32, offset int64, ok bool) {
	raw, err := hex.DecodeString(id)
	if err != nil || len(id) != placeIDSize || [4]byte(raw) != [4]byte(topicID[:]) {
		return 0, 0, false
	}
	return int32(binary.BigEndian.Uint32(raw[4:])), int64(binary.BigEndian.Uint64(raw[8:])), true
}
