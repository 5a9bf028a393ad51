package amqp

import (
	"cmp"
	"errors"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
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
}

// published is an entry of confirms.window. Its size counts against the connection's limit of unconfirmed bytes.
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
	conn.Mu.Lock()
	defer conn.Mu.Unlock()
	// AMQP has no confirm for an unknown outcome. The connection closes instead (safety rule 27).
	unknown := c.on && errors.Is(err, rpc.ErrUnknownOutcome)
	if unknown {
		go conn.Stop(amqpconn.Forced(rpc.ErrUnknownOutcome.Text)) // it takes the lock
	}
	for _, tag := range tags {
		var size int
		if list := c.window.List(); unknown {
			size = int(list[find(list, tag)].size) // the message keeps waiting, so no later ack covers it
		} else {
			size = c.answered(tag, err == nil)
		}
		conn.Unconfirmed -= size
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

// add assigns the next tag to a message.
func (c *confirms) add(size int) uint64 {
	c.last++
	c.window.Push(published{tag: c.last, size: uint32(size)})
	return c.last
}

// answered records the outcome of a message, and returns its size.
func (c *confirms) answered(tag uint64, ok bool) int {
	list := c.window.List()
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
