package message

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Headers that delay a message. Their values are numbers, or numbers as text.
const (
	HeaderDeliverAt  = "balsa-deliver-at"  // the delivery time in Unix ms; queues read this header
	HeaderDelay      = "balsa-delay"       // the delay in ms
	HeaderDelayLevel = "balsa-delay-level" // one of RocketMQ's delay levels, starting at 1
	HeaderXDelay     = "x-delay"           // the delay in ms, for exchanges of type x-delayed-message
)

// HeaderLetterAt replaces HeaderDeliverAt in a dead-lettered message that a delayed exchange has routed. Only brokers
// set it.
const HeaderLetterAt = "balsa-deliver-letter-at"

// MaxDelay is the longest delay of a message.
const MaxDelay = 365 * 24 * time.Hour

// levels are RocketMQ's delays.
var levels = [...]time.Duration{
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
	6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

var errTooLate = errors.New("a message can be delayed for 365 days at most")

// MayDelay reports whether the properties may contain a delay header. It runs for every message, so it is only a quick
// search and can return false positives.
func MayDelay(properties []byte) bool {
	return len(properties) >= 2 && binary.BigEndian.Uint16(properties)&flagHeaders != 0 &&
		(bytes.Contains(properties, []byte(HeaderDelay[:len("balsa-de")])) || bytes.Contains(properties, []byte(HeaderXDelay)))
}

// DeliverAt returns the delivery time of a message that is published at the given time, both in Unix ms. It returns 0
// for immediate delivery. The header x-delay is honoured only if the argument x is true. A relative delay overrides an
// absolute time, because an application that republishes a message also copies its old delivery time.
func (m *Message) DeliverAt(now int64, x bool) (int64, error) {
	if !MayDelay(m.Properties) {
		return 0, nil
	}
	scanned, err := wire.ScanProperties(m.Properties)
	if err != nil {
		return 0, err
	}
	var text textHeaders
	at, delay := int64(0), int64(0)
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		to := &delay
		switch string(name) {
		case HeaderDeliverAt:
			to = &at
		case HeaderXDelay:
			if !x {
				return true
			}
		case HeaderDelay, HeaderDelayLevel:
		default:
			return true
		}
		var n int64
		if value[0] != 'V' { // null means no delay
			b, _ := text.text(value)
			if value[0] == 'T' && to == &at { // a timestamp is in seconds
				b = append(b, "000"...)
			}
			if n, err = delayValue(string(name), b); err != nil {
				return false
			}
		}
		*to = n // if a header is repeated, the last value applies, as in clients
		return true
	})
	switch {
	case err != nil:
		return 0, err
	case delay > MaxDelay.Milliseconds(), at > now && at-now > MaxDelay.Milliseconds():
		return 0, errTooLate
	case delay > 0:
		return now + delay, nil
	case at > now:
		return at, nil
	}
	return 0, nil
}

// delayValue parses the value of a delay header into milliseconds. A fraction is truncated, as in RabbitMQ's plugin,
// and a level above the highest one is treated as the highest, as in RocketMQ.
func delayValue(name string, text []byte) (int64, error) {
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.IsNaN(f) {
		return 0, fmt.Errorf("the header %s is a whole number, not %.100q", name, text)
	}
	const exact = 1 << 53 // far beyond MaxDelay
	n := int64(min(max(f, -exact), exact))
	switch {
	case name != HeaderDelayLevel || n == 0:
		return n, nil
	case n < 0:
		return 0, fmt.Errorf("the header %s is a number from 1 to %d", name, len(levels))
	}
	return levelDelay(n).Milliseconds(), nil
}

// CheckDelayHeader reports whether a header of a Kafka record can delay the record, and returns an error if its value
// is invalid. The header x-delay is honoured only if the argument x is true.
func CheckDelayHeader(name, value []byte, x bool) (delays bool, err error) {
	switch string(name) {
	case HeaderXDelay:
		if !x {
			return false, nil
		}
	case HeaderDeliverAt, HeaderDelay, HeaderDelayLevel:
	default:
		return false, nil
	}
	if value == nil {
		return false, nil
	}
	if len(value) >= record.ExcerptBytes { // the caller may have only the beginning
		return false, fmt.Errorf("the header %s is a whole number of fewer than %d digits", name, record.ExcerptBytes)
	}
	n, err := delayValue(string(name), value)
	return n > 0, err
}

