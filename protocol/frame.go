package protocol

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"sync"
)

// A frame is an int32 length followed by that many bytes.

// FrameLenSize is the size of the length before a frame.
const FrameLenSize = 4

// Frame holds the bytes of one request in a pooled buffer. Call Release once, when no slice of it is in use any more. A
// frame that may still be referenced, for example by an append with an unknown outcome, is left to the garbage
// collector instead.
type Frame struct {
	B     []byte
	class int // size class of its pool; -1: not pooled
}

const (
	minClass = 12 // 4 KiB
	maxClass = 23 // 8 MiB, eight batches of max.message.bytes; larger frames are not pooled
)

var framePools [maxClass - minClass + 1]sync.Pool

func classOf(n int) int { return max(bits.Len(uint(max(n, 1)-1)), minClass) }

// FrameCapacity returns how much memory a frame of n bytes uses.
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

// Release returns the frame to its pool. The caller must not keep any slice of it.
func (f *Frame) Release() {
	if f.class >= 0 {
		framePools[f.class-minClass].Put(f)
	}
}

// GrowStep is how much of a large frame is allocated before its bytes have arrived.
const GrowStep = 2 << 20

// ErrSpeaksTLS means that a client sent a TLS handshake instead of a frame.
var ErrSpeaksTLS = fmt.Errorf("%w: the client speaks TLS to a listener without it", ErrMalformed)

// StartsTLS reports whether the first bytes of a connection begin a TLS handshake. Read as a frame length, these bytes
// would mean 369 MB.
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

// ReadFrame reads a frame of n bytes. It allocates memory as the bytes arrive, not for the claimed length.
func ReadFrame(r io.Reader, n int) (*Frame, error) {
	return ReadFrameInSteps(r, n, GrowStep, func(int) error { return nil })
}

// growth is the factor by which a full buffer grows. Large buffers take larger steps, because each step copies them.
func growth(size int) int {
	switch {
	case size < GrowStep:
		return 2
	case size < 1<<maxClass:
		return 4
	}
	return 16
}

// ReadFrameInSteps reads a frame of n bytes into a buffer that grows whenever it is full. The argument first is the
// buffer's initial size. It calls reserve with the capacity of each buffer before allocating the buffer, and gives up
// if reserve fails.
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
