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
)

// Headers that delay a message. Their values are numbers, or numbers as text.
const (
	HeaderDeliverAt  = "balsa-deliver-at"  // when it is delivered, in ms since 1970. Queues go by this one
	HeaderDelay      = "balsa-delay"       // ms from now on
	HeaderDelayLevel = "balsa-delay-level" // one of RocketMQ's levels, from 1 on
	HeaderXDelay     = "x-delay"           // ms, for exchanges of the type x-delayed-message
)

// HeaderLetterAt is HeaderDeliverAt for a dead letter that a delayed exchange has routed. Only brokers set it.
const HeaderLetterAt = "balsa-deliver-letter-at"

// MaxDelay is the longest delay of a message.
const MaxDelay = 365 * 24 * time.Hour

// levels are RocketMQ's delays.
var levels = [...]time.Duration{
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
	6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

var errTooLate = errors.New("a message can be delayed for 365 days at most")

// MayDelay says whether properties may have one of the headers. It is quick, because each message is asked.
func MayDelay(properties []byte) bool {
	return len(properties) >= 2 && binary.BigEndian.Uint16(properties)&flagHeaders != 0 &&
		(bytes.Contains(properties, []byte(HeaderDelay[:len("balsa-de")])) || bytes.Contains(properties, []byte(HeaderXDelay)))
}

// DeliverAt returns when a message is to be delivered, in ms since 1970; 0: at once. now is when it was published. x says that x-delay counts. A
// delay counts before a time: programs that publish a copy of a message also copy the header that tells when the first one was delivered.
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
	wire.EachField(scanned[wire.Headers], func(name, value []byte) bool {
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
			if n, err = delayValue(string(name), b); err != nil {
				return false
			}
		}
		*to = n // the last one of a name counts, as for clients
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

// delayValue reads the value of a header that delays a message, in milliseconds. A fraction is cut off, as in RabbitMQ's plugin, and a
// level above the highest one counts as the highest, as in RocketMQ.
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
	return levels[min(n, int64(len(levels)))-1].Milliseconds(), nil
}

// CheckDelayHeader refuses a header of a Kafka record that asks for a delay, but has a value that cannot be read.
func CheckDelayHeader(name, value []byte) (err error) {
	switch string(name) {
	case HeaderDeliverAt, HeaderDelay, HeaderDelayLevel, HeaderXDelay:
		if value != nil {
			_, err = delayValue(string(name), value)
		}
	}
	return err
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

// Delay returns m with the time of its delivery in a header. x-delay becomes negative, as in RabbitMQ: a consumer may publish the
// message again with the same headers, and wants no delay then.
func (m *Message) Delay(at int64) *Message {
	d := *m
	d.Delayed = true
	d.Properties = AddInt64(m.Properties, m.dueHeader(), at)
	scanned, _ := wire.ScanProperties(d.Properties) // AddInt64 has made a copy
	otherType := false
	wire.EachField(scanned[wire.Headers], func(name, value []byte) bool {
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

// dueHeader names the header with the time of the delivery. A dead letter keeps balsa-deliver-at from the queue in which it died,
// and must not wait for that time again.
func (m *Message) dueHeader() string {
	if m.Letter {
		return HeaderLetterAt
	}
	return HeaderDeliverAt
}

// negate changes the sign of a number, unless it is negative.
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

// StoredDelay is when a stored message is to be delivered, in ms since 1970; 0: at once. time is when it was stored. own says that the queue takes
// delays from Kafka clients, whose messages no broker has looked at.
func (m *Message) StoredDelay(time int64, own bool) int64 {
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
	at, err := m.DeliverAt(time, true)
	if errors.Is(err, errTooLate) {
		return time + MaxDelay.Milliseconds()
	}
	return at
}

// lastHeader returns the header of a name as text. Of several it is the last one, as for clients.
func lastHeader(properties []byte, name string) (last string, ok bool) {
	scanned, err := wire.ScanProperties(properties)
	if err != nil {
		return "", false
	}
	var t textHeaders
	wire.EachField(scanned[wire.Headers], func(n, value []byte) bool {
		if string(n) == name {
			var b []byte
			b, ok = t.text(value)
			last = string(b)
		}
		return true
	})
	return last, ok
}
