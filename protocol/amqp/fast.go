package amqp

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// The methods that accompany every message also have hand-written codecs, which use no reflection and do not allocate.
// The results of the Read functions alias their input.
const (
	IDPublish MethodID = classBasic<<16 | 40
	IDDeliver MethodID = classBasic<<16 | 60
	IDGetOk   MethodID = classBasic<<16 | 71
	IDAck     MethodID = classBasic<<16 | 80
	IDNack    MethodID = classBasic<<16 | 120
)

// Publish is basic.publish.
type Publish struct {
	Exchange, RoutingKey []byte
	Mandatory, Immediate bool
}

// Deliver is basic.deliver.
type Deliver struct {
	ConsumerTag          []byte
	DeliveryTag          uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
}

// ReadPublish reads the arguments of basic.publish.
func ReadPublish(b []byte) (p Publish, err error) {
	ok := len(b) >= 2
	if ok {
		b = b[2:]
		p.Exchange, b, ok = fieldtable.ReadShort(b, ok)
		p.RoutingKey, b, ok = fieldtable.ReadShort(b, ok)
	}
	if !ok || len(b) < 1 {
		return p, truncated(IDPublish)
	}
	p.Mandatory, p.Immediate = b[0]&1 != 0, b[0]&2 != 0
	return p, nil
}

// ReadDeliver reads the arguments of basic.deliver.
func ReadDeliver(b []byte) (d Deliver, err error) {
	var ok bool
	if d.ConsumerTag, b, ok = fieldtable.ReadShort(b, true); !ok || len(b) < 9 {
		return d, truncated(IDDeliver)
	}
	d.DeliveryTag, d.Redelivered = binary.BigEndian.Uint64(b), b[8]&1 != 0
	d.Exchange, b, ok = fieldtable.ReadShort(b[9:], true)
	if d.RoutingKey, _, ok = fieldtable.ReadShort(b, ok); !ok {
		return d, truncated(IDDeliver)
	}
	return d, nil
}

// ReadAck reads the arguments of basic.ack, basic.nack and basic.reject. The first flag is "multiple" for ack and nack,
// and "requeue" for reject. The second flag is "requeue" for nack.
func ReadAck(b []byte) (tag uint64, first, second bool, err error) {
	if len(b) < 9 {
		return 0, false, false, truncated(IDAck)
	}
	return binary.BigEndian.Uint64(b), b[8]&1 != 0, b[8]&2 != 0, nil
}

func beginMethod(dst []byte, channel uint16, id MethodID) []byte {
	return binary.BigEndian.AppendUint32(beginFrame(dst, FrameMethod, channel), uint32(id))
}

// AppendPublish appends basic.publish. AppendContent appends the message that must follow.
func AppendPublish(dst []byte, channel uint16, exchange, routingKey string, mandatory bool) []byte {
	at := len(dst)
	dst = append(beginMethod(dst, channel, IDPublish), 0, 0)
	dst = fieldtable.AppendShort(fieldtable.AppendShort(dst, exchange), routingKey)
	return endFrame(append(dst, bit(mandatory, 1)), at)
}

// AppendDeliver appends basic.deliver. AppendContent appends the message that must follow.
func AppendDeliver(dst []byte, channel uint16, consumerTag string, tag uint64, redelivered bool, exchange, routingKey string) []byte {
	at := len(dst)
	dst = fieldtable.AppendShort(beginMethod(dst, channel, IDDeliver), consumerTag)
	dst = append(binary.BigEndian.AppendUint64(dst, tag), bit(redelivered, 1))
	return endFrame(fieldtable.AppendShort(fieldtable.AppendShort(dst, exchange), routingKey), at)
}

// AppendGetOk appends basic.get-ok. The argument ready is how many messages the queue still has. AppendContent appends
// the message that must follow.
func AppendGetOk(dst []byte, channel uint16, tag uint64, redelivered bool, exchange, routingKey string, ready uint32) []byte {
	at := len(dst)
	dst = binary.BigEndian.AppendUint64(beginMethod(dst, channel, IDGetOk), tag)
	dst = fieldtable.AppendShort(fieldtable.AppendShort(append(dst, bit(redelivered, 1)), exchange), routingKey)
	return endFrame(binary.BigEndian.AppendUint32(dst, ready), at)
}

// AppendAck appends basic.ack.
func AppendAck(dst []byte, channel uint16, tag uint64, multiple bool) []byte {
	at := len(dst)
	dst = binary.BigEndian.AppendUint64(beginMethod(dst, channel, IDAck), tag)
	return endFrame(append(dst, bit(multiple, 1)), at)
}

// AppendNack appends basic.nack.
func AppendNack(dst []byte, channel uint16, tag uint64, multiple, requeue bool) []byte {
	at := len(dst)
	dst = binary.BigEndian.AppendUint64(beginMethod(dst, channel, IDNack), tag)
	return endFrame(append(dst, bit(multiple, 1)|bit(requeue, 2)), at)
}

func bit(set bool, value byte) byte {
	if set {
		return value
	}
	return 0
}
