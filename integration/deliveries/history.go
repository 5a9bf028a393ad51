// Package deliveries records what the publishers and consumers of one queue did and saw, and finds violations of the
// queue's guarantees. It is independent of any client: callers report events, and Check is a pure function of them.
//
// The kinds of violations are:
//
//	lost       a message was confirmed but never delivered
//	back       a message was delivered again after its acknowledgement was committed
//	unflagged  a message was delivered twice with redelivered=false
//	order      a consumer first received a publisher's messages out of order
//	alien      a message was delivered that no publisher sent
//	prefetch   a consumer had more unacknowledged messages than its prefetch allows
//	early      a delayed message was delivered before it was due
//	withheld   a delivered message does not match the queue's filter, or its transaction was not committed
//	key        a message was delivered before the previous message with the same key was acknowledged
//
// AMQP does not confirm acknowledgements. However, a consumer at its prefetch limit receives another message only after
// an earlier acknowledgement is committed. With a prefetch of 10, the 25th delivery therefore proves that the first 15
// acknowledgements are committed.
package deliveries

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/history"
)

// History records the events of one queue. Its methods, and those of its consumers, are safe for concurrent use.
type History struct {
	mu         sync.Mutex
	style      Style
	decisions  chan []byte
	started    time.Time
	rightUntil time.Duration // the brokers' clocks were correct until this time
	messages   map[id]*message
	consumers  []*Consumer
	aliens     []delivery
	confirmed  int
	delivered  int // messages, not deliveries
}

// id identifies a message by its publisher and its sequence number.
type id struct{ publisher, seq int }

func (i id) String() string { return fmt.Sprintf("%d:%d", i.publisher, i.seq) }

type message struct {
	sent, confirmed time.Duration // since the start of the history; 0 if it has not happened
	deliveries      []delivery

	due       time.Duration // the earliest allowed delivery time
	withheld  bool          // the message must not be delivered
	ended     bool          // the transaction of a half message is over
	committed time.Duration // when the transaction was committed
	acked     time.Duration // when a consumer first acknowledged the message
}

// missing reports whether the message must be delivered but has not been.
func (m *message) missing() bool { return m.confirmed > 0 && !m.withheld && len(m.deliveries) == 0 }

// delivery is one delivery of a message to a consumer.
type delivery struct {
	to          *Consumer
	number      int // counts the consumer's deliveries from 1
	redelivered bool
	at          time.Duration
	value       string // the body of an unknown message
}

// Consumer is one consumer of the queue, for the lifetime of its connection.
type Consumer struct {
	h        *History
	name     string
	broker   int
	prefetch int // 0 disables the prefetch check
	got      []id
	acked    []bool // one entry per delivery
	settled  int
	over     bool // the consumer exceeded its prefetch limit
	clean    bool
	doubtful bool // its acknowledgements may have had no effect; see History.Silent
}

// New returns an empty history that begins now.
func New(s Style) *History {
	return &History{style: s, decisions: make(chan []byte, 1000), started: time.Now(), rightUntil: math.MaxInt64, messages: map[id]*message{}}
}

func (h *History) now() time.Duration { return max(time.Since(h.started), 1) }

// Sent records that history.Value(publisher, seq, ...) is about to be published, and returns the properties to publish
// it with. Each message is published once. A publisher is one channel, so its messages are ordered.
func (h *History) Sent(publisher, seq int) (properties []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name, m := id{publisher, seq}, &message{sent: h.now()}
	h.messages[name] = m
	p := h.newProperties(name, m)
	return p.Append(nil)
}

// Confirmed records that the server has confirmed a message.
func (h *History) Confirmed(publisher, seq int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name := id{publisher, seq}
	m := h.messages[name]
	m.confirmed = h.now()
	h.confirmed++
	if h.style == Half {
		h.endLocked(name, m)
	}
}

// Consumer adds a consumer that is connected to the given broker. The consumer must acknowledge or return its
// deliveries in order.
func (h *History) Consumer(name string, broker, prefetch int) *Consumer {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Consumer{h: h, name: name, broker: broker, prefetch: prefetch}
	h.consumers = append(h.consumers, c)
	return c
}

func (c *Consumer) Delivered(value []byte, redelivered bool) {
	h := c.h
	h.mu.Lock()
	defer h.mu.Unlock()
	d := delivery{to: c, number: len(c.got) + 1, redelivered: redelivered, at: h.now()}
	publisher, seq, err := history.Parse(value)
	name := id{publisher, seq}
	if m := h.messages[name]; err == nil && m != nil {
		if len(m.deliveries) == 0 {
			h.delivered++
		}
		m.deliveries = append(m.deliveries, d)
	} else {
		d.value = string(value[:min(len(value), 40)])
		h.aliens = append(h.aliens, d)
	}
	c.got = append(c.got, name)
	c.acked = append(c.acked, false)
	c.over = c.over || c.prefetch > 0 && len(c.got)-c.settled > c.prefetch
}

// Acked records that the client is about to acknowledge the next n deliveries.
func (c *Consumer) Acked(n int) { c.settle(n, true) }

// Returned records that the client is about to nack or reject the next n deliveries with requeue.
func (c *Consumer) Returned(n int) { c.settle(n, false) }

func (c *Consumer) settle(n int, ack bool) {
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	for range n {
		c.acked[c.settled] = ack
		if m := c.h.messages[c.got[c.settled]]; ack && m != nil && m.acked == 0 {
			m.acked = c.h.now()
		}
		c.settled++
	}
}

// Closed records that the connection was closed cleanly and that its broker has kept running since. The broker has then
// committed all of the consumer's acknowledgements.
func (c *Consumer) Closed() {
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	c.clean = true
}

// SilenceWarning is the end of the log message for the event that History.Silent records.
const SilenceWarning = "the messages of its consumers return to the queue"

// Silent records that the queue's leader lost contact with a running broker for so long that it redelivered the
// messages held by that broker's consumers. The acknowledgements of these consumers then have no effect, and the
// consumers are not notified.
func (h *History) Silent(broker int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.consumers {
		c.doubtful = c.doubtful || c.broker == broker
	}
}

// WrongClocks records that the clocks of two brokers are wrong at the same time. Delays use the median of the clocks,
// so delayed messages may be delivered early from now on.
func (h *History) WrongClocks() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.rightUntil = min(h.rightUntil, h.now())
}

// SeesOwnOutcomes reports whether a second delivery of a message to this consumer proves that the consumer's outcome
// for the first one was applied.
func (c *Consumer) SeesOwnOutcomes() bool {
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	return !c.doubtful && !c.h.style.copies()
}

// certain reports whether the acknowledgement of the consumer's nth delivery is known to be committed.
func (c *Consumer) certain(n int) bool {
	return c.acked[n-1] && !c.doubtful && (c.clean || c.prefetch > 0 && n <= len(c.got)-c.prefetch)
}

// Counts returns how many messages were confirmed, and how many were delivered.
func (h *History) Counts() (confirmed, delivered int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.confirmed, h.delivered
}

// Missing returns how many confirmed messages were not delivered yet.
func (h *History) Missing() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.messages {
		if m.missing() {
			n++
		}
	}
	return n
}
