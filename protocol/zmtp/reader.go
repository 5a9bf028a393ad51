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
	c, err := r.command(flags, size)
	if err == nil && c.Name != name {
		err = fmt.Errorf("the peer has sent %.20q instead of %s", c.Name, name)
	}
	return c, err
}

// ReadMessage reads a message of at most limit bytes. It calls onCommand for the commands before it and between its
// frames, where libzmq may put heartbeats. With ErrTooLarge, it returns the frames that fit and an empty last frame.
func (r *Reader) ReadMessage(limit int, onCommand func(Command) error) (Message, error) {
	r.Reset()
	m, skipping := &r.message, false
	for more := true; more; {
		flags, size, err := r.nextFrame(onCommand)
		if err != nil {
			return Message{}, err
		}
		more = flags&flagMore != 0
		skipping = skipping || size > limit-len(m.Data) || len(m.Sizes) == MaxFrames
		if skipping {
			_, err = r.in.Discard(size)
		} else {
			err = r.body(size, more, limit)
		}
		if err != nil {
			return Message{}, err
		}
	}
	if skipping {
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

// nextFrame returns the header of the next frame that is not a command.
func (r *Reader) nextFrame(onCommand func(Command) error) (flags byte, size int, err error) {
	for {
		if flags, size, err = r.header(); err != nil || flags&flagCommand == 0 {
			return flags, size, err
		}
		c, err := r.command(flags, size)
		if err == nil {
			err = onCommand(c)
		}
		if err != nil {
			return 0, 0, err
		}
	}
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

func (r *Reader) command(flags byte, size int) (Command, error) {
	if flags&^flagLong != flagCommand || size > MaxCommand {
		return Command{}, ErrMalformed
	}
	b, err := r.in.Peek(size)
	if err != nil {
		return Command{}, err
	}
	fields := binfields.Reader{Rest: b}
	name := readShort(&fields)
	if fields.Bad {
		return Command{}, ErrMalformed
	}
	_, err = r.in.Discard(size)
	return Command{name, fields.Rest}, err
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
			capacity := min(max(2*cap(m.Data), keptBytes), limit)
			if err := r.memory.Reserve(capacity-cap(m.Data), end); err != nil {
				return err
			}
			m.Data = append(make([]byte, 0, capacity), m.Data...)
		}
		n, err := io.ReadFull(r.in, m.Data[len(m.Data):min(end, cap(m.Data))])
		if err != nil {
			return err
		}
		m.Data = m.Data[:len(m.Data)+n]
	}
	return nil
}
