package rocketmq

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"

	"github.com/balsa-broker/balsa/internal/binfields"
)

const (
	// MaxTopic limits the name of a topic. Clients read the length as a signed byte.
	MaxTopic = 127
	// MaxBody limits the body of a message, so that a response with the message fits in a frame.
	MaxBody = MaxFrame - 64<<10
	// MaxBatch limits the number of messages in a batch. The response lists all their IDs in its header.
	MaxBatch = 100_000

	messageMagic = 0xDAA320A7
)

// Bits of Message.SysFlag.
const (
	SysCompressed  = 0x1
	SysTransaction = 0xc // the mask for the three following values
	SysHalf        = 0x4
	SysCommit      = 0x8
	SysRollback    = 0xc
	sysBornV6      = 0x10
	sysStoreV6     = 0x20
	SysCompression = 0x700 // the mask for the method of compression
)

// Message is a message as clients receive it. Times are in Unix milliseconds.
type Message struct {
	Topic      string
	Queue      int32
	Flag       int32 // belongs to the application
	Offset     int64
	Position   Position
	SysFlag    int32
	BornTime   int64
	BornHost   netip.AddrPort // the producer
	StoreTime  int64
	StoreHost  netip.AddrPort // a gateway to which the client can send requests about the message
	Retries    int32
	Body       []byte
	Properties Properties
}

// Append appends the message as in the body of a pull's response. The topic and the properties must be within their
// limits.
//
//	size (4), magic (4), CRC-32 of the body without its top bit (4), queue (4), flag (4), offset (8), position (8),
//	system flag (4), born time (8), born host, store time (8), store host, retries (4), zero (8),
//	body (4 + bytes), topic (1 + text), properties (2 + text)
func (m *Message) Append(dst []byte) []byte {
	be, start := binary.BigEndian, len(dst)
	flag := m.SysFlag &^ (sysBornV6 | sysStoreV6)
	if IsV6(m.BornHost) {
		flag |= sysBornV6
	}
	if IsV6(m.StoreHost) {
		flag |= sysStoreV6
	}
	dst = be.AppendUint64(dst, messageMagic)
	dst = be.AppendUint32(dst, crc32.ChecksumIEEE(m.Body)&0x7fffffff)
	dst = be.AppendUint32(dst, uint32(m.Queue))
	dst = be.AppendUint32(dst, uint32(m.Flag))
	dst = be.AppendUint64(dst, uint64(m.Offset))
	dst = be.AppendUint64(dst, uint64(m.Position))
	dst = be.AppendUint32(dst, uint32(flag))
	dst = AppendHost(be.AppendUint64(dst, uint64(m.BornTime)), m.BornHost)
	dst = AppendHost(be.AppendUint64(dst, uint64(m.StoreTime)), m.StoreHost)
	dst = be.AppendUint64(be.AppendUint32(dst, uint32(m.Retries)), 0)
	dst = append(be.AppendUint32(dst, uint32(len(m.Body))), m.Body...)
	dst = append(append(dst, byte(len(m.Topic))), m.Topic...)
	dst = append(be.AppendUint16(dst, uint16(len(m.Properties))), m.Properties...)
	be.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// ReadMessage decodes the first message in b. Its body and properties alias b.
func ReadMessage(b []byte) (m Message, rest []byte, err error) {
	r := binfields.Reader{Rest: b}
	size, magic, checksum := r.Uint32(), r.Uint32(), r.Uint32()
	m.Queue, m.Flag = int32(r.Uint32()), int32(r.Uint32())
	m.Offset, m.Position = r.Int64(), Position(r.Int64())
	flag := int32(r.Uint32())
	m.SysFlag = flag &^ (sysBornV6 | sysStoreV6)
	m.BornTime, m.BornHost = r.Int64(), ReadHost(&r, flag&sysBornV6 != 0)
	m.StoreTime, m.StoreHost = r.Int64(), ReadHost(&r, flag&sysStoreV6 != 0)
	m.Retries = int32(r.Uint32())
	r.Bytes(8)
	m.Body = r.Bytes(int(r.Uint32()))
	m.Topic = string(r.Bytes(int(int8(r.Byte()))))
	m.Properties = r.Bytes(int(int16(r.Uint16())))
	switch {
	case r.Bad || int64(size) != int64(len(b)-len(r.Rest)):
		return Message{}, nil, malformed("the lengths in a message do not add up")
	case magic != messageMagic || checksum != crc32.ChecksumIEEE(m.Body)&0x7fffffff:
		return Message{}, nil, malformed("a message has the wrong magic number or checksum")
	}
	return m, r.Rest, nil
}

// IsV6 reports whether AppendHost writes 16 bytes for the address.
func IsV6(host netip.AddrPort) bool { return host.Addr().Is6() && !host.Addr().Is4In6() }

// AppendHost appends an IP address (4 or 16) and a port (4). The zero value is written as 0.0.0.0:0.
func AppendHost(dst []byte, host netip.AddrPort) []byte {
	address := host.Addr().As16()
	if IsV6(host) {
		dst = append(dst, address[:]...)
	} else {
		dst = append(dst, address[12:]...)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(host.Port()))
}

// ReadHost reads what AppendHost wrote.
func ReadHost(r *binfields.Reader, v6 bool) netip.AddrPort {
	size := 4
	if v6 {
		size = 16
	}
	address, _ := netip.AddrFromSlice(r.Bytes(size))
	return netip.AddrPortFrom(address.Unmap(), uint16(r.Uint32()))
}

// AppendToBatch appends the flag, the body and the properties of the message to the body of a batch.
//
//	size (4), zero (8), flag (4), body (4 + bytes), properties (2 + text)
func (m *Message) AppendToBatch(dst []byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint64(be.AppendUint32(dst, uint32(22+len(m.Body)+len(m.Properties))), 0)
	dst = be.AppendUint32(dst, uint32(m.Flag))
	dst = append(be.AppendUint32(dst, uint32(len(m.Body))), m.Body...)
	return append(be.AppendUint16(dst, uint16(len(m.Properties))), m.Properties...)
}

// ReadBatch appends the messages in the body of a batch to dst. Each is a copy of common with its own flag, body and
// properties, which alias the batch.
func ReadBatch(dst []Message, batch []byte, common *Message) ([]Message, error) {
	if len(batch) == 0 {
		return dst, malformed("the batch is empty")
	}
	for r, count := (binfields.Reader{Rest: batch}), 0; len(r.Rest) > 0; count++ {
		if count == MaxBatch {
			return dst, fmt.Errorf("%w: the batch has more than %d messages", ErrTooLarge, MaxBatch)
		}
		before := len(r.Rest)
		size := r.Uint32()
		r.Bytes(8)
		flag := int32(r.Uint32())
		body := r.Bytes(int(r.Uint32()))
		properties := r.Bytes(int(int16(r.Uint16())))
		if r.Bad || int64(size) != int64(before-len(r.Rest)) {
			return dst, malformed("the lengths in message %d of the batch do not add up", count)
		}
		dst = append(dst, *common)
		m := &dst[len(dst)-1]
		m.Flag, m.Body, m.Properties = flag, body, properties
	}
	return dst, nil
}
