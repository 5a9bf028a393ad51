package gateway

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// On its way through the queue engine, a message's tag also carries its size, so a session keeps no list of messages:
//
//	size in units, rounded up (16 bits), the front end's tag (48 bits)
const (
	tagBits = 48
	// TagLimit is above every tag that a front end may use.
	TagLimit = 1 << tagBits

	// sizeUnit also covers the bookkeeping for a message. A size that does not fit into a tag fills a window anyway.
	sizeUnit = 256
	maxUnits = 1<<(64-tagBits) - 1
)

func bytesOf(tag uint64) int64 { return int64(tag>>tagBits) * sizeUnit }

// unstored counts the bytes of a session's messages that await their outcomes.
type unstored struct {
	memory.Progress
	confirming atomic.Int64                  // calls of a confirmer whose bytes no longer count
	shrunk     atomic.Pointer[chan struct{}] // closed by the next remove; nil if no goroutine waits
}

// add counts a message, and returns its tag for the queue engine.
func (u *unstored) add(tag uint64, size int) uint64 {
	tag |= uint64(min(size/sizeUnit+1, maxUnits)) << tagBits
	u.Hold(bytesOf(tag))
	return tag
}

func (u *unstored) remove(bytes int64) {
	u.Done(bytes)
	u.signal()
}

func (u *unstored) signal() {
	if shrunk := u.shrunk.Swap(nil); shrunk != nil {
		close(*shrunk)
	}
}

// await waits for a condition on the count. It also checks periodically, because other sessions can free memory.
func (u *unstored) await(ctx context.Context, done func() bool) error {
	recheck := time.NewTicker(memory.Patience)
	defer recheck.Stop()

	for {
		// Get the channel before the count, so that no change is missed.
		shrunk := u.shrunk.Load()
		if done() {
			return nil
		}
		if shrunk == nil {
			u.shrunk.CompareAndSwap(nil, new(make(chan struct{})))
			continue
		}

		select {
		case <-*shrunk:
		case <-recheck.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// counting passes outcomes on to a front end's confirmer, and frees the messages' part of the window.
type counting struct {
	unstored *unstored
	next     queue.Confirmer
}

// Silent implements message.SilentConfirmer.
func (c *counting) Silent(tag uint64) bool { return message.IsSilent(c.next, tag%TagLimit) }

// Confirmed implements queue.Confirmer.
func (c *counting) Confirmed(tags []uint64, err error) {
	var bytes int64
	for i, tag := range tags {
		bytes += bytesOf(tag)
		tags[i] = tag % TagLimit
	}

	// The count ends first, so that a front end that grants credit sees the room. AwaitStored is woken last.
	c.unstored.confirming.Add(1)
	c.unstored.Done(bytes)
	c.next.Confirmed(tags, err)
	c.unstored.confirming.Add(-1)
	c.unstored.signal()
}
