package amqp

import (
	"errors"
	"io"
	"net"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// peer is the server's side of a connection with amqp091-go. One goroutine uses it.
type peer struct {
	t    *testing.T
	conn net.Conn
	in   []byte
}

func (p *peer) frame() Frame {
	for {
		f, size, err := ReadFrame(p.in, 1<<17)
		if err != nil {
			p.t.Error(err)
		}
		if size > 0 {
			p.in = p.in[size:]
			return f
		}
		b := make([]byte, 4096)
		n, err := p.conn.Read(b)
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrClosedPipe) {
				p.t.Error(err)
			}
			return Frame{}
		}
		p.in = append(p.in, b[:n]...)
	}
}

// expect reads a method of the type of want, and answers with the methods in answer.
func expect[M any](p *peer, channel uint16, answer ...any) (m *M) {
	got, err := ReadMethod(p.frame().Payload)
	m, ok := got.(*M)
	if !ok {
		p.t.Errorf("got %#v, %v, want %T", got, err, m)
		return new(M)
	}
	for _, a := range answer {
		p.write(AppendMethod(nil, channel, a))
	}
	return m
}

func (p *peer) write(b []byte) {
	if _, err := p.conn.Write(b); err != nil {
		p.t.Error(err)
	}
}

// amqp091-go reads what this package writes, and the reverse: the handshake, and a message with every property and every type of header.
func TestAgainstAClient(t *testing.T) {
	here, there := net.Pipe()
	sent := amqp.Publishing{
		ContentType: "text/plain", ContentEncoding: "none", DeliveryMode: 2, Priority: 9, CorrelationId: "c", ReplyTo: "r", Expiration: "60000",
		MessageId: "m", Timestamp: time.Unix(1700000000, 0), Type: "t", UserId: "guest", AppId: "a", Body: make([]byte, 10000),
		Headers: amqp.Table{
			"bool": true, "int8": int8(-8), "uint8": uint8(200), "int16": int16(-16), "uint16": uint16(60000), "int32": int32(-32), "uint32": uint32(4e9),
			"int64": int64(-64), "float32": float32(1.5), "float64": 2.5, "decimal": amqp.Decimal{Scale: 2, Value: 314}, "string": "text", "bytes": []byte{0, 1, 2},
			"time": time.Unix(1600000000, 0), "array": []any{int32(1), "two", nil}, "table": amqp.Table{"deep": true}, "nil": nil,
		},
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		p := &peer{t: t, conn: here}
		preamble := make([]byte, len(Preamble))
		if _, err := io.ReadFull(here, preamble); err != nil || string(preamble) != Preamble {
			t.Errorf("the client began with %q, %v", preamble, err)
		}
		p.write(AppendMethod(nil, 0, &ConnectionStart{VersionMinor: 9, Mechanisms: []byte("PLAIN"), Locales: []byte("en_US"), ServerProperties: Table{"product": "test"}}))
		if m := expect[ConnectionStartOk](p, 0, &ConnectionTune{ChannelMax: 10, FrameMax: FrameMin, Heartbeat: 0}); string(m.Response) != "\x00guest\x00secret" {
			t.Errorf("the client logs in with %q", m.Response)
		}
		expect[ConnectionTuneOk](p, 0)
		if m := expect[ConnectionOpen](p, 0, &ConnectionOpenOk{}); m.VirtualHost != "host" {
			t.Errorf("the client opens the virtual host %q", m.VirtualHost)
		}
		expect[ChannelOpen](p, 1, &ChannelOpenOk{})
		if m := expect[BasicConsume](p, 1, &BasicConsumeOk{ConsumerTag: "tag"}); m.Queue != "queue" || !m.NoAck || m.Exclusive || m.Arguments["x-priority"] != int32(5) {
			t.Errorf("the client consumes with %+v", m)
		}

		id, arguments, err := ReadMethodID(p.frame().Payload)
		publish, err2 := ReadPublish(arguments)
		if id != IDPublish || string(publish.Exchange) != "exchange" || string(publish.RoutingKey) != "key" || !publish.Mandatory || publish.Immediate {
			t.Errorf("got %v, %+v, %v, %v", id, publish, err, err2)
		}
		size, properties, err := ReadHeader(p.frame().Payload)
		got, err2 := ReadProperties(properties)
		want := Properties{
			ContentType: "text/plain", ContentEncoding: "none", DeliveryMode: 2, Priority: 9, CorrelationID: "c", ReplyTo: "r", Expiration: "60000",
			MessageID: "m", Timestamp: time.Unix(1700000000, 0).UTC(), Type: "t", UserID: "guest", AppID: "a",
			Headers: Table{
				"bool": true, "int8": int8(-8), "uint8": uint8(200), "int16": int16(-16), "uint16": uint16(60000), "int32": int32(-32), "uint32": uint32(4e9),
				"int64": int64(-64), "float32": float32(1.5), "float64": 2.5, "decimal": fieldtable.Decimal{Scale: 2, Value: 314}, "string": "text", "bytes": []byte{0, 1, 2},
				"time": time.Unix(1600000000, 0).UTC(), "array": []any{int32(1), "two", nil}, "table": Table{"deep": true}, "nil": nil,
			},
		}
		if err != nil || err2 != nil || size != 10000 || !reflect.DeepEqual(got, want) {
			t.Errorf("got %d bytes with %+v, %v, %v", size, got, err, err2)
		}
		body := []byte{}
		for uint64(len(body)) < size {
			body = append(body, p.frame().Payload...)
		}
		out := AppendDeliver(nil, 1, "tag", 1<<40, true, "exchange", "key")
		p.write(AppendContent(out, 1, want.Append(nil), body, FrameMin))
		expect[ConnectionClose](p, 0, &ConnectionCloseOk{})
	}()

	conn, err := amqp.Open(there, amqp.Config{Vhost: "host", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "secret"}}})
	if err != nil {
		t.Fatal(err)
	}
	channel, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	deliveries, err := channel.Consume("queue", "tag", true, false, false, false, amqp.Table{"x-priority": int32(5)})
	if err != nil {
		t.Fatal(err)
	}
	if err := channel.PublishWithContext(t.Context(), "exchange", "key", true, false, sent); err != nil {
		t.Fatal(err)
	}
	d := <-deliveries
	back := amqp.Publishing{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationId: d.CorrelationId,
		ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId, AppId: d.AppId,
		Body: d.Body, Headers: d.Headers,
	}
	if !reflect.DeepEqual(back, sent) || d.DeliveryTag != 1<<40 || !d.Redelivered || d.Exchange != "exchange" || d.RoutingKey != "key" {
		t.Errorf("the client received %+v", d)
	}
	if err := conn.Close(); err != nil {
		t.Error(err)
	}
	<-done
}
