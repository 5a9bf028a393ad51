package zmtp

import (
	"bytes"
	"errors"
)

// A greeting has 64 bytes:
//
//	0    signature: 0xff, 8 bytes of padding, 0x7f
//	10   major and minor version
//	12   mechanism, padded with zeros
//	32   1 if the sender is the mechanism's server, then zeros
const (
	greetingSize = 64
	minorAt      = 11
	mechanismAt  = 12
	serverAt     = 32
)

// Opening is the start of a greeting. It makes a peer send its whole greeting, which reveals its mechanism.
const Opening = "\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f\x03"

// The supported security mechanisms.
const (
	Null  = "NULL"
	Plain = "PLAIN"
	Curve = "CURVE"
)

// ErrVersion means that a peer uses another protocol, or an older version.
var ErrVersion = errors.New("the peer does not use ZMTP 3, the protocol of ZeroMQ 4.0 and later")

// Greeting is what a peer announces first.
type Greeting struct {
	Minor     byte // heartbeats need version 3.1
	Mechanism string
	Server    bool
}

// AppendRest appends the part of the greeting that follows Opening.
func (g Greeting) AppendRest(dst []byte) []byte {
	var b [greetingSize]byte
	b[minorAt] = g.Minor
	copy(b[mechanismAt:serverAt], g.Mechanism)
	if g.Server {
		b[serverAt] = 1
	}
	return append(dst, b[minorAt:]...)
}

// ReadGreeting reads a whole greeting. It fails as soon as the input cannot be one, because older peers send less.
func (r *Reader) ReadGreeting() (Greeting, error) {
	var b []byte
	for _, size := range []int{1, len(Opening), greetingSize} {
		var err error
		if b, err = r.in.Peek(size); err != nil {
			return Greeting{}, err
		}
		if b[0] != 0xff || (size > 1 && (b[9]&1 == 0 || b[10] < 3)) {
			return Greeting{}, ErrVersion
		}
	}
	g := Greeting{b[minorAt], string(bytes.TrimRight(b[mechanismAt:serverAt], "\x00")), b[serverAt] == 1}
	_, err := r.in.Discard(greetingSize)
	return g, err
}
