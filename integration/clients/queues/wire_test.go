package queues

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Types of frames.
const (
	methodFrame, headerFrame, bodyFrame, heartbeatFrame = 1, 2, 3, 8
)

// raw speaks AMQP frame by frame, for what a well-behaved client never sends and for what it does not show.
type raw struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
	// what the server offered
	channelMax uint16
	frameMax   uint32
	heartbeat  uint16
}

// frame is what came from the server. class and method are set for method frames, whose payload is their arguments.
type frame struct {
	kind          byte
	channel       uint16
	class, method uint16
	payload       []byte
}

func (f frame) String() string {
	return fmt.Sprintf("frame %d on channel %d, method %d.%d, %q", f.kind, f.channel, f.class, f.method, f.payload)
}

// dialTCP connects, and says nothing.
func dialTCP(t testing.TB) net.Conn {
	t.Helper()
	uri, err := amqp.ParseURI(server(t))
	testkit.Must(t, err)
	conn, err := net.Dial("tcp", net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port)))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	testkit.Must(t, conn.SetDeadline(time.Now().Add(patience)))
	return conn
}

// dialRaw connects and logs in. The server has sent connection.tune when it returns.
func dialRaw(t testing.TB, capabilities ...string) *raw {
	t.Helper()
	conn := dialTCP(t)
	r := &raw{t: t, Conn: conn, r: bufio.NewReader(conn)}
	_, err := conn.Write([]byte("AMQP\x00\x00\x09\x01"))
	testkit.Must(t, err)
	r.want(0, 10, 10)
	var able []byte
	for _, c := range capabilities {
		able = append(append(able, short(c)...), 't', 1)
	}
	properties := append(append(short("capabilities"), 'F'), long(able)...)
	r.call(0, 10, 11, long(properties), short("PLAIN"), long([]byte("\x00guest\x00guest")), short("en_US"))
	tune := r.want(0, 10, 30).payload
	r.channelMax, r.frameMax, r.heartbeat = binary.BigEndian.Uint16(tune), binary.BigEndian.Uint32(tune[2:]), binary.BigEndian.Uint16(tune[6:])
	return r
}

// begin agrees on the sizes, opens the connection to the default vhost, and opens channel 1.
func (r *raw) begin(frameMax uint32, heartbeat uint16) {
	r.t.Helper()
	r.tune(r.channelMax, frameMax, heartbeat)
	r.call(0, 10, 40, short("/"), short(""), []byte{0})
	r.want(0, 10, 41)
	r.call(1, 20, 10, short(""))
	r.want(1, 20, 11)
}

func (r *raw) tune(channelMax uint16, frameMax uint32, heartbeat uint16) {
	r.call(0, 10, 31, number(channelMax), number(frameMax), number(heartbeat))
}

func number[T uint16 | uint32 | uint64](n T) []byte {
	b, _ := binary.Append(nil, binary.BigEndian, n)
	return b
}

// short is a shortstr, long a longstr or a table.
func short(s string) []byte { return append([]byte{byte(len(s))}, s...) }
func long(b []byte) []byte  { return append(number(uint32(len(b))), b...) }

// call sends a method.
func (r *raw) call(channel, class, method uint16, arguments ...[]byte) {
	r.t.Helper()
	r.send(methodFrame, channel, slices.Concat(number(class), number(method), bytes.Join(arguments, nil)))
}

func (r *raw) send(kind byte, channel uint16, payload []byte) {
	r.t.Helper()
	_, err := r.Write(slices.Concat([]byte{kind}, number(channel), long(payload), []byte{0xce}))
	testkit.Must(r.t, err)
}

// publish sends a message to a queue. properties are the flags and the list as they stand in the header frame.
func (r *raw) publish(queue string, properties []byte, body ...string) {
	r.t.Helper()
	size := 0
	for _, b := range body {
		size += len(b)
	}
	r.call(1, 60, 40, number(uint16(0)), short(""), short(queue), []byte{0})
	r.send(headerFrame, 1, slices.Concat(number(uint16(60)), number(uint16(0)), number(uint64(size)), properties))
	for _, b := range body {
		r.send(bodyFrame, 1, []byte(b))
	}
}

// read returns the next frame. io.EOF: the server has closed the connection.
func (r *raw) read() (f frame, err error) {
	head := make([]byte, 7)
	if _, err := io.ReadFull(r.r, head); err != nil {
		return f, err
	}
	f.kind, f.channel = head[0], binary.BigEndian.Uint16(head[1:])
	f.payload = make([]byte, binary.BigEndian.Uint32(head[3:]))
	if _, err := io.ReadFull(r.r, f.payload); err != nil {
		return f, err
	}
	if end, err := r.r.ReadByte(); err != nil || end != 0xce {
		return f, fmt.Errorf("a frame ends with %x, %v", end, err)
	}
	if f.kind == methodFrame {
		f.class, f.method, f.payload = binary.BigEndian.Uint16(f.payload), binary.BigEndian.Uint16(f.payload[2:]), f.payload[4:]
	}
	return f, nil
}

// want reads the next frame that is no heartbeat. It must be this method.
func (r *raw) want(channel, class, method uint16) frame {
	r.t.Helper()
	f := r.next()
	if f.kind != methodFrame || f.channel != channel || f.class != class || f.method != method {
		r.t.Fatalf("%v; want method %d.%d on channel %d", f, class, method, channel)
	}
	return f
}

func (r *raw) next() frame {
	r.t.Helper()
	for {
		f, err := r.read()
		testkit.Must(r.t, err)
		if f.kind != heartbeatFrame {
			return f
		}
	}
}

// closed reads connection.close or channel.close and checks its code.
func (r *raw) closed(channel uint16, code uint16) {
	r.t.Helper()
	class, method := uint16(10), uint16(50)
	if channel != 0 {
		class, method = 20, 40
	}
	if f := r.want(channel, class, method); binary.BigEndian.Uint16(f.payload) != code {
		r.t.Fatalf("closed with %d %q, want %d", binary.BigEndian.Uint16(f.payload), f.payload[2:], code)
	}
}
