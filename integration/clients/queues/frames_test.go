package queues

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestTuneOk: a client may ask for less than the server offers, never for more.
func TestTuneOk(t *testing.T) {
	t.Parallel()
	differs(t, "it closes the connection without a word")
	for name, more := range map[string]func(r *raw){
		"channel-max": func(r *raw) { r.tune(r.channelMax+1, r.frameMax, 0) },
		"frame-max":   func(r *raw) { r.tune(r.channelMax, r.frameMax+1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			r := dialRaw(t)
			more(r)
			r.closed(0, 530)
		})
	}
}

// TestFrameMax: frame-max includes the eight bytes around the payload, in both directions. An empty body has no body frame.
func TestFrameMax(t *testing.T) {
	t.Parallel()
	const most = 4096
	q := connect(t).queue(nil)
	r := dialRaw(t)
	r.begin(most, 0)
	none := number(uint16(0))
	whole := strings.Repeat("x", most-8)
	r.publish(q, none, whole, "y")
	r.publish(q, none)
	r.publish(q, none, "z")
	r.call(1, 60, 20, number(uint16(0)), short(q), short("c"), []byte{2}, long(nil))
	r.want(1, 60, 21)
	for _, body := range []string{whole + "y", "", "z"} {
		r.want(1, 60, 60)
		head := r.next()
		if head.kind != headerFrame || binary.BigEndian.Uint64(head.payload[4:]) != uint64(len(body)) {
			t.Fatalf("%v; want the header of %d bytes", head, len(body))
		}
		for got := ""; got != body; {
			f := r.next()
			if f.kind != bodyFrame || len(f.payload) > most-8 || !strings.HasPrefix(body, got+string(f.payload)) {
				t.Fatalf("%v after %d bytes", f, len(got))
			}
			got += string(f.payload)
		}
	}
	// RabbitMQ lets clients err by the eight bytes, and some do.
	r.publish(q, none, strings.Repeat("x", most+1))
	r.closed(0, 501)
}

// TestHeartbeat: the client decides the interval, and the server sends twice as often. 0 turns heartbeats off.
func TestHeartbeat(t *testing.T) {
	t.Parallel()
	quiet, r := dialRaw(t), dialRaw(t)
	quiet.begin(quiet.frameMax, 0)
	r.begin(r.frameMax, 1)
	for range 4 { // two seconds, in which the silent connection would have been given up
		f, err := r.read()
		testkit.Must(t, err)
		if f.kind != heartbeatFrame || f.channel != 0 || len(f.payload) > 0 {
			t.Fatalf("%v; want a heartbeat", f)
		}
		r.send(heartbeatFrame, 0, nil)
	}
	quiet.call(1, 20, 40, number(uint16(200)), short(""), number(uint16(0)), number(uint16(0)))
	if f, err := quiet.read(); err != nil || f.class != 20 || f.method != 41 {
		t.Errorf("%v, %v; want close-ok and no heartbeat before it", f, err)
	}
}

// TestSilentClient: the server closes a connection whose client has not sent anything for two intervals.
func TestSilentClient(t *testing.T) {
	t.Parallel()
	r := dialRaw(t)
	r.begin(r.frameMax, 1)
	for {
		f, err := r.read()
		if errors.Is(err, io.EOF) || err != nil && strings.Contains(err.Error(), "reset") {
			return
		}
		testkit.Must(t, err)
		if f.kind != heartbeatFrame {
			t.Fatal(f)
		}
	}
}

// TestClosedChannel: after channel.close the server ignores what was under way, until close-ok. Then the number is free.
func TestClosedChannel(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	r := dialRaw(t)
	r.begin(r.frameMax, 0)
	r.call(1, 50, 10, number(uint16(0)), short(unique(t)), []byte{1}, long(nil)) // passive: 404
	r.publish(q, number(uint16(0)), "ignored")
	r.call(1, 50, 30, number(uint16(0)), short(q), []byte{0}) // purge
	r.closed(1, 404)
	r.publish(q, number(uint16(0)), "also ignored")
	r.call(1, 20, 41)
	r.call(1, 20, 10, short(""))
	r.want(1, 20, 11)
	c.empty(q)
}

