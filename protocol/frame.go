package protocol

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"sync"
)

// Frames are an int32 length and that many bytes.

// FrameLenSize is the size of the length before a frame.
const FrameLenSize = 4

// Frame is the bytes of one request, from a pool. Whoever holds slices of it holds the frame: it goes back to the pool by
// Release, once, when nothing points into it any more. A frame that may still be pointed at (an append whose outcome
// was not awaited) is simply dropped.
type Frame struct {
	B     []byte
	class int // of the pool; -1: none
}

const (
	minClass = 12 // 4 KiB
	maxClass = 23 // 8 MiB: a batch of max.message.bytes for each of eight partitions; larger frames are left to the garbage collector
)

var framePools [maxClass - minClass + 1]sync.Pool

func classOf(n int) int { return max(bits.Len(uint(max(n, 1)-1)), minClass) }

// FrameCapacity is the memory that a frame of n bytes takes.
func FrameCapacity(n int) int {
	if class := classOf(n); class <= maxClass {
		return 1 << class
	}
	return n
}

func newFrame(n int) *Frame {
	class := classOf(n)
	if class > maxClass {
		return &Frame{B: make([]byte, n), class: -1}
	}
	if f, _ := framePools[class-minClass].Get().(*Frame); f != nil {
		f.B = f.B[:n]
		return f
	}
	return &Frame{B: make([]byte, n, 1<<class), class: class}
}

// Release gives the frame back. The caller keeps no slice of it.
func (f *Frame) Release() {
	if f.class >= 0 {
		framePools[f.class-minClass].Put(f)
	}
}

// GrowStep is how much of a large frame is allocated ahead of the bytes that really arrived.
const GrowStep = 2 << 20

// ErrSpeaksTLS says that a client begins a TLS handshake where a frame should begin.
var ErrSpeaksTLS = fmt.Errorf("%w: the client speaks TLS to a listener without it", ErrMalformed)

// StartsTLS says whether b, the first bytes of a connection, begin a TLS handshake. As the length of a frame they are 369 MB.
func StartsTLS(b []byte) bool { return len(b) >= 3 && b[0] == 0x16 && b[1] == 3 && b[2] <= 4 }

// ReadFrameSize reads the length of the next frame and checks it against limit.
func ReadFrameSize(r io.Reader, limit int) (int, error) {
	var b [FrameLenSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	n := int32(binary.BigEndian.Uint32(b[:]))
	if n < MinHeader || int(n) > limit {
		if StartsTLS(b[:]) {
			return 0, ErrSpeaksTLS
		}
		return 0, fmt.Errorf("%w: a frame of %d bytes (limit %d)", ErrMalformed, n, limit)
	}
	return int(n), nil
}

// ReadFrame reads a frame of n bytes. Memory follows what arrives, not what the length claims.
func ReadFrame(r io.Reader, n int) (*Frame, error) {
	return ReadFrameInSteps(r, n, GrowStep, func(int) error { return nil })
}

// growth is the factor by which a full buffer grows. Large buffers take larger steps, because each step copies them.
func growth(size int) int {
	if size < GrowStep {
		return 2
	}
	return 4
}

// ReadFrameInSteps reads a frame of n bytes into a buffer that starts with first bytes, and grows whenever it is full. It calls reserve
// with the capacity of each buffer before allocating it, and gives up if that fails.
func ReadFrameInSteps(r io.Reader, n, first int, reserve func(capacity int) error) (*Frame, error) {
	var f *Frame
	for size, got := min(n, first), 0; ; size, got = min(n, growth(size)*size), size {
		if err := reserve(FrameCapacity(size)); err != nil {
			return nil, err
		}
		grown := newFrame(size)
		if f != nil {
			copy(grown.B, f.B)
			f.Release()
		}
		f = grown
		if _, err := io.ReadFull(r, f.B[got:]); err != nil {
			f.Release()
			return nil, err
		}
		if size == n {
			return f, nil
		}
	}
}
