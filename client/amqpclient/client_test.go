package amqpclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// server is a small AMQP server with one queue, which every message reaches. One goroutine runs it.
type server struct {
	conn      net.Conn
	out       []byte
	published uint64
	queue     []Delivery
	consumer  bool
	tag       uint64
}

func serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	s := &server{conn: conn}
	preamble := make([]byte, len(wire.Preamble))
	if _, err := conn.Read(preamble); err != nil || string(preamble) != wire.Preamble {
		return
	}
	s.method(0, &wire.ConnectionStart{VersionMinor: 9, Mechanisms: []byte("PLAIN"), Locales: []byte("en_US")})
	var buf []byte
	var publish wire.Publish
	var message Delivery
	var size uint64
	for {
		if _, err := conn.Write(s.out); err != nil {
			return
		}
		s.out = s.out[:0]
		chunk := make([]byte, 5000)
		n, err := conn.Read(chunk)
		if err != nil {
			return
		}
		buf = append(buf, chunk[:n]...)
		for {
			f, n, err := wire.ReadFrame(buf, wire.FrameMin)
			if err != nil {
				panic(err)
			}
			if n == 0 {
				break
			}
			buf = buf[n:]
			switch f.Kind {
			case wire.FrameMethod:
				id, arguments, _ := wire.ReadMethodID(f.Payload)
				if id == wire.IDPublish {
					publish, _ = wire.ReadPublish(arguments)
					message = Delivery{Exchange: publish.Exchange, RoutingKey: publish.RoutingKey}
					continue
				}
				m, _ := wire.ReadMethod(f.Payload)
				s.answer(m)
				continue
			case wire.FrameHeader:
				size, message.Properties, _ = wire.ReadHeader(f.Payload)
			case wire.FrameBody:
				message.Body = append(message.Body, f.Payload...)
			}
			if uint64(len(message.Body)) == size {
				s.accept(message, publish.Mandatory)
			}
		}
	}
}

func (s *server) method(channel uint16, m any) { s.out = wire.AppendMethod(s.out, channel, m) }

func (s *server) accept(m Delivery, mandatory bool) {
	s.published++
	if string(m.Exchange) == "nowhere" {
		if mandatory {
			s.method(1, &wire.BasicReturn{ReplyCode: wire.NoRoute, ReplyText: "NO_ROUTE", Exchange: "nowhere", RoutingKey: string(m.RoutingKey)})
			s.out = wire.AppendContent(s.out, 1, m.Properties, m.Body, wire.FrameMin)
		}
	} else {
		s.queue = append(s.queue, m)
	}
	// Messages are confirmed out of order, and several at once: 2, 1, up to 5, and so on.
	switch s.published % 5 {
	case 2:
		s.out = wire.AppendAck(s.out, 1, s.published, false)
		s.out = wire.AppendAck(s.out, 1, s.published-1, false)
	case 0:
		s.out = wire.AppendAck(s.out, 1, s.published, true)
	}
	s.deliver()
}

func (s *server) deliver() {
	for ; s.consumer && len(s.queue) > 0; s.queue = s.queue[1:] {
		m := s.queue[0]
		s.tag++
		s.out = wire.AppendDeliver(s.out, 1, "tag", s.tag, false, string(m.Exchange), string(m.RoutingKey))
		s.out = wire.AppendContent(s.out, 1, m.Properties, m.Body, wire.FrameMin)
	}
}

func (s *server) answer(m any) {
	switch m := m.(type) {
	case *wire.ConnectionStartOk:
		s.method(0, &wire.ConnectionTune{ChannelMax: 10, FrameMax: wire.FrameMin, Heartbeat: 60})
	case *wire.ConnectionOpen:
		s.method(0, &wire.ConnectionOpenOk{})
	case *wire.ConnectionClose:
		s.method(0, &wire.ConnectionCloseOk{})
	case *wire.ChannelOpen:
		s.method(1, &wire.ChannelOpenOk{})
	case *wire.ConfirmSelect:
		s.method(1, &wire.ConfirmSelectOk{})
	case *wire.QueueDeclare:
		if m.Queue == "refused" {
			s.method(1, &wire.ChannelClose{ReplyCode: wire.PreconditionFailed, ReplyText: "it is refused"})
			return
		}
		s.method(1, &wire.QueueDeclareOk{Queue: m.Queue, MessageCount: uint32(len(s.queue))})
	case *wire.BasicGet:
		if len(s.queue) == 0 {
			s.method(1, &wire.BasicGetEmpty{})
			return
		}
		m0 := s.queue[0]
		s.queue = s.queue[1:]
		s.tag++
		s.out = wire.AppendGetOk(s.out, 1, s.tag, true, string(m0.Exchange), string(m0.RoutingKey), uint32(len(s.queue)))
		s.out = wire.AppendContent(s.out, 1, m0.Properties, m0.Body, wire.FrameMin)
	case *wire.BasicConsume:
		s.method(1, &wire.BasicConsumeOk{ConsumerTag: "tag"})
		s.consumer = true
		s.deliver()
	}
}