// XDelay returns the header x-delay in milliseconds, up to MaxDelay. It returns 0 if the header is missing, negative or unreadable.
func (m *Message) XDelay() int64 {
	text, ok := lastHeader(m.Properties, HeaderXDelay)
	if !ok {
		return 0
	}
	n, _ := delayValue(HeaderXDelay, []byte(text))
	return min(max(n, 0), MaxDelay.Milliseconds())
}

// Delay returns a copy of m with its delivery time in a header. As in RabbitMQ, the value of x-delay is negated, so
// that a consumer can republish the message with the same headers without delaying it again.
func (m *Message) Delay(at int64) *Message {
	d := *m
	d.Delayed = true
	d.Properties = AddInt64(m.Properties, m.dueHeader(), at)
	scanned, _ := wire.ScanProperties(d.Properties) // AddInt64 has copied the properties, so they may be modified
	otherType := false
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		switch {
		case string(name) != HeaderXDelay:
		case bytes.IndexByte([]byte("bsIlL"), value[0]) >= 0:
			negate(value[1:])
		default:
			otherType = true
		}
		return true
	})
	if otherType && m.XDelay() > 0 { // a string, a fraction or an unsigned number becomes a signed integer
		if p, err := wire.ReadProperties(d.Properties); err == nil {
			p.Headers[HeaderXDelay] = -m.XDelay()
			d.Properties = p.Append(nil)
		}
	}
	return &d
}

// dueHeader returns the name of the header that holds the delivery time. A dead-lettered message uses its own header,
// because it keeps balsa-deliver-at from its original queue and must not wait for that time again.
func (m *Message) dueHeader() string {
	if m.Letter {
		return HeaderLetterAt
	}
	return HeaderDeliverAt
}

// negate negates a big-endian integer in place, unless it is already negative.
func negate(b []byte) {
	if b[0] > math.MaxInt8 {
		return
	}
	carry := byte(1)
	for i := len(b) - 1; i >= 0; i-- {
		b[i] = ^b[i] + carry
		if b[i] != 0 {
			carry = 0
		}
	}
}

// StoredDelay returns the delivery time of a message that was stored at the given time, both in Unix ms. It returns 0
// for immediate delivery. If the argument `own` is set, the delay headers of Kafka clients are also honoured. No
// gateway has converted those headers to a delivery time.
func (m *Message) StoredDelay(time int64, own bool) int64 { return m.storedDelay(time, own, own) }

// QueueDelay is like StoredDelay, but always honours Balsa's own headers. The argument x says whether x-delay applies.
func (m *Message) QueueDelay(time int64, x bool) int64 { return m.storedDelay(time, true, x) }

func (m *Message) storedDelay(time int64, own, x bool) int64 {
	if !MayDelay(m.Properties) {
		return 0
	}
	if text, ok := lastHeader(m.Properties, m.dueHeader()); ok {
		at, _ := delayValue(HeaderDeliverAt, []byte(text))
		return min(at, time+MaxDelay.Milliseconds())
	}
	if !own || m.Letter {
		return 0
	}
	at, err := m.DeliverAt(time, x)
	if errors.Is(err, errTooLate) {
		return time + MaxDelay.Milliseconds()
	}
	return at
}

// lastHeader returns a header as text. If the name occurs several times, the last one wins, as it does for clients.
func lastHeader(properties []byte, name string) (last string, ok bool) {
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return "", false
	}
	var t textHeaders
	fieldtable.Each(scanned[wire.Headers], func(n, value []byte) bool {
		if string(n) == name {
			var b []byte
			b, ok = t.text(value)
			last = string(b)
		}
		return true
	})
	return last, ok
}

// levelDelay returns the delay of one of RocketMQ's levels, which start at 1. A level above the highest one is treated
// as the highest.
func levelDelay(level int64) time.Duration { return levels[min(level, int64(len(levels)))-1] }
