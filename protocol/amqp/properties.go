package amqp

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// Properties are the decoded properties of a message.
type Properties struct {
	ContentType, ContentEncoding string
	Headers                      Table // nil: the message has none
	DeliveryMode                 uint8 // 2 is persistent
	Priority                     uint8
	CorrelationID, ReplyTo       string
	Expiration                   string // milliseconds, in digits
	MessageID                    string
	Timestamp                    time.Time // whole seconds
	Type, UserID, AppID          string
}

// Property is the index of a property in the property list. Its flag is 0x8000 >> Property.
type Property int

// The properties of the class basic.
const (
	ContentType Property = iota
	ContentEncoding
	Headers
	DeliveryMode
	Priority
	CorrelationID
	ReplyTo
	Expiration
	MessageID
	Timestamp
	Type
	UserID
	AppID
	clusterID // reserved

	properties
)

// Scanned holds the encoded value of each property. A string is stored without its length prefix, and a table with its
// prefix. A missing property is nil.
type Scanned [properties][]byte

// ScanProperties validates a property list and locates its properties. It does not allocate.
//
//	flags uint16, the properties whose flags are set
func ScanProperties(b []byte) (s Scanned, err error) {
	if len(b) < 2 {
		return s, Errorf(SyntaxError, "the property flags are cut off")
	}
	flags := binary.BigEndian.Uint16(b)
	b = b[2:]
	if flags&3 != 0 {
		return s, Errorf(SyntaxError, "unknown property flags %#x", flags)
	}
	for flags != 0 {
		p := Property(bits.LeadingZeros16(flags))
		flags &^= 0x8000 >> p
		rest, ok := b, true
		switch p {
		case Headers:
			if rest, err = fieldtable.Skip(b); err != nil {
				return s, syntaxError(err)
			}
			s[p] = b[:len(b)-len(rest)]
		case DeliveryMode, Priority:
			if ok = len(b) >= 1; ok {
				s[p], rest = b[:1], b[1:]
			}
		case Timestamp:
			if ok = len(b) >= 8; ok {
				s[p], rest = b[:8], b[8:]
			}
		default:
			s[p], rest, ok = fieldtable.ReadShort(b, true)
		}
		if !ok {
			return s, Errorf(SyntaxError, "the property list ends too early")
		}
		b = rest
	}
	if len(b) > 0 {
		return s, Errorf(SyntaxError, "%d bytes follow the property list", len(b))
	}
	return s, nil
}

// Append appends the property list.
func (s *Scanned) Append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0, 0)
	for p := range properties {
		switch {
		case s[p] == nil:
			continue
		case p == Headers || p == DeliveryMode || p == Priority || p == Timestamp:
			dst = append(dst, s[p]...)
		default:
			dst = fieldtable.AppendShort(dst, s[p])
		}
		dst[at+int(p)/8] |= 0x80 >> (p % 8)
	}
	return dst
}

// ReadProperties decodes a property list. An empty slice has no properties.
func ReadProperties(b []byte) (p Properties, err error) {
	if len(b) == 0 {
		return p, nil
	}
	s, err := ScanProperties(b)
	if err != nil {
		return p, err
	}
	for i, to := range p.strings() {
		if to != nil {
			*to = string(s[i])
		}
	}
	if s[Headers] != nil {
		p.Headers = fieldtable.Decode(s[Headers])
	}
	if s[DeliveryMode] != nil {
		p.DeliveryMode = s[DeliveryMode][0]
	}
	if s[Priority] != nil {
		p.Priority = s[Priority][0]
	}
	if s[Timestamp] != nil {
		p.Timestamp = time.Unix(int64(binary.BigEndian.Uint64(s[Timestamp])), 0).UTC()
	}
	return p, nil
}

// strings returns pointers to the short-string fields of p, indexed by Property.
func (p *Properties) strings() [properties]*string {
	return [properties]*string{
		ContentType: &p.ContentType, ContentEncoding: &p.ContentEncoding, CorrelationID: &p.CorrelationID, ReplyTo: &p.ReplyTo,
		Expiration: &p.Expiration, MessageID: &p.MessageID, Type: &p.Type, UserID: &p.UserID, AppID: &p.AppID,
	}
}

// Append appends the property list. A field with its zero value is left out.
func (p *Properties) Append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, 0, 0)
	var flags uint16
	for i, text := range p.strings() {
		before := len(dst)
		switch i := Property(i); {
		case text != nil && *text != "":
			dst = fieldtable.AppendShort(dst, *text)
		case i == Headers && p.Headers != nil:
			dst = fieldtable.Append(dst, p.Headers)
		case i == DeliveryMode && p.DeliveryMode != 0:
			dst = append(dst, p.DeliveryMode)
		case i == Priority && p.Priority != 0:
			dst = append(dst, p.Priority)
		case i == Timestamp && !p.Timestamp.IsZero():
			dst = binary.BigEndian.AppendUint64(dst, uint64(p.Timestamp.Unix()))
		}
		if len(dst) > before {
			flags |= 0x8000 >> i
		}
	}
	binary.BigEndian.PutUint16(dst[at:], flags)
	return dst
}
