package zmtp

import (
	"encoding/binary"
	"errors"
	"math"

	"golang.org/x/crypto/nacl/secretbox"
)

// After a CURVE handshake, every frame and every command travels in the body of a frame of its own:
//
//	name     "\x07MESSAGE"
//	counter  8 bytes in big-endian order, the end of the nonce
//	box      16 bytes of authentication, and then encrypted: flags (1 byte: 1 more frames follow, 2 command), body
const (
	sealedName    = "\x07MESSAGE"
	sealedBoxAt   = len(sealedName) + counterSize
	sealOverhead  = sealedBoxAt + secretbox.Overhead + 1
	sealedCommand = 2
)

var errForged = errors.New("an encrypted frame was changed, repeated or lost on its way")

// Cipher encrypts and decrypts the frames of one connection, without allocating. One goroutine may call Seal while
// another uses the Reader.
type Cipher struct {
	key           [32]byte
	sending, read direction
}

// direction is the nonce of the last frame in one direction: a prefix, and a counter.
type direction [24]byte

func newDirection(prefix string, counter uint64) direction {
	return direction(binary.BigEndian.AppendUint64([]byte(prefix), counter))
}

// next advances the counter, and returns its bytes.
func (d *direction) next() []byte {
	counter := d[len(d)-counterSize:]
	binary.BigEndian.PutUint64(counter, binary.BigEndian.Uint64(counter)+1)
	return counter
}

// NewCipher returns the cipher of the server or the client, given the last counters of the handshake.
func NewCipher(shared Key, server bool, sent, received uint64) *Cipher {
	own, other := "CurveZMQMESSAGEC", "CurveZMQMESSAGES"
	if server {
		own, other = other, own
	}
	return &Cipher{key: shared, sending: newDirection(own, sent), read: newDirection(other, received)}
}

// cutFrame splits the first frame off the output of this package's encoders. Its contents are the body and the byte
// before it.
func cutFrame(b []byte) (flags byte, contents, rest []byte) {
	header, size := 2, int(b[1])
	if b[0]&flagLong != 0 {
		header, size = 1+8, int(binary.BigEndian.Uint64(b[1:]))
	}
	return b[0], b[header-1 : header+size], b[header+size:]
}

// SealedSize returns the number of bytes that Seal appends.
func SealedSize(frames []byte) (size int) {
	for len(frames) > 0 {
		_, contents, rest := cutFrame(frames)
		frames = rest
		body := sealOverhead + len(contents) - 1
		size += 2 + body
		if body > math.MaxUint8 {
			size += 8 - 1
		}
	}
	return size
}

// Seal appends the encrypted form of whole encoded frames and commands, which it destroys. The results must be sent in
// the order of the calls.
func (c *Cipher) Seal(dst, frames []byte) []byte {
	for len(frames) > 0 {
		flags, contents, rest := cutFrame(frames)
		frames = rest

		// The flags replace the last byte of the size, so that the body need not be copied.
		contents[0] = flags & flagMore
		if flags&flagCommand != 0 {
			contents[0] = sealedCommand
		}

		dst = appendHeader(dst, 0, sealOverhead+len(contents)-1)
		dst = append(append(dst, sealedName...), c.sending.next()...)
		dst = secretbox.Seal(dst, contents, (*[24]byte)(&c.sending), &c.key)
	}
	return dst
}

// open decrypts the body of a frame into the start of scratch. It accepts only the next counter, because a lost frame
// would join parts of different messages.
func (c *Cipher) open(scratch, sealed []byte) (flags byte, body []byte, err error) {
	if len(sealed) < sealOverhead || string(sealed[:len(sealedName)]) != sealedName {
		return 0, nil, ErrMalformed
	}
	if string(sealed[len(sealedName):sealedBoxAt]) != string(c.read.next()) {
		return 0, nil, errForged
	}
	contents, ok := secretbox.Open(scratch[:0], sealed[sealedBoxAt:], (*[24]byte)(&c.read), &c.key)
	if !ok {
		return 0, nil, errForged
	}

	flags = contents[0] & flagMore
	if contents[0]&sealedCommand != 0 {
		flags |= flagCommand
	}
	return flags, contents[1:], nil
}
