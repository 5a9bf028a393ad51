package consumer

import (
	"slices"
	"time"
	"unsafe"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file decides when a stream consumer reads, and what it keeps. A read reserves nothing at first, because it may
// wait for a long time. A consumer that has no room for an answer drops it, as does one whose client takes nothing.
// Either then pauses until its client calls Take, so clients that do not read never compete for memory with those that
// do. The next read reserves room for at least one message.

// maxDoublings limits how often memory.Untouched doubles for a consumer. It doubles with each drop in a row, because a
// client that calls Take less often, as behind other writes to a slow socket, would always find its messages dropped.
const maxDoublings = 8

// The state of a consumer without its messages, rounded up.
const (
	streamConsumerBytes = 4 << 10 // includes a read of its own, or the goroutine that waits for memory
	streamCursorBytes   = 128
	filteredCursorBytes = 1 << 10 // such a cursor may have a read of its own
)

// stateBytes returns what the consumer counts towards memory.Budget.StreamCursors with a number of cursors.
func (f *streamConsumer) stateBytes(cursors int) int64 {
	each := streamCursorBytes
	if f.filter != "" || f.o.Filter != nil {
		each = filteredCursorBytes
	}
	return int64(streamConsumerBytes + len(f.filter) + cursors*each)
}

// bufferedBytes returns what deliveries count in the pool. Consumers share the bytes of an answer, but each counts all
// of them, because each will copy them into a write.
func bufferedBytes(list []rpc.Delivery) (bytes int64) {
	for i := range list {
		bytes += int64(unsafe.Sizeof(list[i])) + int64(list[i].Message.Size())
	}
	return bytes
}

// wantsLocked reports whether the consumer has a use for more messages. While memory is short, it buffers nothing
// beyond the prefetch, because only an acknowledgement would let the client take it.
func (f *streamConsumer) wantsLocked() bool {
	if f.paused || f.ctx.Err() != nil {
		return false
	}
	return f.taken+f.buffer.len() < f.o.Prefetch || !f.s.buffered.Crowded()
}

// windowLocked returns the size of the buffer up to which the consumer reads. It has room for two of the large answers
// of a distant leader, so that one travels while the client takes the other.
func (f *streamConsumer) windowLocked() int64 {
	wanted := min(max(2*f.answer, rpc.WindowBytes), rpc.MaxWindowBytes)
	return int64(max(windowIn(f.s.buffered, wanted), 1))
}

// readLocked lets idle cursors read, in turn, while the consumer has room.
func (f *streamConsumer) readLocked() {
	for len(f.idle) > 0 && !f.starved && f.wantsLocked() && f.owner.Held() < f.windowLocked() {
		need := f.idle[0].need
		if need == 0 || f.owner.TryAcquire(need) {
			f.readFirstLocked(need)
			continue
		}

		// A consumer that holds something tries again when that is taken or has arrived.
		if f.owner.Held() == 0 {
			f.starved = true
			f.s.Go(func() { f.awaitMemory(need) })
		}
		return
	}
}

// readFirstLocked lets the first idle cursor read, and hands it bytes that the consumer has acquired.
func (f *streamConsumer) readFirstLocked(reserved int64) {
	c := f.idle[0]
	f.idle = f.idle[1:]
	c.reserved = reserved
	c.joinLocked()
}

// awaitMemory waits for the reservation of the first idle cursor, which keeps its place meanwhile.
func (f *streamConsumer) awaitMemory(need int64) {
	end := f.s.Memory.Holdups.Begin(f.heldBack(holdup.Memory))
	err := f.owner.Acquire(f.ctx, need)
	end()
	if err != nil {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.starved = false
	if !f.wantsLocked() {
		f.owner.Withdraw(need)
		return
	}
	f.readFirstLocked(need)
	f.readLocked()
}

// bufferLocked keeps as many of the messages that a cursor has read as there is room for, and returns their number. The
// cursor moves back to the first of the others. What remains of its reservation is for the caller to withdraw.
func (f *streamConsumer) bufferLocked(c *streamCursor, list []rpc.Delivery) int {
	// Ask for all of the answer. A small part of it passes even a full pool.
	size := bufferedBytes(list)
	switch {
	case c.reserved >= size || !f.wantsLocked():
	case f.owner.TryAcquire(size - c.reserved):
		c.reserved = size
	case c.reserved == 0 && bufferedBytes(list[:1]) <= memory.Small && f.owner.TryAcquire(memory.Small):
		c.reserved = memory.Small
	}

	n := 0
	for ; n < len(list) && bufferedBytes(list[n:n+1]) <= c.reserved; n++ {
		c.reserved -= bufferedBytes(list[n : n+1])
	}
	if f.buffer.len() == 0 {
		f.moved = time.Now()
	}
	kept := f.buffer.add(c, list[:n])

	if n < len(list) {
		cloneMessages(kept)
		c.rewindLocked(list[n:])
	}
	return n
}

// dropIfStuck drops the buffer of a client that takes nothing.
func (f *streamConsumer) dropIfStuck(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.buffer.len() > 0 && now.Sub(f.moved) >= memory.Untouched<<min(f.drops, maxDoublings) {
		f.drops++
		f.dropLocked()
	}
}

// dropLocked drops the buffer. The reads of its partitions continue after it, so their cursors leave them.
func (f *streamConsumer) dropLocked() {
	rest := f.buffer.list
	for _, run := range slices.Backward(f.buffer.runs) {
		first := len(rest) - run.count
		run.cursor.stopLocked()
		run.cursor.rewindLocked(rest[first:])
		rest = rest[:first]
	}
	f.owner.Withdraw(bufferedBytes(f.buffer.list))
	f.buffer = streamBuffer{}
}

// rewindLocked moves the cursor back to the first of its messages that are dropped, and pauses the consumer.
func (c *streamCursor) rewindLocked(dropped []rpc.Delivery) {
	c.moveTo(int64(dropped[0].Number))
	c.need = max(bufferedBytes(dropped[:1]), memory.Small)
	c.f.paused = true
}
