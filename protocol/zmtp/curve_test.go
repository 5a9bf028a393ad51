package zmtp

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// The example keys of libzmq's manual, zmq_curve(7).
const (
	exampleSecret    = "JTKVSB%%)wK0E.X)V>+}o?pNmC{O&4W4b!Ni{Lh6"
	exampleSecretHex = "8e0bdd697628b91d8f245587ee95c5b04d48963f79259877b49cd9063aead3b7"
	examplePublic    = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"
)

func TestKeysOfLibzmq(t *testing.T) {
	secret, err := ParseKey(exampleSecret)
	testkit.Must(t, err)
	if got := hex.EncodeToString(secret[:]); got != exampleSecretHex {
		t.Errorf("the secret key is %s, want %s", got, exampleSecretHex)
	}
	if got := secret.Public().Text(); got != examplePublic {
		t.Errorf("the public key is %s, want %s", got, examplePublic)
	}
	for _, text := range []string{"", examplePublic[1:], "," + examplePublic[1:], strings.Repeat("#", 40)} {
		if _, err := ParseKey(text); err == nil {
			t.Errorf("the invalid key %q is accepted", text)
		}
	}
	if (Key{}).CheckPublic() == nil || (Key{1}).CheckPublic() == nil || secret.Public().CheckPublic() != nil {
		t.Error("CheckPublic must refuse the points 0 and 1, and accept a real key")
	}
}

// sealedPair returns the cipher of a client, and the server's reader of the given input.
func sealedPair(in io.Reader, m Memory) (*Cipher, *Reader) {
	r := NewReader(in, m)
	r.Decrypt(NewCipher(Key{7}, true, 1, 2))
	return NewCipher(Key{7}, false, 2, 1), r
}

func TestEncryptedMessagesOfAllSizes(t *testing.T) {
	var wire bytes.Buffer
	client, r := sealedPair(&wire, &countedMemory{})
	const long, large = 256 - sealOverhead, MaxCommand - sealOverhead
	for _, size := range []int{0, long - 1, long, 255, 256, large, large + 1, 100_000} {
		sent := Message{bytes.Repeat([]byte("abc"), size), []int{size, 0, size, size}}
		frames := sent.Append(NewPing(nil).Append(nil), false)
		want := SealedSize(frames)
		if got, _ := wire.Write(client.Seal(nil, frames)); got != want {
			t.Errorf("frames of %d bytes are sealed into %d bytes, but SealedSize is %d", size, got, want)
		}

		var commands []string
		m, err := r.ReadMessage(3*size, func(c Command) error {
			commands = append(commands, c.Name)
			return nil
		})
		if err != nil || !bytes.Equal(m.Data, sent.Data) || !slices.Equal(m.Sizes, sent.Sizes) || len(commands) != 1 {
			t.Fatalf("sent a PING and frames of %v bytes, received %v and %v: %v", sent.Sizes, commands, m.Sizes, err)
		}
	}
}

func TestChangedRepeatedAndLostFramesAreRefused(t *testing.T) {
	client, _ := sealedPair(nil, nil)
	first := client.Seal(nil, AppendFrame(nil, []byte("a"), true))
	second := client.Seal(nil, AppendFrame(nil, []byte("b"), false))
	changed := slices.Clone(second)
	changed[len(changed)-1] ^= 1
	reflected := NewCipher(Key{7}, true, 2, 1).Seal(nil, AppendFrame(nil, []byte("a"), false))

	for name, input := range map[string][]byte{
		"changed": slices.Concat(first, changed), "repeated": slices.Concat(first, first, second),
		"lost": second, "reflected": reflected,
	} {
		_, r := sealedPair(bytes.NewReader(input), &countedMemory{})
		if _, err := r.ReadMessage(100, ignore); !errors.Is(err, errForged) {
			t.Errorf("a %s frame: got %v, want %v", name, err, errForged)
		}
	}
}