func connect(t *testing.T, o Options) *Client {
	t.Helper()
	l, err := net.Listen("tcp", loopback.Any(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	go func() {
		if conn, err := l.Accept(); err == nil {
			serve(conn)
		}
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c, err := New(t.Context(), conn, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func body(i int) []byte { return bytes.Repeat([]byte{byte(i)}, i*i) }

// Messages of many sizes are published, confirmed once each, and delivered whole and in order.
func TestPublishAndConsume(t *testing.T) {
	const count = 200
	confirms, received := map[uint64]int{}, 0
	confirmed, all := make(chan struct{}), make(chan error, 1)
	properties := wire.Properties{ContentType: "text/plain", Headers: wire.Table{"a": "b"}}
	var c *Client
	last := uint64(0)
	ready := make(chan struct{})
	c = connect(t, Options{
		Confirmed: func(tag uint64, ok bool) {
			if confirms[tag]++; ok && len(confirms) == count {
				close(confirmed)
			}
		},
		Delivered: func(d *Delivery) {
			p, err := wire.ReadProperties(d.Properties)
			if string(d.RoutingKey) != "q" || !reflect.DeepEqual(p, properties) || !bytes.Equal(d.Body, body(received)) {
				err = fmt.Errorf("message %d: %q, %+v, %d bytes", received, d.RoutingKey, p, len(d.Body))
			}
			received++
			last = d.Tag
			if err != nil || received == count {
				all <- err
			}
		},
		Read: func() {
			select {
			case <-ready:
			default:
				return
			}
			if last > 0 {
				c.Ack(last, true)
				last = 0
			}
		},
	})
	close(ready)
	if _, err := Call[*wire.QueueDeclareOk](t.Context(), c, &wire.QueueDeclare{Queue: "q", AutoDelete: true}); err != nil {
		t.Fatal(err)
	}
	if err := c.Confirm(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i := range count {
		if tag, err := c.Publish("", "q", false, properties.Append(nil), body(i)); err != nil || tag != uint64(i+1) {
			t.Fatal(tag, err)
		}
	}
	<-confirmed
	for tag, n := range confirms {
		if n != 1 {
			t.Errorf("message %d was confirmed %d times", tag, n)
		}
	}
	if _, err := Call[*wire.BasicConsumeOk](t.Context(), c, &wire.BasicConsume{Queue: "q"}); err != nil {
		t.Fatal(err)
	}
	if err := <-all; err != nil {
		t.Error(err)
	}
}

func TestGetAndReturn(t *testing.T) {
	returned := make(chan string, 1)
	c := connect(t, Options{Returned: func(reason string, d *Delivery) { returned <- fmt.Sprintf("%s %s %s", reason, d.RoutingKey, d.Body) }})
	if _, err := c.Publish("nowhere", "key", true, nil, []byte("lost")); err != nil {
		t.Fatal(err)
	}
	if got := <-returned; got != "NO_ROUTE key lost" {
		t.Errorf("returned %q", got)
	}
	long := strings.Repeat("x", 10_000)
	for _, b := range []string{"", long} {
		if _, err := c.Publish("", "q", true, nil, []byte(b)); err != nil {
			t.Fatal(err)
		}
	}
	for i, want := range []string{"", long} {
		m, err := Call[*Get](t.Context(), c, &wire.BasicGet{Queue: "q"})
		if err != nil || string(m.Body) != want || !m.Redelivered || m.Left != uint32(1-i) {
			t.Fatalf("%+v, %v", m, err)
		}
	}
	if _, err := Call[*wire.BasicGetEmpty](t.Context(), c, &wire.BasicGet{Queue: "q"}); err != nil {
		t.Error(err)
	}
}

// An error of the server ends the connection, and every call says why.
func TestServerRefuses(t *testing.T) {
	c := connect(t, Options{})
	_, err := Call[*wire.QueueDeclareOk](t.Context(), c, &wire.QueueDeclare{Queue: "refused"})
	var refused *Error
	if !errors.As(err, &refused) || refused.Code != wire.PreconditionFailed || refused.Text != "it is refused" {
		t.Fatal(err)
	}
	<-c.Ended()
	if _, err := c.Publish("", "q", false, nil, nil); !errors.As(err, &refused) {
		t.Error(err)
	}
}
