// Package buffers reuses large byte buffers, for paths on which the garbage collector would otherwise see every message.
package buffers

import (
	"math/bits"
	"sync"

	"github.com/balsa-broker/balsa/internal/memory"
)

// maxPooledBits is the binary logarithm of the largest buffer that is reused.
const maxPooledBits = 22

// pools[i] has buffers with the capacity 1<<i, so a buffer is never more than twice as large as was asked for.
var pools [maxPooledBits + 1]sync.Pool

// Get returns a buffer of a positive length, with arbitrary content.
func Get(size int) *[]byte {
	class := bits.Len(uint(size - 1))
	if class > maxPooledBits {
		memory.MakeRoom(size)
		return new(make([]byte, size))
	}
	buf, _ := pools[class].Get().(*[]byte)
	if buf == nil {
		buf = new(make([]byte, 1<<class))
	}
	*buf = (*buf)[:size]
	return buf
}

// Grow is like Get, but the result starts with the bytes of old. It takes over old, which may be nil.
func Grow(old *[]byte, size int) *[]byte {
	buf := Get(size)
	if old != nil {
		copy(*buf, *old)
		Put(old)
	}
	return buf
}

// Put takes back a buffer of Get or Grow, or nil. The caller must not use its bytes afterwards.
func Put(buf *[]byte) {
	if buf == nil {
		return
	}
	if class := bits.Len(uint(cap(*buf) - 1)); class <= maxPooledBits {
		pools[class].Put(buf)
	}
}

// PutBytes is like Put for the slice itself. It ignores one that append has replaced with a buffer of another size.
func PutBytes(b []byte) {
	if bits.OnesCount(uint(cap(b))) == 1 {
		Put(&b)
	}
}
