package amqp

import (
	"encoding/binary"
	"math/bits"
	"time"
)

// Properties are those of a message.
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

// Property is the place of a property in the property list. Its flag is 0x8000 >> Property.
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

// Scanned has where each property stands in a property list: a string without its length, a table with it. What the message does not have is
// nil.
type Scanned [properties][]byte

// ScanProperties checks a property list and finds its properties. It needs no memory.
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
			if rest, err = skipTable(b, 1); err != nil {
				return s, err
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
			s[p], rest, ok = readShort(b, true)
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

// ReadProperties decodes a property list. Nil is one without properties.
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
		p.Headers = table(s[Headers][4:])
	}
	if s[DeliveryMode] != nil {
		p.DeliveryMode = s[DeliveryMode][0]
	}
	if s[Priority] != nil {
		p.Priority = s[Priority][0]
	}
	if s[Timestamp] != nil {
		p.Timestamp = timestamp(s[Timestamp])
	}
	return p, nil
}

// strings has the fields of p that are short strings, each at its place.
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
			dst = appendShort(dst, *text)
		case i == Headers && p.Headers != nil:
			dst = AppendTable(dst, p.Headers)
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
