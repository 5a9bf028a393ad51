package transport

import (
	"context"
	"math/bits"
	"sync"

	"github.com/balsa-broker/balsa/internal/memory"
)

// buffer is a pooled byte slice. Its owner calls free once, or leaves it to the garbage collector if it may still be
// referenced.
type buffer struct {
	b       []byte
	counted releaser // if it is set, it counts the capacity of b until free is called
}

// releaser is a *memory.Pool or a *memory.Owner.
type releaser interface{ Release(bytes int64) }

// countIn counts the buffer in a pool, which may be nil, until it is freed. It returns b.
func (b *buffer) countIn(pool *memory.Pool) *buffer {
	if pool != nil {
		b.counted = pool
		pool.Add(int64(cap(b.b)))
	}
	return b
}

const (
	minBufferBits = 9  // 512 B
	maxBufferBits = 21 // 2 MiB, enough for one part with its header; larger buffers are not pooled
)

var bufferPools [maxBufferBits + 1]sync.Pool

// newBuffer returns an empty buffer with at least the capacity n.
func newBuffer(n int) *buffer {
	class := max(bits.Len(uint(max(n, 1)-1)), minBufferBits)
	if class > maxBufferBits {
		return newExactBuffer(n)
	}
	if v := bufferPools[class].Get(); v != nil {
		buf := v.(*buffer)
		buf.b = buf.b[:0]
		return buf
	}
	return &buffer{b: make([]byte, 0, 1<<class)}
}

// free returns the buffer to its pool. b may be nil.
func (b *buffer) free() {
	if b == nil {
		return
	}
	if b.counted != nil {
		b.counted.Release(int64(cap(b.b)))
		b.counted = nil
	}
	class := bits.Len(uint(cap(b.b))) - 1 // the largest class that the capacity fills
	if class < minBufferBits || class > maxBufferBits || cap(b.b) > 1<<maxBufferBits {
		return
	}
	bufferPools[class].Put(b)
}

// fit moves the content of a mostly empty buffer, which must not be counted, to a smaller one. It returns the buffer
// that has the content.
func (b *buffer) fit() *buffer {
	if cap(b.b) <= memory.Small || len(b.b) > cap(b.b)/4 {
		return b
	}
	smaller := newBuffer(len(b.b))
	smaller.b = append(smaller.b, b.b...)
	b.free()
	return smaller
}

// newExactBuffer allocates an empty buffer with the capacity n.
func newExactBuffer(n int) *buffer {
	memory.MakeRoom(n)
	return &buffer{b: make([]byte, 0, n)}
}

// awaitBuffer is like newBuffer, but waits until an owner may have the memory. A small buffer is not counted.
func awaitBuffer(ctx context.Context, owner *memory.Owner, n int) (*buffer, error) {
	if n <= memory.Small {
		return newBuffer(n), nil
	}
	if err := owner.Acquire(ctx, int64(n)); err != nil {
		return nil, err
	}

	b := newBuffer(n)
	b.counted = owner
	owner.Add(int64(cap(b.b) - n))
	return b, nil
}
