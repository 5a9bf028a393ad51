package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
)

// This file counts the producers' requests in the pool Forwarded. A request that finds no room is dropped, because it
// would hold its memory while it waited. Only its place in line is kept, and the producer sends it again when the room
// is reserved. Without that place, the producers that have just had their turn would always get the next one.

// appendRoom is the memory of one request in its topic's share.
type appendRoom struct {
	owner *memory.Owner
	bytes atomic.Int64
}

func newAppendRoom(owner *memory.Owner, size int) *appendRoom {
	room := &appendRoom{owner: owner}
	room.bytes.Store(int64(size))
	return room
}

// free returns the memory. Only the first call has an effect.
func (r *appendRoom) free(committed bool) {
	bytes := r.bytes.Swap(0)
	if committed {
		r.owner.Release(bytes)
	} else if bytes > 0 {
		r.owner.Withdraw(bytes)
	}
}

// appendSource identifies a producer. Room is kept for one of its requests.
type appendSource struct {
	broker int32
	key    meta.PartitionKey
}

// appendRooms hands out the pool. Its methods may be called concurrently.
type appendRooms struct {
	pool     *memory.Pool
	reserved sync.Map // maps an appendSource to the *appendRoom for its next request
}

// take returns nil if there is no room now.
func (a *appendRooms) take(from appendSource, size int) *appendRoom {
	if kept, ok := a.reserved.LoadAndDelete(from); ok {
		room := kept.(*appendRoom)
		if room.bytes.Load() >= int64(size) {
			return room
		}
		room.free(false)
	}

	owner := a.pool.OwnerOf(from.key.Topic)
	if !owner.TryAcquire(int64(size)) {
		return nil
	}
	return newAppendRoom(owner, size)
}

// reserve waits for room, and keeps it for a short time for the producer's next request.
func (a *appendRooms) reserve(ctx context.Context, from appendSource, size int) {
	owner := a.pool.OwnerOf(from.key.Topic)
	if owner.Acquire(ctx, int64(size)) != nil {
		return
	}

	room := newAppendRoom(owner, size)
	if old, ok := a.reserved.Swap(from, room); ok {
		old.(*appendRoom).free(false)
	}
	time.AfterFunc(memory.Patience, func() {
		if a.reserved.CompareAndDelete(from, room) {
			room.free(false)
		}
	})
}
