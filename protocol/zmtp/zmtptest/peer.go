// Package zmtptest is a raw ZMTP peer for tests. Unlike a real socket, it never reconnects, adds no envelope and
// answers no PING by itself.
package zmtptest

import (
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// Options describes a peer. By default it uses ZMTP 3.1 and the mechanism NULL.
type Options struct {
	Type           string // such as PUSH
	User, Password string // a user selects the mechanism PLAIN
	Curve          *Curve // selects the mechanism CURVE
	Version30      bool
}

// Peer is one connection, which closes when its test ends. Methods without an error result fail the test instead.
type Peer struct {
	net.Conn
	Partner string // the socket type that the other side has announced
	Greeted bool   // the other side has sent its whole greeting

	t      testing.TB
	reader *zmtp.Reader
	cipher *zmtp.Cipher // nil without CURVE
}

type unlimited struct{}

func (unlimited) Reserve(int, int) error { return nil }
func (unlimited) Release(int)            {}

// Dial connects to an address that must be open, and returns the error of the handshake.
// The peer is never nil.
func Dial(t testing.TB, address string, o Options) (*Peer, error) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	testkit.Must(t, err)
	return Handshake(t, conn, o)
}

// Handshake is like Dial for an existing connection.
func Handshake(t testing.TB, conn net.Conn, o Options) (*Peer, error) {
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
	p := &Peer{Conn: conn, t: t, reader: zmtp.NewReader(conn, unlimited{})}
	return p, p.handshake(o)
}

func (p *Peer) handshake(o Options) error {
	greeting, metadata := zmtp.Greeting{Minor: 1, Mechanism: zmtp.Null}, zmtp.NewReady(o.Type)
	if o.Version30 {
		greeting.Minor = 0
	}
	if o.User != "" {
		greeting.Mechanism, metadata.Name = zmtp.Plain, zmtp.Initiate
	}
	if o.Curve != nil {
		greeting.Mechanism = zmtp.Curve
	}
	if _, err := p.Write(greeting.AppendRest([]byte(zmtp.Opening))); err != nil {
		return err
	}
	if _, err := p.reader.ReadGreeting(); err != nil {
		return err
	}
	p.Greeted = true
	if o.User != "" {
		hello := zmtp.Command{Name: zmtp.Hello}
		for _, field := range []string{o.User, o.Password} {
			hello.Data = append(append(hello.Data, byte(len(field))), field...)
		}
		if _, err := p.exchange(hello, zmtp.Welcome); err != nil {
			return err
		}
	}

	var ready zmtp.Command
	var err error
	if o.Curve == nil {
		ready, err = p.exchange(metadata, zmtp.Ready)
	} else if ready, p.cipher, err = o.Curve.Handshake(metadata.Data, p.exchange); err == nil {
		p.reader.Decrypt(p.cipher)
	}
	if err == nil {
		p.Partner, err = ready.SocketType()
	}
	return err
}

func (p *Peer) exchange(c zmtp.Command, answer string) (zmtp.Command, error) {
	if _, err := p.Write(p.seal(c.Append(nil))); err != nil {
		return zmtp.Command{}, err
	}
	return p.reader.ReadCommand(answer)
}

// Encode returns the bytes of a message.
func Encode(frames ...string) (b []byte) {
	for i, frame := range frames {
		b = zmtp.AppendFrame(b, []byte(frame), i < len(frames)-1)
	}
	return b
}

func (p *Peer) seal(frames []byte) []byte {
	if p.cipher == nil {
		return frames
	}
	return p.cipher.Seal(nil, slices.Clone(frames))
}

// SendBytes writes bytes as they are. With CURVE, they must be whole frames, which it encrypts.
func (p *Peer) SendBytes(b []byte) {
	p.t.Helper()
	_, err := p.Write(p.seal(b))
	testkit.Must(p.t, err)
}

// Send sends a message.
func (p *Peer) Send(frames ...string) {
	p.t.Helper()
	p.SendBytes(Encode(frames...))
}

// SendCommand sends a command.
func (p *Peer) SendCommand(name, data string) {
	p.t.Helper()
	p.SendBytes(zmtp.Command{Name: name, Data: []byte(data)}.Append(nil))
}

// Receive returns the frames of the next input, which must be a message.
func (p *Peer) Receive() []string {
	p.t.Helper()
	frames, err := p.TryReceive()
	testkit.Must(p.t, err)
	return frames
}

// TryReceive is like Receive, but does not fail the test, so any goroutine may call it.
func (p *Peer) TryReceive() (frames []string, err error) {
	m, err := p.reader.ReadMessage(math.MaxInt32, func(c zmtp.Command) error {
		return errors.New("received " + c.Name + " instead of a message")
	})
	if err != nil {
		return nil, err
	}
	for _, size := range m.Sizes {
		frames, m.Data = append(frames, string(m.Data[:size])), m.Data[size:]
	}
	return frames, nil
}

// Expect receives a message that must have the given frames.
func (p *Peer) Expect(frames ...string) {
	p.t.Helper()
	if got := p.Receive(); !slices.Equal(got, frames) {
		p.t.Fatalf("received %.200q, want %.200q", got, frames)
	}
}

// AnswerPing answers the next input, which must be a PING.
func (p *Peer) AnswerPing() {
	p.t.Helper()
	p.SendBytes(p.ReceivePing().Pong().Append(nil))
}

// ReceivePing returns the next input, which must be a PING. It is valid until the next input is read.
func (p *Peer) ReceivePing() zmtp.Command {
	p.t.Helper()
	ping, err := p.reader.ReadCommand(zmtp.Ping)
	testkit.Must(p.t, err)
	return ping
}

// Ping sends a PING, whose PONG must be the next input. The other side has then read everything that was sent before.
func (p *Peer) Ping() {
	p.t.Helper()
	const context = "context"
	if pong, err := p.exchange(zmtp.NewPing([]byte(context)), zmtp.Pong); err != nil || string(pong.Data) != context {
		p.t.Fatalf("the next input is not the PONG: %q, %v", pong.Data, err)
	}
}

// AwaitEnd discards input until the other side closes the connection, and then closes it too.
func (p *Peer) AwaitEnd() {
	p.t.Helper()
	if _, err := io.Copy(io.Discard, p.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatal("the connection stays open")
	}
	_ = p.Close()
}
