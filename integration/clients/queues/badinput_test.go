package queues

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestBadInput: whatever a client sends, the answer is an AMQP error or the end of its connection, and others notice nothing.
func TestBadInput(t *testing.T) {
	t.Parallel()
	other := connect(t)
	q := other.queue(nil)
	deep := []byte{}
	for range 1000 {
		deep = append(append(short("a"), 'F'), long(deep)...)
	}
	header := func(size uint64, properties []byte) []byte {
		return slices.Concat(number(uint16(60)), number(uint16(0)), number(size), properties)
	}
	publish := func(r *raw) { r.call(1, 60, 40, number(uint16(0)), short(""), short(q), []byte{0}) }
	accepted := []string{"a table of a thousand levels", "more body than the header says", "a body of 2^63 bytes"}
	for name, send := range map[string]func(r *raw){
		"a frame that is longer than it says": func(r *raw) {
			_, _ = r.Write([]byte{methodFrame, 0, 1, 0, 0, 0, 4, 0, 60, 0, 10, 1, 2, 3, 4, 0xce})
		},
		"a frame of 4 GB":          func(r *raw) { _, _ = r.Write([]byte{bodyFrame, 0, 1, 0xff, 0xff, 0xff, 0xff}) },
		"an unknown kind of frame": func(r *raw) { r.send(7, 1, []byte("text")) },
		"an unknown method":        func(r *raw) { r.call(1, 60, 999) },
		"an unknown class":         func(r *raw) { r.call(1, 999, 10) },
		"a method of the server":   func(r *raw) { r.call(1, 60, 60, short("c")) },
		"a method without end":     func(r *raw) { r.call(1, 50, 10, number(uint16(0)), []byte{200, 'q'}) },
		"a table that is longer than its frame": func(r *raw) {
			r.call(1, 50, 10, number(uint16(0)), short(unique(t)), []byte{2}, number(uint32(1<<31)))
		},
		"a table of a thousand levels": func(r *raw) { r.call(1, 50, 10, number(uint16(0)), short(unique(t)), []byte{2}, long(deep)) },
		"a field of an unknown type": func(r *raw) {
			r.call(1, 50, 10, number(uint16(0)), short(unique(t)), []byte{2}, long(append(short("x-a"), '?')))
		},
		"more body than the header says": func(r *raw) {
			publish(r)
			r.send(headerFrame, 1, header(1, number(uint16(0))))
			r.send(bodyFrame, 1, []byte("two"))
		},
		"a body of 2^63 bytes": func(r *raw) {
			publish(r)
			r.send(headerFrame, 1, header(1<<63, number(uint16(0))))
		},
		"HTTP": func(r *raw) { _, _ = r.Write([]byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")) },
	} {
		t.Run(name, func(t *testing.T) {
			if slices.Contains(accepted, name) {
				differs(t, "it takes this, or waits for more")
			}
			r := dialRaw(t)
			r.begin(r.frameMax, 0)
			send(r)
			for {
				f, err := r.read()
				if err != nil {
					if e, ok := err.(net.Error); ok && e.Timeout() {
						t.Fatal("no answer, and the connection lives")
					}
					break
				}
				if f.kind != methodFrame || f.method != 50 && f.method != 40 {
					t.Fatalf("the answer is %v", f)
				}
				if f.class == 20 {
					break // only the channel is closed
				}
				r.call(0, 10, 51)
			}
			other.publish("", q, bodies("m")...)
			other.take(q, "m")
		})
	}
}

// TestWrongGreeting: the server answers with the version that it speaks, and closes the connection.
func TestWrongGreeting(t *testing.T) {
	t.Parallel()
	for _, greeting := range []string{"AMQP\x00\x02\x00\x00", "AMQP\x01\x01\x00\x0a", "AMQP\x00\x00\x09\x09"} {
		conn := dialTCP(t)
		_, err := conn.Write([]byte(greeting))
		testkit.Must(t, err)
		if got, _ := io.ReadAll(conn); !bytes.Equal(got, []byte("AMQP\x00\x00\x09\x01")) {
			t.Errorf("%q gives %q", greeting, got)
		}
	}
}

// TestClientThatNeverReads: its messages wait, and others get theirs.
func TestClientThatNeverReads(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	large := strings.Repeat("x", 1<<20)
	const many = 32
	for range many {
		c.publish("", q, bodies(large)...)
	}
	deaf := dialRaw(t)
	deaf.begin(deaf.frameMax, 0)
	deaf.call(1, 60, 20, number(uint16(0)), short(q), short("c"), []byte{0}, long(nil))
	for range 20 { // it asks, and does not read the answers
		deaf.call(1, 60, 10, number(uint32(0)), number(uint16(0)), []byte{0})
	}
	other := c.queue(nil)
	for range 100 {
		c.publish("", other, bodies("m")...)
		testkit.Must(t, c.take(other, "m").Ack(false))
	}
	testkit.Must(t, deaf.Close())
	got := c.consume(q, true)
	for i := range many {
		if d := next(t, "a message that the deaf client had", got); len(d.Body) != len(large) {
			t.Fatalf("message %d has %d bytes", i, len(d.Body))
		}
	}
}

// TestLargeMessages: a body of many frames comes back whole.
func TestLargeMessages(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	body := make([]byte, 15<<20)
	for i := 0; i+8 <= len(body); i += 8 {
		binary.BigEndian.PutUint64(body[i:], uint64(i)*0x9e3779b97f4a7c15)
	}
	c.publish("", q, bodies(string(body))...)
	begun := time.Now()
	d, ok, err := c.Get(q, true)
	if err != nil || !ok || !bytes.Equal(d.Body, body) {
		t.Errorf("%d bytes, %v, %v after %v", len(d.Body), ok, err, time.Since(begun))
	}
}
