package amqp

import (
	"cmp"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// confirms tracks which published messages of a channel the queues have not answered yet, and which confirms remain to
// be written. Tags start at 1. The connection's lock guards it.
type confirms struct {
	ch   *channel
	on   bool   // the channel is in confirm mode
	last uint64 // the tag of the last message
	// window lists messages in tag order. It has every message whose confirm is not written yet, and may still have
	// some whose confirm is written.
	window  amqpconn.FIFO[published]
	done    int      // the number of messages at the start of c.window that the queues have answered
	early   []uint64 // tags answered out of order and not yet written
	written int      // out-of-order confirms written since the last call of compact
	failed  bool     // a message was refused
	commits bool     // the messages belong to a transaction, whose commit reports a refusal
}

// published is an entry of confirms.window.
type published struct {
	tag   uint64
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

// Silent implements message.SilentConfirmer.
func (c *confirms) Silent(uint64) bool {
	c.ch.c.Mu.Lock()
	defer c.ch.c.Mu.Unlock()
	return !c.on && !c.commits
}

// Confirmed implements queue.Confirmer.
func (c *confirms) Confirmed(tags []uint64, err error) {
	conn := c.ch.c
	conn.Mu.Lock()
	defer conn.Mu.Unlock()
	// AMQP has no confirm for an unknown outcome. The connection closes instead (safety rule 27).
	// The messages keep waiting, so that no later ack covers them.
	if c.on && refusal.KindOf(err) == refusal.Uncertain {
		go conn.Stop(amqpconn.Forced(rpc.ErrUnknownOutcome.Text)) // it takes the lock
		return
	}

	for _, tag := range tags {
		c.answered(tag, err == nil)
	}
	c.failed = c.failed || err != nil
	conn.Changed.Broadcast()
	if !c.on {
		c.appendTo(nil, 0)
		return
	}
	conn.Unread += len(tags)
	if !c.ch.answering {
		c.ch.answering = true
		conn.answers = append(conn.answers, c.ch)
		conn.StartWriter()
	}
}

// expect is add for a caller without the lock.
func (c *confirms) expect() uint64 {
	c.ch.c.Mu.Lock()
	defer c.ch.c.Mu.Unlock()
	return c.add()
}

// withdraw undoes the last call of expect, for a message that gets no confirm.
func (c *confirms) withdraw() {
	c.ch.c.Mu.Lock()
	defer c.ch.c.Mu.Unlock()
	c.window.Cut(1)
}

// add assigns the next tag to a message.
func (c *confirms) add() uint64 {
	c.last++
	c.window.Push(published{tag: c.last})
	return c.last
}

// answered records the outcome of a message.
func (c *confirms) answered(tag uint64, ok bool) {
	list := c.window.List()
	i := find(list, tag)
	list[i].state = nacked
	if ok {
		list[i].state = acked
	}
	if i != c.done {
		c.early = append(c.early, tag)
		return
	}
	for c.done++; c.done < len(list) && list[c.done].state != waiting; {
		c.done++
	}
}

// find returns the index of a tag in list. Tags are consecutive unless compact has removed entries, so a search is
// rarely needed.
func find(list []published, tag uint64) int {
	i := tag - list[0].tag
	if i < uint64(len(list)) && list[i].tag == tag {
		return int(i)
	}
	at, _ := slices.BinarySearchFunc(list, tag, func(p published, tag uint64) int { return cmp.Compare(p.tag, tag) })
	return at
}

// unanswered reports whether any message still awaits its outcome.
func (c *confirms) unanswered() bool { return c.done < c.window.Len() }

// appendTo appends the acks and nacks that are not written yet, if the channel is in confirm mode.
//
// One ack with the multiple flag covers consecutive messages before the first unanswered message. Such an ack never
// covers a nacked message, even if the nack was already written, because the client amqp091-go would treat that message
// as acked.
func (c *confirms) appendTo(dst []byte, channel uint16) []byte {
	var last uint64 // the highest tag of the consecutive acks that are not written yet
	count := 0
	flush := func() {
		if count > 0 {
			dst = wire.AppendAck(dst, channel, last, count > 1)
			count = 0
		}
	}
	list := c.window.List()
	if c.on {
		for i, p := range list[:c.done] {
			if i > 0 && p.tag != list[i-1].tag+1 { // compact has removed a message here, which may have been nacked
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
	c.window.Drop(c.done)
	c.done = 0
	list = c.window.List()
	for _, tag := range c.early {
		if len(list) == 0 || tag < list[0].tag {
			continue
		}
		p := &list[find(list, tag)]
		ack := p.state == acked
		p.state = nackWritten
		if ack {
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
	if c.written > max(1000, c.window.Len()/2) {
		c.compact()
	}
	return dst
}

// compact removes the messages whose confirms are written. Without it the window could grow very large: while one
// message waits for its queue, the client may publish millions to other queues.
func (c *confirms) compact() {
	var kept amqpconn.FIFO[published]
	for _, p := range c.window.List() {
		if p.state == waiting {
			kept.Push(p)
		}
	}
	c.window, c.written = kept, 0
}
