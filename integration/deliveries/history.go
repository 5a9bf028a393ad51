// Package deliveries records what the publishers and consumers of one queue did and saw, and finds what may not be. It knows no client: it
// is told what happened, and Check is a pure function of that.
//
// What is looked for (Kind):
//
//	lost       confirmed, and never delivered
//	back       acknowledged twice, and both acknowledgements were committed: the message came back after the first
//	unflagged  delivered twice with redelivered=false
//	order      a consumer got a publisher's messages for the first time in another order than they were sent
//	alien      a message that nobody sent: damaged, or from elsewhere
//	prefetch   a consumer held more messages than it had asked for
//	early      a delayed message came before its time
//	withheld   a message came that the queue's filter does not match, or whose transaction was not committed
//	key        a message came before the one before it with the same key was acknowledged
//
// AMQP does not answer acknowledgements. But a consumer whose prefetch is used up gets its next message only when an earlier
// acknowledgement is committed. So with a prefetch of 10 the 25th delivery proves that the first 15 are.
package deliveries

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/history"
)

// History of one queue. Its methods and those of its parts may be called concurrently.
type History struct {
	mu         sync.Mutex
	style      Style
	decisions  chan []byte
	started    time.Time
	rightUntil time.Duration // the brokers' clocks were right until then
	messages   map[id]*message
	consumers  []*Consumer
	aliens     []delivery
	confirmed  int
	delivered  int // messages, not deliveries
}

// id names a message: its publisher and its number there.
type id struct{ publisher, seq int }

func (i id) String() string { return fmt.Sprintf("%d:%d", i.publisher, i.seq) }

type message struct {
	sent, confirmed time.Duration // since the history's start; 0: it was not
	deliveries      []delivery

	due       time.Duration // it must not come before
	withheld  bool          // it must not come
	ended     bool          // the transaction of a half message is over
	committed time.Duration // when that was committed
	acked     time.Duration // when a consumer first acknowledged it
}

// missing says that the message has to come, and has not.
func (m *message) missing() bool { return m.confirmed > 0 && !m.withheld && len(m.deliveries) == 0 }

// delivery is one message that came to a consumer.
type delivery struct {
	to          *Consumer
	number      int // counts the consumer's deliveries from 1
	redelivered bool
	at          time.Duration
	value       string // of an alien
}

// Consumer is one consumer of the queue, from its begin to the end of its connection.
type Consumer struct {
	h        *History
	name     string
	broker   int
	prefetch int // 0: no promise about it
	got      []id
	acked    []bool // by delivery
	settled  int
	over     bool // it held more than its prefetch
	clean    bool
	doubtful bool // see Silent
}

// New returns an empty history that begins now.
func New(s Style) *History {
	return &History{style: s, decisions: make(chan []byte, 1000), started: time.Now(), rightUntil: math.MaxInt64, messages: map[id]*message{}}
}

func (h *History) now() time.Duration { return max(time.Since(h.started), 1) }

// Sent says that a message is about to be published: history.Value(publisher, seq, ...). Each is published once. A publisher is one channel:
// its messages are in order. Sent returns the properties of the message.
func (h *History) Sent(publisher, seq int) (properties []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	name, m := id{publisher, seq}, &message{sent: h.now()}
	h.messages[name] = m
	p := h.dress(name, m)
	return p.Append(nil)
}

// Confirmed says that the server has confirmed a message.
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

// Consumer adds a consumer that is connected to a broker. It settles its deliveries in order.
func (h *History) Consumer(name string, broker, prefetch int) *Consumer {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Consumer{h: h, name: name, broker: broker, prefetch: prefetch}
	h.consumers = append(h.consumers, c)
	return c
}

// Delivered says that a message came.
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

// Acked says that the client is about to acknowledge the next n deliveries, Returned that it gives them back.
func (c *Consumer) Acked(n int) { c.settle(n, true) }

// Returned is for nack and reject with requeue.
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

// Closed says that the server took leave of the client, and that its broker has not ended since. So it has committed all that was settled.
func (c *Consumer) Closed() {
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	c.clean = true
}

// Silent says that a broker lives, but that the queue's leader has not heard it for so long that it gave its consumers' messages to others.
// What these consumers acknowledge does not count then, and nobody tells them.
func (h *History) Silent(broker int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.consumers {
		c.doubtful = c.doubtful || c.broker == broker
	}
}

// WrongClocks says that the clocks of two brokers are wrong at the same time. Delays go by the median, so they may end early from now on.
func (h *History) WrongClocks() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.rightUntil = min(h.rightUntil, h.now())
}

// certain says whether the acknowledgement of the consumer's n-th delivery was committed.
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
