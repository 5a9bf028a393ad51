package gateway

import (
	"context"
	"sync/atomic"

	"github.com/balsa-broker/balsa/service/queue"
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
	bytes  atomic.Int64
	shrunk atomic.Pointer[chan struct{}] // closed by the next remove; nil if no goroutine waits
}

// add counts a message, and returns its tag for the queue engine.
func (u *unstored) add(tag uint64, size int) uint64 {
	tag |= uint64(min(size/sizeUnit+1, maxUnits)) << tagBits
	u.bytes.Add(bytesOf(tag))
	return tag
}

func (u *unstored) remove(bytes int64) {
	u.bytes.Add(-bytes)
	if shrunk := u.shrunk.Swap(nil); shrunk != nil {
		close(*shrunk)
	}
}

// await waits while the count is above a limit.
func (u *unstored) await(ctx context.Context, limit int64) error {
	for {
		// Get the channel before the count, so that no change is missed.
		shrunk := u.shrunk.Load()
		if u.bytes.Load() <= limit {
			return nil
		}
		if shrunk == nil {
			u.shrunk.CompareAndSwap(nil, new(make(chan struct{})))
			continue
		}

		select {
		case <-*shrunk:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// counting passes outcomes on to a front end's confirmer, and then frees the messages' part of the window.
type counting struct {
	unstored *unstored
	next     queue.Confirmer
}

// Confirmed implements queue.Confirmer.
func (c *counting) Confirmed(tags []uint64, err error) {
	var bytes int64
	for i, tag := range tags {
		bytes += bytesOf(tag)
		tags[i] = tag % TagLimit
	}
	c.next.Confirmed(tags, err)
	c.unstored.remove(bytes)
}
