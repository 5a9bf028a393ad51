package consumer

import (
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
)

// A consumer without a limit still has a prefetch in the ledger, which would otherwise assign the whole backlog to a
// client that may never read it. This file keeps that prefetch above the client's number of unacknowledged messages,
// for as long as the brokers have memory for them.

const (
	// unackedBytes is what a front end needs for an unacknowledged message, including the spare capacity of its lists.
	unackedBytes = 48
	// growRetry is how often a consumer that is paused for memory checks for room.
	growRetry = time.Second
)

// growPrefetchLocked adjusts the ledger's prefetch if the client's unacknowledged messages have moved away from it.
func (c *queueConsumer) growPrefetchLocked() {
	extra, taken := c.extra.Load(), int64(c.taken)
	if !c.grows || c.closed || c.prefetch.Load() != 0 || (taken < extra+unlimited/2 && taken > extra-unlimited) {
		return
	}
	if taken > extra && (c.paused || c.ledgersAreFull()) {
		c.pauseLocked()
		return
	}
	c.setExtraLocked(taken)
	c.sendPrefetch()
}

// setExtraLocked sets c.extra, and counts that many messages as stored state of this broker.
func (c *queueConsumer) setExtraLocked(extra int64) {
	if change := extra - c.extra.Swap(extra); change != 0 {
		c.parts()[0].session.s.Memory.AddStored(change * unackedBytes)
	}
}

// ledgersAreFull reports whether this broker, or one with a replica of the queue, has no room for more deliveries.
func (c *queueConsumer) ledgersAreFull() bool {
	s := c.parts()[0].session.s
	level := s.Memory.StoredLevel()
	if t := s.Node.Image().TopicByID(c.parts()[0].session.key.Topic); t != nil {
		for i := range t.Partitions {
			for _, r := range t.Partitions[i].Replicas {
				level = max(level, s.Node.StoredLevel(r.Node))
			}
		}
	}
	return level >= memory.StoredFull
}

// pauseLocked keeps the prefetch, so that the client gets a further message only for one that it settles. Other queues
// can make room too, so a timer checks again.
func (c *queueConsumer) pauseLocked() {
	if c.paused {
		return
	}
	x := c.parts()[0].session
	x.s.Memory.Holdups.Note(x.s.Node.Image().TopicByID(x.key.Topic).Holdup(holdup.Memory))

	c.paused = true
	time.AfterFunc(growRetry, func() {
		x.s.Go(func() {
			c.mu.Lock()
			c.paused = false
			c.mu.Unlock()
			c.released(0)
		})
	})
}

// markClosed ends the deliveries to the client, and reports whether they had ended before.
func (c *queueConsumer) markClosed() (already bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	already = c.closed
	c.closed = true
	c.setExtraLocked(0)
	return already
}