// TestUnexpected: what comes out of order closes the connection with the right code.
func TestUnexpected(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]struct {
		code uint16
		send func(r *raw)
	}{
		"a method on a channel that is not open": {504, func(r *raw) { r.call(2, 60, 10, number(uint32(0)), number(uint16(0)), []byte{0}) }},
		"a channel that is open already":         {504, func(r *raw) { r.call(1, 20, 10, short("")) }},
		"a header without a method": {505, func(r *raw) {
			r.send(headerFrame, 1, slices.Concat(number(uint16(60)), number(uint16(0)), number(uint64(0)), number(uint16(0))))
		}},
		"a method instead of a body": {505, func(r *raw) {
			r.call(1, 60, 40, number(uint16(0)), short(""), short("q"), []byte{0})
			r.send(headerFrame, 1, slices.Concat(number(uint16(60)), number(uint16(0)), number(uint64(5)), number(uint16(0))))
			r.call(1, 60, 10, number(uint32(0)), number(uint16(0)), []byte{0})
		}},
		"qos with a size": {540, func(r *raw) { r.call(1, 60, 10, number(uint32(1000)), number(uint16(0)), []byte{0}) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := dialRaw(t)
			r.begin(r.frameMax, 0)
			s.send(r)
			r.closed(0, s.code)
			r.call(0, 10, 51)
			if f, err := r.read(); err == nil {
				t.Errorf("after close-ok came %v", f)
			}
		})
	}
}

// TestFieldTypes: RabbitMQ's types of table fields differ from the specification's, and what was sent comes back byte for byte.
func TestFieldTypes(t *testing.T) {
	t.Parallel()
	var table []byte
	field := func(name string, kind byte, value ...byte) {
		table = append(append(append(table, short(name)...), kind), value...)
	}
	field("bool", 't', 1)
	field("int8", 'b', 0xff)
	field("uint8", 'B', 0xff)
	field("int16", 's', 0xff, 0xfe)
	field("uint16", 'u', 0xff, 0xfe)
	field("int32", 'I', 0xff, 0, 0, 1)
	field("uint32", 'i', 0xff, 0, 0, 1)
	field("int64", 'l', 0xff, 0, 0, 0, 0, 0, 0, 1)
	field("float", 'f', 0x3f, 0x80, 0, 0)
	field("double", 'd', 0x3f, 0xf0, 0, 0, 0, 0, 0, 0)
	field("decimal", 'D', 2, 0, 0, 0, 5)
	field("string", 'S', long([]byte("text"))...)
	field("bytes", 'x', long([]byte{0, 0xff})...)
	field("time", 'T', 0, 0, 0, 0, 0x60, 0, 0, 0)
	field("void", 'V')
	field("table", 'F', long(append(short("a"), 't', 0))...)
	field("array", 'A', long([]byte{'t', 1, 'V'})...)
	properties := append([]byte{0x20, 0}, long(table)...) // the flag of headers
	q := connect(t).queue(nil)
	r := dialRaw(t)
	r.begin(r.frameMax, 0)
	r.publish(q, properties, "m")
	r.call(1, 60, 20, number(uint16(0)), short(q), short("c"), []byte{2}, long(nil))
	r.want(1, 60, 21)
	r.want(1, 60, 60)
	if head := r.next(); !bytes.Equal(head.payload[12:], properties) {
		t.Errorf("sent     %q\nreceived %q", properties, head.payload[12:])
	}
}

// TestUntoldCancel: a client that does not know basic.cancel from the server does not get it.
func TestUntoldCancel(t *testing.T) {
	t.Parallel()
	c := connect(t)
	told, untold := dialRaw(t, "consumer_cancel_notify"), dialRaw(t)
	q := c.queue(nil)
	for _, r := range []*raw{told, untold} {
		r.begin(r.frameMax, 0)
		r.call(1, 60, 20, number(uint16(0)), short(q), short("c"), []byte{0}, long(nil))
		r.want(1, 60, 21)
	}
	testkit.Must(t, remove(c, q, false, false))
	told.want(1, 60, 30)
	untold.call(1, 60, 10, number(uint32(0)), number(uint16(0)), []byte{0})
	untold.want(1, 60, 11)
}
