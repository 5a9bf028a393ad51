package consumer

import (
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// streamCursor is a consumer's position in one partition. It is either a member of a read, or in the consumer's list of
// idle cursors. The consumer's lock guards it.
type streamCursor struct {
	f         *streamConsumer
	partition int32
	where     byte  // one of the rpc.From constants; FromOffset after the first answer
	at        int64 // with FromOffset, the offset after the last message that was buffered or skipped
	read      *streamRead

	// need is the memory to reserve before the next read. It is 0 unless the message at the position was dropped.
	need     int64
	reserved int64
}

func (c *streamCursor) moveTo(offset int64) {
	c.where = rpc.FromOffset
	c.at = offset
}

// joinLocked makes an idle cursor wait for the messages at its position.
func (c *streamCursor) joinLocked() {
	f := c.f
	at := streamPosition{meta.PartitionKey{Topic: f.topic, Partition: c.partition}, c.where, c.at, f.filter, nil}
	if f.o.Filter != nil {
		at.only = f // The filter runs on the goroutine of the read, where a slow one would delay the other members.
	}
	c.read = f.s.streams.reads.join(at, c)
}

// stopLocked makes a cursor idle, without a reservation.
func (c *streamCursor) stopLocked() {
	if c.read == nil {
		return
	}
	c.f.s.streams.reads.leave(c.read, c)
	c.idleLocked()
}

// idleLocked records that the cursor is no longer a member of its read.
func (c *streamCursor) idleLocked() {
	c.read = nil
	c.f.idle = append(c.f.idle, c)
	if c.reserved > 0 {
		c.f.owner.Withdraw(c.reserved)
		c.reserved = 0
	}
}

// receive implements streamMember.
func (c *streamCursor) receive(from *streamRead, a *streamAnswer) (buffered int) {
	f := c.f
	if errors.Is(a.err, rpc.ErrDeleted) {
		f.deleted()
		return 0
	}
	list := f.filtered(a.list)

	f.mu.Lock()
	if c.read != from || f.ctx.Err() != nil { // the cursor was moved back or closed meanwhile
		f.mu.Unlock()
		return 0
	}
	wake := len(list) > 0 || f.drain.awaits(c)

	// Whatever the answer is, the message that the cursor needed memory for is no longer known to be next.
	c.need = 0
	f.answer = a.bytes
	if a.err == nil {
		c.moveTo(a.next)
	}
	if len(list) > 0 {
		buffered = f.bufferLocked(c, list)
	}
	c.idleLocked()
	f.readLocked()
	f.mu.Unlock()

	if wake {
		f.o.Wake()
	}
	return buffered
}

// filtered applies Consume.Filter. A consumer with such a filter shares no answer, so the list may be changed.
func (f *streamConsumer) filtered(list []rpc.Delivery) []rpc.Delivery {
	if f.o.Filter == nil {
		return list
	}
	list = slices.DeleteFunc(list, func(d rpc.Delivery) bool { return f.ctx.Err() != nil || !f.o.Filter(&d.Message) })
	cloneMessages(list)
	return list
}

// cloneMessages copies messages out of their answer, so that a few of them do not keep all of it in memory.
func cloneMessages(list []rpc.Delivery) {
	for i := range list {
		list[i].Message = list[i].Message.Clone()
	}
}
