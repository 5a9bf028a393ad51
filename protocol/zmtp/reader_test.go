package zmtp

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// What a REQ socket of libzmq 4.3.4 has sent, with PLAIN and heartbeats.
var (
	libzmqGreeting = "\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f\x03\x01PLAIN" + strings.Repeat("\x00", 47)
	libzmqHello    = "\x04\x11\x05HELLO\x03ann\x06secret"
	libzmqInitiate = "\x04)\x08INITIATE\x0bSocket-Type\x00\x00\x00\x03REQ\x08Identity\x00\x00\x00\x00"
	libzmqRequest  = "\x01\x00\x01\x03key\x02\x00\x00\x00\x00\x00\x00\x01\x00" + strings.Repeat("v", 256)
	libzmqPing     = "\x04\x07\x04PING\x00\x00"
)

type countedMemory struct{ used, peak int }

func (m *countedMemory) Reserve(n, _ int) error {
	m.used += n
	m.peak = max(m.peak, m.used)
	return nil
}

func (m *countedMemory) Release(n int) { m.used -= n }

func readerOf(input string) *Reader {
	return NewReader(iotest.OneByteReader(strings.NewReader(input)), &countedMemory{})
}

func ignore(Command) error { return nil }

func TestSessionOfLibzmq(t *testing.T) {
	r := readerOf(libzmqGreeting + libzmqHello + libzmqInitiate + libzmqRequest)
	g, err := r.ReadGreeting()
	if err != nil || g != (Greeting{Minor: 1, Mechanism: Plain}) ||
		Opening+string(g.AppendRest(nil)) != libzmqGreeting {
		t.Fatalf("the greeting: %+v, %v", g, err)
	}
	hello, err := r.ReadCommand(Hello)
	testkit.Must(t, err)
	if user, password, err := hello.Credentials(); user != "ann" || password != "secret" {
		t.Errorf("the credentials: %q, %q, %v", user, password, err)
	}
	initiate, err := r.ReadCommand(Initiate)
	testkit.Must(t, err)
	if socketType, err := initiate.SocketType(); socketType != "REQ" {
		t.Errorf("the socket type: %q, %v", socketType, err)
	}
	m, err := r.ReadMessage(259, ignore)
	testkit.Must(t, err)
	envelope, body := m.Envelope()
	if !slices.Equal(body.Sizes, []int{3, 256}) ||
		string(body.Append(envelope.Append(nil, true), false)) != libzmqRequest {
		t.Errorf("the request: %v, %v", envelope, body)
	}
	if ping := NewPing(nil).Append(nil); string(ping) != libzmqPing {
		t.Errorf("the PING: %q", ping)
	}
}

func TestOtherProtocolsAreRefusedWithoutMoreInput(t *testing.T) {
	for _, start := range []string{"G", "\x01\x00", "\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f\x01\x08"} {
		if _, err := readerOf(start).ReadGreeting(); !errors.Is(err, ErrVersion) {
			t.Errorf("%q: %v", start, err)
		}
	}
}

func TestCommandBetweenFrames(t *testing.T) {
	var pong []byte
	m, err := readerOf("\x01\x01a\x04\x09\x04PING\x00\x05hi\x00\x01b").ReadMessage(2, func(c Command) error {
		pong = c.Pong().Append(nil)
		return nil
	})
	if err != nil || string(m.Data) != "ab" || string(pong) != "\x04\x07\x04PONGhi" {
		t.Errorf("%v, %q, %v", m, pong, err)
	}
}

func TestSkippedMessageKeepsItsEnvelope(t *testing.T) {
	for _, body := range []string{"\x00\x09too large", strings.Repeat("\x01\x00", MaxFrames-2) + "\x00\x00"} {
		r := readerOf("\x01\x02id\x01\x00" + body + "\x00\x04next")
		m, err := r.ReadMessage(10, ignore)
		if envelope, _ := m.Envelope(); !errors.Is(err, ErrTooLarge) || string(envelope.Data) != "id" {
			t.Errorf("the envelope: %v, %v", envelope, err)
		}
		if m, err = r.ReadMessage(10, ignore); string(m.Data) != "next" {
			t.Errorf("the next message: %v, %v", m, err)
		}
	}
}

func TestMalformedFrames(t *testing.T) {
	for name, input := range map[string]string{
		"reserved flag":     "\x08\x00",
		"negative size":     "\x02\xff\xff\xff\xff\xff\xff\xff\xff",
		"command with more": "\x05\x02\x01A",
		"empty command":     "\x04\x00",
		"truncated name":    "\x04\x02\x05A",
		"large command":     "\x06\x00\x00\x00\x00\x00\x00\x20\x01",
	} {
		if _, err := readerOf(input).ReadMessage(100, ignore); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzReader checks that no input causes a panic, that memory is accounted for and bounded by the limit and by the
// input that has arrived, and that a decoded message survives encoding.
func FuzzReader(f *testing.F) {
	f.Add(libzmqGreeting+libzmqHello+libzmqInitiate+libzmqRequest+libzmqPing, uint32(1000))
	f.Add(libzmqRequest+libzmqRequest, uint32(100))
	f.Add("\x02\x00\x00\x00\x00\x10\x00\x00\x00announced", uint32(1<<29))
	f.Add(string(Message{make([]byte, 9001), []int{9000, 1}}.Append(nil, false)), uint32(10_000))
	f.Fuzz(func(t *testing.T, input string, size uint32) {
		limit, counted := int(size%(1<<30)), &countedMemory{}
		r := NewReader(strings.NewReader(input), counted)
		_, _ = r.ReadGreeting()
		for {
			m, err := r.ReadMessage(limit, func(c Command) error {
				_, _, _ = c.Credentials()
				_, _ = c.SocketType()
				c.Pong()
				return nil
			})
			if counted.used != cap(r.message.Data) || counted.peak > min(limit, 2*len(input)+keptBytes) {
				t.Fatalf("the memory is %+v for a buffer of %d bytes", counted, cap(r.message.Data))
			}
			envelope, body := m.Envelope()
			if errors.Is(err, ErrTooLarge) {
				continue
			}
			if err != nil {
				return
			}
			again, err := readerOf(string(body.Append(envelope.Append(nil, true), false))).ReadMessage(limit, ignore)
			if err != nil || !bytes.Equal(again.Data, m.Data) || !slices.Equal(again.Sizes, m.Sizes) {
				t.Fatalf("%v became %v: %v", m, again, err)
			}
		}
	})
}

func TestIsEnvelope(t *testing.T) {
	for b, want := range map[string]bool{
		"": true, "\x01\x02id\x01\x00": true, "\x01": false, "\x01\x03id": false, "\x00\x00": false, libzmqPing: false,
	} {
		if IsEnvelope([]byte(b)) != want {
			t.Errorf("%q: want %v", b, want)
		}
	}
}
