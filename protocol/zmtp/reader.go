package zmtp

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/balsa-broker/balsa/internal/binfields"
)

const (
	// MaxFrames limits the frames of a message.
	MaxFrames = 1024
	// MaxCommand limits the size of a command. It is also the size of the read buffer.
	MaxCommand = 8 << 10
	// keptBytes is the size of the largest buffer that is reused for the next message.
	keptBytes = 8 << 10
)

var (
	// ErrMalformed means that the connection cannot continue.
	ErrMalformed = errors.New("the peer has sent a malformed or oversized ZMTP frame")
	// ErrTooLarge means that a message was skipped. The next one can be read.
	ErrTooLarge = errors.New("the message is too large")
)

// Memory accounts for the buffer of a Reader.
type Memory interface {
	// Reserve is called before the buffer grows by n bytes, for a message that has at least the announced size.
	Reserve(n, announced int) error
	Release(n int)
}

// Reader decodes the input of a connection. Its results are valid until its next call. It is not safe for concurrent
// use.
type Reader struct {
	in      *bufio.Reader
	memory  Memory
	message Message
	// skipping is set once the message has exceeded a limit.
	skipping bool

	cipher *Cipher // nil unless the frames are encrypted
	opened []byte  // the buffer for the contents of a small encrypted frame
}

// NewReader returns a Reader that is positioned before the greeting.
func NewReader(in io.Reader, m Memory) *Reader {
	return &Reader{in: bufio.NewReaderSize(in, MaxCommand), memory: m}
}

// ReadCommand reads a command of the handshake, which must have the given name.
func (r *Reader) ReadCommand(name string) (Command, error) {
	flags, size, err := r.header()
	if err != nil {
		return Command{}, err
	}
	var body []byte
	if r.cipher == nil {
		body, err = r.peekAndDiscard(size)
	} else {
		flags, body, err = r.openSmall(size)
	}
	if err != nil {
		return Command{}, err
	}

	c, err := decodeCommand(flags, body)
	if err == nil && c.Name != name {
		err = fmt.Errorf("the peer has sent %.20q instead of %s", c.Name, name)
	}
	return c, err
}

// ReadMessage reads a message of at most limit bytes. It calls onCommand for the commands before it and between its
// frames, where libzmq may put heartbeats. With ErrTooLarge, it returns the frames that fit and an empty last frame.
func (r *Reader) ReadMessage(limit int, onCommand func(Command) error) (Message, error) {
	r.Reset()
	m := &r.message
	r.skipping = false
	for more := true; more; {
		var err error
		if r.cipher == nil {
			more, err = r.clearFrame(limit, onCommand)
		} else {
			more, err = r.sealedFrame(limit, onCommand)
		}
		if err != nil {
			return Message{}, err
		}
	}
	if r.skipping {
		m.Sizes = append(m.Sizes, 0)
		return *m, fmt.Errorf("%w: the limits are %d bytes and %d frames", ErrTooLarge, limit, MaxFrames)
	}
	return *m, nil
}

// Reset forgets the last message, and releases its memory if it was large.
func (r *Reader) Reset() {
	m := &r.message
	if cap(m.Data) > keptBytes {
		r.memory.Release(cap(m.Data))
		m.Data = nil
	}
	m.Data, m.Sizes = m.Data[:0], m.Sizes[:0]
}

// Pending reports whether the Reader has input that it has not returned, or a message that Reset has not ended.
func (r *Reader) Pending() bool { return r.in.Buffered() > 0 || len(r.message.Sizes) > 0 }

// clearFrame reads a command or a frame of the message, and reports whether the message continues.
func (r *Reader) clearFrame(limit int, onCommand func(Command) error) (more bool, err error) {
	flags, size, err := r.header()
	if err != nil {
		return false, err
	}
	if flags&flagCommand != 0 {
		body, err := r.peekAndDiscard(size)
		if err != nil {
			return false, err
		}
		return true, handleCommand(flags, body, onCommand)
	}

	more = flags&flagMore != 0
	if r.keeps(size, limit) {
		return more, r.body(size, more, limit)
	}
	_, err = r.in.Discard(size)
	return more, err
}

// keeps reports whether the message has room for a further frame. If not, the rest of the message is skipped.
func (r *Reader) keeps(size, limit int) bool {
	r.skipping = r.skipping || size > limit-len(r.message.Data) || len(r.message.Sizes) == MaxFrames
	return !r.skipping
}

func (r *Reader) header() (flags byte, size int, err error) {
	b, err := r.in.Peek(2)
	if err != nil {
		return 0, 0, err
	}
	flags, announced := b[0], uint64(b[1])
	if flags&flagLong != 0 {
		if b, err = r.in.Peek(1 + 8); err != nil {
			return 0, 0, err
		}
		announced = binary.BigEndian.Uint64(b[1:])
	}
	if flags > flagMore|flagLong|flagCommand || announced > math.MaxInt32 {
		return 0, 0, ErrMalformed
	}
	_, err = r.in.Discard(len(b))
	return flags, int(announced), err
}

// peekAndDiscard returns the next bytes, which are valid until the next read.
func (r *Reader) peekAndDiscard(size int) ([]byte, error) {
	if size > MaxCommand {
		return nil, ErrMalformed
	}
	b, err := r.in.Peek(size)
	if err != nil {
		return nil, err
	}
	_, err = r.in.Discard(size)
	return b, err
}

func decodeCommand(flags byte, body []byte) (Command, error) {
	fields := binfields.Reader{Rest: body}
	name := readShort(&fields)
	if fields.Bad || flags&^flagLong != flagCommand {
		return Command{}, ErrMalformed
	}
	return Command{name, fields.Rest}, nil
}

func handleCommand(flags byte, body []byte, onCommand func(Command) error) error {
	c, err := decodeCommand(flags, body)
	if err != nil {
		return err
	}
	return onCommand(c)
}

// body adds a frame to the message. The buffer grows with the bytes that arrive, and not by what the peer announces.
func (r *Reader) body(size int, more bool, limit int) error {
	m := &r.message
	m.Sizes = append(m.Sizes, size)
	end := len(m.Data) + size
	if !more {
		limit = end
	}
	for len(m.Data) < end {
		if len(m.Data) == cap(m.Data) {
			if err := r.grow(end, limit); err != nil {
				return err
			}
		}
		n, err := io.ReadFull(r.in, m.Data[len(m.Data):min(end, cap(m.Data))])
		if err != nil {
			return err
		}
		m.Data = m.Data[:len(m.Data)+n]
	}
	return nil
}

// grow doubles the buffer, up to the limit, for a message that has at least the announced size.
func (r *Reader) grow(announced, limit int) error {
	m := &r.message
	capacity := min(max(2*cap(m.Data), keptBytes), limit)
	if err := r.memory.Reserve(capacity-cap(m.Data), announced); err != nil {
		return err
	}
	m.Data = append(make([]byte, 0, capacity), m.Data...)
	return nil
}