func TestOversizedEncryptedMessage(t *testing.T) {
	var wire bytes.Buffer
	client, r := sealedPair(&wire, &countedMemory{})
	for _, body := range []string{"too large", "next", strings.Repeat("x", MaxCommand)} {
		wire.Write(client.Seal(nil, AppendFrame(nil, []byte(body), false)))
	}
	if _, err := r.ReadMessage(4, ignore); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a small frame above the limit: got %v, want it to be skipped", err)
	}
	if m, err := r.ReadMessage(4, ignore); string(m.Data) != "next" {
		t.Errorf("the next message is %q, want next: %v", m.Data, err)
	}
	if _, err := r.ReadMessage(4, ignore); err == nil || errors.Is(err, ErrTooLarge) {
		t.Errorf("a large frame above the limit: got %v, want the end of the connection", err)
	}
}

func TestCipherDoesNotAllocate(t *testing.T) {
	var wire bytes.Buffer
	client, r := sealedPair(&wire, &countedMemory{})
	body, frames, sealed := make([]byte, 100), make([]byte, 0, 200), make([]byte, 0, 200)
	allocations := testing.AllocsPerRun(100, func() {
		wire.Write(client.Seal(sealed, AppendFrame(frames, body, false)))
		if _, err := r.ReadMessage(100, ignore); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 0 {
		t.Errorf("a message costs %v allocations, want none", allocations)
	}
}

// FuzzSealedReader checks that no input causes a panic or passes for a message without the key, and that memory is
// accounted for and bounded. With the key, the input is one frame, which must arrive unchanged or exceed the limit.
func FuzzSealedReader(f *testing.F) {
	f.Add([]byte("\x00\x21"+sealedName+"\x00\x00\x00\x00\x00\x00\x00\x03"+strings.Repeat("x", 17)), uint16(100), false)
	f.Add([]byte("\x02\x00\x00\x00\x00\x00\x00\x30\x00announced"), uint16(60_000), false)
	f.Add([]byte("\x04PING"), uint16(0), true)
	f.Add(make([]byte, 9000), uint16(9000), false)
	f.Fuzz(func(t *testing.T, input []byte, size uint16, command bool) {
		limit, counted := int(size), &countedMemory{}
		_, r := sealedPair(bytes.NewReader(input), counted)
		if m, err := r.ReadMessage(limit, ignore); err == nil {
			t.Fatalf("input that was not encrypted is read as the message %v", m)
		}
		if counted.used != cap(r.message.Data) || counted.peak > min(limit+sealOverhead, 2*len(input)+keptBytes) {
			t.Fatalf("the memory is %+v for a buffer of %d bytes", counted, cap(r.message.Data))
		}

		var wire bytes.Buffer
		client, r := sealedPair(&wire, &countedMemory{})
		frame := AppendFrame(nil, input, false)
		if command {
			frame[0] |= flagCommand
		}
		wire.Write(client.Seal(nil, frame))
		m, err := r.ReadMessage(limit, ignore)
		if fits := !command && len(input) <= limit; fits != (err == nil) || (fits && !bytes.Equal(m.Data, input)) {
			t.Fatalf("%d bytes with the limit %d are read as %d bytes: %v", len(input), limit, len(m.Data), err)
		}
	})
}

// FuzzCurveServer checks that no input causes a panic or completes a step of the handshake without the keys.
func FuzzCurveServer(f *testing.F) {
	f.Add(append([]byte{1, 0}, make([]byte, helloSize-2)...))
	f.Add(append(make([]byte, cookieSize), bytes.Repeat([]byte{1}, 200)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := NewCurveServer(Key{7}).Welcome(Command{Hello, data}); err == nil {
			t.Errorf("the HELLO %x is accepted", data)
		}
		if _, _, err := NewCurveServer(Key{7}).Initiate(Command{Initiate, data}); err == nil {
			t.Errorf("the INITIATE %x is accepted", data)
		}
		if key, err := ParseKey(string(data)); err == nil && key.Text() != string(data) {
			t.Errorf("the key %q is written as %q", data, key.Text())
		}
	})
}
