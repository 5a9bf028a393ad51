package zmtp

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// The names of commands.
const (
	Ready     = "READY"
	Error     = "ERROR"
	Hello     = "HELLO" // HELLO, WELCOME and INITIATE precede READY in the mechanisms PLAIN and CURVE
	Welcome   = "WELCOME"
	Initiate  = "INITIATE"
	Ping      = "PING"
	Pong      = "PONG"
	Subscribe = "SUBSCRIBE"
	Cancel    = "CANCEL"
)

const (
	socketTypeProperty = "Socket-Type"
	maxPingContext     = 16
)

// Command is a frame that the peer's application does not see.
type Command struct {
	Name string
	Data []byte
}

// Append appends the encoded command.
func (c Command) Append(dst []byte) []byte {
	dst = appendHeader(dst, flagCommand, 1+len(c.Name)+len(c.Data))
	return append(appendShort(dst, c.Name), c.Data...)
}

func appendShort(dst []byte, s string) []byte { return append(append(dst, byte(len(s))), s...) }

func readShort(r *binfields.Reader) string { return string(r.Bytes(int(r.Byte()))) }

// NewReady returns the command that ends a handshake.
func NewReady(socketType string) Command {
	b := binary.BigEndian.AppendUint32(appendShort(nil, socketTypeProperty), uint32(len(socketType)))
	return Command{Ready, append(b, socketType...)}
}

// NewLoginFailure returns the ERROR that libzmq reports as a failed authentication. It never reconnects after an ERROR.
func NewLoginFailure() Command { return Command{Error, appendShort(nil, "400")} }

// NewPing returns a PING without a time to live. The peer returns the context, of at most 16 bytes, in a PONG.
func NewPing(context []byte) Command { return Command{Ping, append([]byte{0, 0}, context...)} }

// Pong returns the answer to a PING.
func (c Command) Pong() Command {
	context := c.Data[min(len(c.Data), 2):]
	return Command{Pong, context[:min(len(context), maxPingContext)]}
}

// TTL returns the silence after which the sender of a PING is to be considered dead, or 0.
func (c Command) TTL() time.Duration {
	if len(c.Data) < 2 {
		return 0
	}
	return time.Duration(binary.BigEndian.Uint16(c.Data)) * time.Second / 10
}

// Credentials decodes a HELLO.
func (c Command) Credentials() (user, password string, err error) {
	r := binfields.Reader{Rest: c.Data}
	user, password = readShort(&r), readShort(&r)
	if r.Bad || len(r.Rest) > 0 {
		return "", "", ErrMalformed
	}
	return user, password, nil
}

// SocketType decodes a READY or an INITIATE, and returns the type of the peer's socket.
func (c Command) SocketType() (socketType string, err error) {
	r := binfields.Reader{Rest: c.Data}
	for len(r.Rest) > 0 {
		name, value := readShort(&r), r.Bytes(r.Count(uint64(r.Uint32()), 1))
		if strings.EqualFold(name, socketTypeProperty) {
			socketType = string(value)
		}
	}
	if r.Bad || socketType == "" {
		return "", ErrMalformed
	}
	return socketType, nil
}
