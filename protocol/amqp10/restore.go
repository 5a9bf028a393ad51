package amqp10

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// Delivery is a stored message, and what the broker adds to it for a receiver.
type Delivery struct {
	Stored
	Exchange, RoutingKey string
	Redelivered          bool
	Failures             uint32
}

// Append appends a valid message, whatever was stored. If the sender used AMQP 1.0, everything after the annotations
// has the sender's bytes.
func (d *Delivery) Append(dst []byte) []byte {
	p, _ := amqp.ScanProperties(d.Properties) // a malformed list has no further properties
	dst = d.appendHeader(dst, &p)
	annotations, original := d.split()
	if len(original) > 0 {
		if whole, ok := d.appendOriginal(d.appendAnnotations(dst, annotations, &p, true), original, &p); ok {
			return whole
		}
	}
	dst = d.appendAnnotations(dst, annotations, &p, false)
	dst = appendApplicationProperties(appendProperties(dst, &p), p[amqp.Headers])
	if string(p[amqp.Type]) == encodedType {
		var m Message
		if m.Read(d.Body) == nil && m.body != nil && len(m.body)+len(m.footer) == len(d.Body) {
			return append(dst, d.Body...)
		}
	}
	return appendVariable(appendDescriptor(dst, DescribesData), codeBinary, d.Body)
}

func (d *Delivery) appendHeader(dst []byte, p *amqp.Scanned) []byte {
	dst, at := beginShort(dst, DescribesHeader, 5)
	dst = appendBool(dst, bytes.Equal(p[amqp.DeliveryMode], persistent))
	if priority := p[amqp.Priority]; priority != nil {
		dst = append(dst, codeUbyte, priority[0])
	} else {
		dst = append(dst, codeNull)
	}
	dst = Append(dst, ttlOf(string(p[amqp.Expiration])))
	return endShort(appendUint(appendBool(dst, !d.Redelivered), d.Failures), at)
}

// ttlOf converts an expiration to a uint, or to null.
func ttlOf(expiration string) any {
	if expiration == "" {
		return nil
	}
	ms, err := strconv.ParseUint(expiration, 10, 64)
	if err != nil {
		return nil
	}
	return uint32(min(ms, math.MaxUint32))
}

// split returns the annotations in s.Sections, and the pieces after them.
func (s *Stored) split() (annotations Value, original []byte) {
	if len(s.Sections) == 0 {
		return nil, nil
	}
	r := binfields.Reader{Rest: s.Sections}
	if v, _, err := readContent(readPiece(&r)); err == nil && CheckAnnotations(v) == nil {
		annotations = v
	}
	return annotations, r.Rest
}

func readPiece(r *binfields.Reader) []byte { return r.Bytes(r.Count(r.Uvarint(), 1)) }

// appendOriginal puts the body back between the pieces. A Kafka client can write any record, so the result counts only
// if it is valid, and has the body and the user ID that the broker has checked.
func (s *Stored) appendOriginal(dst, pieces []byte, p *amqp.Scanned) (_ []byte, ok bool) {
	start := len(dst)
	dst = slices.Grow(dst, len(pieces)+len(s.Body))
	r, body := binfields.Reader{Rest: pieces}, binfields.Reader{Rest: s.Body}
	dst = append(dst, readPiece(&r)...)
	for len(r.Rest) > 0 && !r.Bad {
		dst = append(dst, body.Bytes(body.Count(r.Uvarint(), 1))...)
		dst = append(dst, readPiece(&r)...)
	}
	var m Message
	if r.Bad || body.Bad || m.Read(dst[start:]) != nil ||
		len(m.beforeBody)+len(m.body)+len(m.footer) != len(dst)-start {
		return nil, false
	}
	rest := s.Body
	for _, content := range m.bodyParts {
		if rest, ok = bytes.CutPrefix(rest, content); !ok {
			return nil, false
		}
	}
	return dst, len(rest) == 0 && bytes.Equal(m.Properties[UserID].Bytes(), p[amqp.UserID])
}

func appendProperties(dst []byte, p *amqp.Scanned) []byte {
	var list []any
	set := func(field int, from amqp.Property, convert func([]byte) any) {
		if len(p[from]) > 0 {
			list = append(append(list, make([]any, field-len(list))...), convert(p[from]))
		}
	}
	symbol := func(b []byte) any { return Symbol(b) }
	set(MessageID, amqp.MessageID, restoreID)
	set(UserID, amqp.UserID, func(b []byte) any { return b })
	set(ReplyTo, amqp.ReplyTo, func(b []byte) any { return QueueAddress(string(b)) })
	set(CorrelationID, amqp.CorrelationID, restoreID)
	set(ContentType, amqp.ContentType, symbol)
	set(ContentEncoding, amqp.ContentEncoding, symbol)
	set(CreationTime, amqp.Timestamp, func(b []byte) any { return time.Unix(int64(binary.BigEndian.Uint64(b)), 0) })
	set(GroupID, amqp.AppID, func(b []byte) any { return string(b) })
	if list == nil {
		return dst
	}
	return Append(dst, Composite(DescribesProperties, list...))
}

func restoreID(b []byte) any {
	if bytes.HasPrefix(b, []byte("urn:uuid:")) {
		if id, err := uuid.ParseBytes(b); err == nil {
			return UUID(id)
		}
	}
	return FromField(string(b))
}

// appendApplicationProperties converts the headers that are neither annotations nor nested.
func appendApplicationProperties(dst, table []byte) []byte {
	if table == nil {
		return dst
	}
	var m Map
	headers := fieldtable.Decode(table)
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		switch v := headers[name].(type) {
		case []any, fieldtable.Table:
		default:
			if !isAnnotation([]byte(name)) {
				m = append(m, name, FromField(v))
			}
		}
	}
	if m == nil {
		return dst
	}
	return Append(dst, Described{DescribesApplicationProperties, m})
}
