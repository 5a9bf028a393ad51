package amqp10

import (
	"bytes"
	"encoding/binary"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// Stored is a message in the form in which queues store it. Routing, expiry and the other protocols use only the
// properties and the body.
type Stored struct {
	Properties []byte // a property list of AMQP 0-9-1
	Body       []byte
	// Sections has what is needed to restore the sender's bytes. It is empty if the other fields are enough. A piece is a
	// varint length followed by that many bytes.
	//
	//	a piece with the map of message annotations, or an empty one
	//	if the sender used AMQP 1.0: a piece, and then any number of times a varint n and another piece
	//
	// The message from its properties on consists of these pieces, with the next n bytes of the body between them.
	Sections []byte
}

const (
	// MaxMetadata limits the size of a message apart from the content of its body, in each of the two encodings. An
	// AMQP 0-9-1 client must receive all properties in one frame.
	MaxMetadata = 120 << 10

	// encodedType is the property `type` of a message whose body consists of AMQP 1.0 sections.
	encodedType = "amqp-1.0"
	// deliverAt is the header with which queues delay a message until a time in Unix ms.
	deliverAt = "balsa-deliver-at"
	// queuePrefix begins the address of a queue.
	queuePrefix = "/queues/"
)

var errMetadata = Errorf(MessageSizeExceeded, "the annotations and properties have more than %d bytes", MaxMetadata)

// Store converts a message as RabbitMQ does. It reuses the buffers s.Properties and s.Sections. The body may share memory
// with the message.
func (s *Stored) Store(m *Message) error {
	if len(m.Annotations)+len(m.beforeBody)+len(m.footer) > MaxMetadata {
		return errMetadata
	}
	if err := s.storeProperties(m); err != nil {
		return err
	}
	return s.storeBody(m)
}

func (s *Stored) storeBody(m *Message) error {
	s.Body, s.Sections = m.Value().Bytes(), s.Sections[:0]
	var buffer [8]byte
	usual := appendSize(appendDescriptor(buffer[:0], DescribesData), codeBinary, len(s.Body))
	if m.Annotations == nil && m.beforeBody == nil && m.footer == nil &&
		len(m.body) == len(usual)+len(s.Body) && bytes.HasPrefix(m.body, usual) {
		return nil
	}
	s.Body, s.Sections = nil, appendPiece(s.Sections, m.Annotations, nil)
	before := m.beforeBody
	for framing, content := range m.bodyParts {
		s.Sections = binary.AppendUvarint(appendPiece(s.Sections, before, framing), uint64(len(content)))
		before = nil
		if len(s.Sections) > MaxMetadata {
			return s.storeJoined(m)
		}
		if s.Body == nil {
			s.Body = slices.Clip(content)
		} else {
			s.Body = append(s.Body, content...)
		}
	}
	s.Sections = appendPiece(s.Sections, before, m.footer)
	return nil
}

// storeJoined stores a body as one data section, because the framing of its many sections would exceed MaxMetadata.
func (s *Stored) storeJoined(m *Message) error {
	s.Body = nil
	for _, content := range m.bodyParts {
		s.Body = append(s.Body, content...)
	}

	framing := appendSize(appendDescriptor(nil, DescribesData), codeBinary, len(s.Body))
	s.Sections = appendPiece(s.Sections[:0], m.Annotations, nil)
	s.Sections = binary.AppendUvarint(appendPiece(s.Sections, m.beforeBody, framing), uint64(len(s.Body)))
	if len(s.Sections) > MaxMetadata {
		return errMetadata
	}

	s.Sections = appendPiece(s.Sections, nil, m.footer)
	return nil
}

// appendPiece appends one piece that consists of two slices.
func appendPiece(dst, a, b []byte) []byte {
	return append(append(binary.AppendUvarint(dst, uint64(len(a)+len(b))), a...), b...)
}

var persistent = []byte{2}

func (s *Stored) storeProperties(m *Message) error {
	var p amqp.Scanned
	if m.Durable {
		p[amqp.DeliveryMode] = persistent
	}
	if m.Priority != nil {
		p[amqp.Priority] = m.Priority[1:]
	}
	if ms, ok := m.TTL.Uint(); ok {
		p[amqp.Expiration] = strconv.AppendUint(nil, ms, 10)
	}
	if ms, ok := m.Properties[CreationTime].Int(); ok && ms >= 0 {
		p[amqp.Timestamp] = binary.BigEndian.AppendUint64(nil, uint64(ms/1000))
	}
	if len(m.Properties[UserID].Bytes()) > math.MaxUint8 { // dropping it would skip the check of the sender
		return Errorf(InvalidField, "the user-id has more than %d bytes", math.MaxUint8)
	}
	p[amqp.UserID] = short(m.Properties[UserID].Bytes())
	p[amqp.ContentType] = short(m.Properties[ContentType].Bytes())
	p[amqp.ContentEncoding] = short(m.Properties[ContentEncoding].Bytes())
	p[amqp.AppID] = short(m.Properties[GroupID].Bytes())
	p[amqp.ReplyTo] = short(replyQueue(m.Properties[ReplyTo].Bytes()))
	p[amqp.Type] = short(m.Annotations.Get("x-basic-type").Bytes())
	if m.encodedBody() {
		p[amqp.Type] = []byte(encodedType)
	}

	// The table is built at the start of the buffer, and the list after it.
	table := append(s.Properties[:0], 0, 0, 0, 0)
	p[amqp.MessageID], table = storeID(table, "x-message-id", m.Properties[MessageID])
	p[amqp.CorrelationID], table = storeID(table, "x-correlation-id", m.Properties[CorrelationID])
	table = appendHeaders(table, m)
	if len(table) > MaxMetadata {
		return errMetadata
	}
	if len(table) > 4 {
		p[amqp.Headers] = endSized(table, 0)
		if _, err := fieldtable.Skip(table); err != nil {
			return Errorf(InvalidField, "the annotations or properties exceed a limit: %v", err)
		}
	}
	both := p.Append(table)
	s.Properties = both[:copy(both, both[len(table):])]
	return nil
}

func appendHeaders(table []byte, m *Message) []byte {
	ownDelay, ownTime := false, false // the application properties have x-delay, and a delivery time
	for key, v := range m.ApplicationProperties.Entries() {
		name := key.Bytes()
		ownDelay = ownDelay || string(name) == "x-delay"
		ownTime = ownTime || string(name) == deliverAt

		switch {
		case string(name) == "CC" || string(name) == "BCC": // these would route the message
		case string(name) == deliverAt && v.Type() == TypeTimestamp: // queues expect milliseconds
			ms, _ := v.Int()
			table = fieldtable.AppendValue(fieldtable.AppendShort(table, name), ms)
		default:
			table = appendField(table, name, v)
		}
	}

	for key, v := range m.Annotations.Entries() {
		n, isNumber := v.Int()
		switch name := key.Bytes(); {
		case string(name) == "x-cc":
			table = appendField(table, []byte("CC"), v)
		case string(name) == "x-delay" && n < 0 && ownDelay:
			// The broker has negated this delay in an earlier delivery. It must not cancel the sender's own.
		case string(name) == "x-opt-delivery-time" && isNumber && !ownTime:
			table = appendField(table, name, v)
			table = fieldtable.AppendValue(fieldtable.AppendShort(table, []byte(deliverAt)), n)
		case !bytes.HasPrefix(name, []byte("x-basic-")):
			table = appendField(table, name, v)
		}
	}
	return table
}

// short returns nil unless b is a short string of AMQP 0-9-1 that is not empty.
func short(b []byte) []byte {
	if len(b) == 0 || len(b) > math.MaxUint8 {
		return nil
	}
	return b
}

// storeID returns an ID as a property, or else adds it to the headers.
func storeID(table []byte, header string, id Value) (property, headers []byte) {
	n, isNumber := id.Int()
	switch {
	case id.IsNull():
		return nil, table
	case isNumber:
		return strconv.AppendInt(nil, n, 10), table
	case id.Type() == TypeBinary:
		return nil, fieldtable.AppendValue(fieldtable.AppendShort(table, header), id.Bytes())
	case len(id.Bytes()) > math.MaxUint8:
		return nil, appendField(table, []byte(header), id)
	}
	return id.Printed(), table
}

// replyQueue returns the name in the address of a queue. Any other address stays as it is.
func replyQueue(address []byte) []byte {
	if escaped, ok := bytes.CutPrefix(address, []byte(queuePrefix)); ok {
		if name, err := url.PathUnescape(string(escaped)); err == nil {
			return []byte(name)
		}
	}
	return address
}

// QueueAddress returns the address of a queue.
func QueueAddress(name string) string { return queuePrefix + Escape(name) }

// Escape percent-encodes a part of an address.
func Escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
