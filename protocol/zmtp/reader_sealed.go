package zmtp

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/buffers"
)

// This file reads encrypted frames. Their flags are encrypted too, and nothing in a frame can be trusted before all of
// it has arrived.

// Decrypt makes the Reader expect encrypted frames from now on.
func (r *Reader) Decrypt(c *Cipher) {
	r.cipher = c
	r.opened = make([]byte, MaxCommand)
}

// openSmall decrypts a frame that fits the read buffer, and whose header has been read.
func (r *Reader) openSmall(size int) (flags byte, body []byte, err error) {
	sealed, err := r.peekAndDiscard(size)
	if err != nil {
		return 0, nil, err
	}
	return r.cipher.open(r.opened, sealed)
}

// sealedFrame is like clearFrame.
func (r *Reader) sealedFrame(limit int, onCommand func(Command) error) (more bool, err error) {
	_, size, err := r.header()
	if err != nil {
		return false, err
	}
	if size > MaxCommand {
		return r.largeSealedFrame(size, limit)
	}
	flags, body, err := r.openSmall(size)
	if err != nil {
		return false, err
	}
	if flags&flagCommand != 0 {
		return true, handleCommand(flags, body, onCommand)
	}

	m := &r.message
	more = flags&flagMore != 0
	if !r.keeps(len(body), limit) {
		return more, nil
	}
	for end := len(m.Data) + len(body); cap(m.Data) < end; {
		if err := r.grow(end, limit); err != nil {
			return false, err
		}
	}
	m.Data = append(m.Data, body...)
	m.Sizes = append(m.Sizes, len(body))
	return more, nil
}

// largeSealedFrame reads a frame into the message, and replaces it there with its contents. The second buffer that this
// needs is never held during a wait, so it is not accounted for.
func (r *Reader) largeSealedFrame(size, limit int) (more bool, err error) {
	// A frame that is skipped cannot be authenticated, so the end of its message would be unknown.
	if !r.keeps(size-sealOverhead, limit) {
		return false, fmt.Errorf("an encrypted message exceeds the limits of %d bytes and %d frames", limit, MaxFrames)
	}

	// Most messages end with their first or second frame. Only longer ones get spare room.
	m := &r.message
	start := len(m.Data)
	if err := r.body(size, len(m.Sizes) >= 2, limit+sealOverhead); err != nil {
		return false, err
	}

	scratch := buffers.Get(size)
	defer buffers.Put(scratch)
	flags, body, err := r.cipher.open(*scratch, m.Data[start:])
	if err != nil {
		return false, err
	}
	if flags&flagCommand != 0 {
		return false, ErrMalformed
	}
	m.Data = append(m.Data[:start], body...)
	m.Sizes[len(m.Sizes)-1] = len(body)
	return flags&flagMore != 0, nil
}
