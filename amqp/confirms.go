package amqp

import (
	"cmp"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// confirms knows which messages of a channel have no answer from the queues yet, and what the client is still to be told. The tags count from
// 1. The connection's lock guards it.
type confirms struct {
	ch      *channel
	on      bool            // the client wants confirms
	last    uint64          // tag of the last message
	window  fifo[published] // by tag: messages that have no answer, or whose answer is not written, and some others between them
	done    int             // how many at the beginning of window have answers
	early   []uint64        // answered while a lower one was not, and not written yet
	written int             // how many of those were written since forget
	failed  bool            // a message was refused
}

// published is a message in the window. Its size counts for the connection's limit.
type published struct {
	tag   uint64
	size  uint32
	state publishedState
}

type publishedState uint8

const (
	waiting publishedState = iota
	acked
	nacked
	ackWritten
	nackWritten
)

func newConfirms(ch *channel, on bool) *confirms { return &confirms{ch: ch, on: on} }

// Confirmed implements queue.Confirmer.
func (c *confirms) Confirmed(tags []uint64, err error) {
	conn := c.ch.c
	conn.mu.Lock()
	defer conn.mu.Unlock()
	for _, tag := range tags {
		conn.unconfirmed -= c.answered(tag, err == nil)
	}
	c.failed = c.failed || err != nil
	conn.changed.Broadcast()
	if !c.on {
		c.appendTo(nil, 0)
		return
	}
	conn.unread += len(tags)
	if !c.ch.answering {
		c.ch.answering = true
		conn.answers = append(conn.answers, c.ch)
		conn.startWriter()
	}
}

// add gives the next message its tag.
func (c *confirms) add(size int) uint64 {
	c.last++
	c.window.push(published{tag: c.last, size: uint32(size)})
	return c.last
}

// answered notes an answer of the queues. It returns the message's size.
func (c *confirms) answered(tag uint64, ok bool) int {
	list := c.window.list()
	i := find(list, tag)
	list[i].state = nacked
	if ok {
		list[i].state = acked
	}
	if i != c.done {
		c.early = append(c.early, tag)
		return int(list[i].size)
	}
	for c.done++; c.done < len(list) && list[c.done].state != waiting; {
		c.done++
	}
	return int(list[i].size)
}

// find is where the message with this tag is. It is further to the front than the tags say when forget has removed others.
func find(list []published, tag uint64) int {
	i := tag - list[0].tag
	if i < uint64(len(list)) && list[i].tag == tag {
		return int(i)
	}
	at, _ := slices.BinarySearchFunc(list, tag, func(p published, tag uint64) int { return cmp.Compare(p.tag, tag) })
	return at
}

// unanswered tells whether a message has no answer yet.
func (c *confirms) unanswered() bool { return c.done < c.window.len() }

// appendTo appends acks and nacks for all that was answered and not written, if the client wants them.
//
// One ack with the bit multiple covers all messages below the first that has no answer. It never covers a nack, not even one that was written
// before: amqp091-go would take that message for confirmed.
func (c *confirms) appendTo(dst []byte, channel uint16) []byte {
	var last uint64 // acked and not written, with count-1 others below
	count := 0
	flush := func() {
		if count > 0 {
			dst = wire.AppendAck(dst, channel, last, count > 1)
			count = 0
		}
	}
	list := c.window.list()
	if c.on {
		for i, p := range list[:c.done] {
			if i > 0 && p.tag != list[i-1].tag+1 { // there may have been a nack
				flush()
			}
			switch p.state {
			case acked:
				last = p.tag
				count++
			case nacked:
				flush()
				dst = wire.AppendNack(dst, channel, p.tag, false, false)
			case nackWritten:
				flush()
			}
		}
		flush()
	}
	c.window.drop(c.done)
	c.done = 0
	list = c.window.list()
	for _, tag := range c.early {
		if len(list) == 0 || tag < list[0].tag {
			continue
		}
		p := &list[find(list, tag)]
		ack := p.state == acked
		if p.state = nackWritten; ack {
			p.state = ackWritten
		}
		switch {
		case !c.on:
		case ack:
			dst = wire.AppendAck(dst, channel, tag, false)
		default:
			dst = wire.AppendNack(dst, channel, tag, false, false)
		}
	}
	c.written += len(c.early)
	c.early = c.early[:0]
	if c.written > max(1000, c.window.len()/2) {
		c.forget()
	}
	return dst
}

// forget removes the messages whose answers are written. While the queue of one message does not answer, the client may publish millions to
// others.
func (c *confirms) forget() {
	var kept []published
	for _, p := range c.window.list() {
		if p.state == waiting {
			kept = append(kept, p)
		}
	}
	c.window, c.written = fifo[published]{buf: kept}, 0
}
