package amqp10

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// broker is a queue engine with this front end.
type broker struct {
	*queue.Service
	t        *testing.T
	server   *amqpconn.Server
	listener *listener.Server
	address  string
}

func start(t *testing.T, queues ...string) *broker {
	t.Parallel()
	b := serve(t, queuetest.OneBroker(t, meta.BalsaLevel))
	queuetest.DeclareQueues(t, b.Service, queues...)
	return b
}

func serve(t *testing.T, engine *queue.Service) *broker {
	return serveWith(t, engine, Version(engine, engine.Node))
}

func serveWith(t *testing.T, engine *queue.Service, version amqpconn.Version) *broker {
	b := &broker{Service: engine, t: t}
	b.listener = listener.New(listener.Options{Guard: auth.Open(), Memory: engine.Memory})
	socket, err := net.Listen("tcp", loopback.Any(t))
	testkit.Must(t, err)
	b.server, err = amqpconn.New(amqpconn.Options{
		Versions: []amqpconn.Version{version}, Queues: engine, Cluster: engine,
		Gateway: gatewaytest.New(gateway.Options{Queues: engine, Memory: b.listener.Memory()}),
	})
	testkit.Must(t, err)
	b.address = socket.Addr().String()
	port := b.listener.Listen(socket, "AMQP", b.server.Protocol())
	t.Cleanup(func() {
		port.Close()
		testkit.Until(t, "all connections have ended", func() bool { return b.server.ConnectionCount() == 0 })
		b.server.Close(t.Context())
		if n := b.listener.PartialInputBytes() + b.listener.Memory().Deliveries.Used(); n != 0 {
			t.Errorf("%d bytes stay charged", n)
		}
	})
	return b
}

func (b *broker) ready(name string) int64 {
	info, err := b.DeclareQueue(b.t.Context(), queue.Declare{VHost: "/", Name: name, Passive: true})
	testkit.Must(b.t, err)
	return info.Messages
}

// raw is a client that sends any frames, on channel 0 unless it is changed.
type raw struct {
	t        *testing.T
	nc       net.Conn
	in       []byte
	channel  uint16
	nextID   uint32 // of deliveries
	received uint32 // transfer frames
	window   uint32
}

func (b *broker) dialRaw(o wire.Open) *raw {
	nc, err := net.Dial("tcp", b.address)
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(queuetest.Hangs))
	r := &raw{t: b.t, nc: nc, window: math.MaxInt32}
	o.ChannelMax, o.MaxFrameSize = math.MaxUint16, cmp.Or(o.MaxFrameSize, frameMax)
	r.write(wire.AppendFrame([]byte(wire.Header), 0, o.Encode()))
	_, err = io.ReadFull(nc, make([]byte, len(wire.Header)))
	testkit.Must(b.t, err)
	r.expect(wire.DescribesOpen)
	return r
}

func (b *broker) raw() *raw { return b.dialRaw(wire.Open{}).begin() }

func (r *raw) begin() *raw {
	r.send((&wire.Begin{IncomingWindow: r.window, HandleMax: math.MaxUint32}).Encode())
	r.expect(wire.DescribesBegin)
	return r
}

func (r *raw) write(b []byte) {
	_, err := r.nc.Write(b)
	testkit.Must(r.t, err)
}

func (r *raw) send(p wire.Described) { r.write(wire.AppendFrame(nil, r.channel, p)) }

func (r *raw) next() wire.Frame {
	r.t.Helper()
	for {
		f, size, err := wire.ReadFrame(r.in, frameMax)
		testkit.Must(r.t, err)
		if r.in = r.in[size:]; size > 0 {
			if f.Performative == wire.DescribesTransfer {
				r.received++
			}
			return f
		}
		more := make([]byte, 8<<10)
		n, err := r.nc.Read(more)
		testkit.Must(r.t, err)
		r.in = append(r.in, more[:n]...)
	}
}

func (r *raw) expect(p wire.Descriptor) wire.Frame {
	r.t.Helper()
	f := r.next()
	if f.Performative != p {
		r.t.Fatalf("got performative %#x, want %#x: %q", f.Performative, p, f.Fields)
	}
	return f
}

// expectError skips frames up to the given one, which must mention the text.
func (r *raw) expectError(p wire.Descriptor, text wire.Symbol) {
	r.t.Helper()
	f := r.next()
	for f.Performative != p && f.Performative != wire.DescribesClose {
		f = r.next()
	}
	if f.Performative != p || !bytes.Contains(f.Fields, []byte(text)) {
		r.t.Fatalf("got performative %#x with %q, want %#x with %s", f.Performative, f.Fields, p, text)
	}
}

func sending(handle uint32, address string) *wire.Attach {
	return &wire.Attach{Name: fmt.Sprint(handle), Handle: handle, Target: (&wire.Terminus{Address: address}).Target()}
}

func receiving(handle uint32, from wire.Terminus) *wire.Attach {
	return &wire.Attach{Name: fmt.Sprint(handle), Handle: handle, Receiver: true, Source: from.Source()}
}

func (r *raw) sender(handle uint32, address string) *raw {
	r.send(sending(handle, address).Encode())
	r.expect(wire.DescribesAttach)
	r.expect(wire.DescribesFlow)
	return r
}

func (r *raw) receiver(handle uint32, address string) *raw {
	r.send(receiving(handle, wire.Terminus{Address: address}).Encode())
	r.expect(wire.DescribesAttach)
	return r
}

func (r *raw) flow(w wire.Flow) {
	w.NextIncomingID, w.IncomingWindow = r.received, r.window
	r.send(w.Encode())
}

// drain returns the messages up to the answer to a drain.
func (r *raw) drain(handle, count, credit uint32) (messages [][]byte) {
	r.t.Helper()
	r.flow(wire.Flow{HasLink: true, Handle: handle, DeliveryCount: count, Credit: credit, Drain: true})
	f := r.next()
	for ; f.Performative == wire.DescribesTransfer; f = r.next() {
		messages = append(messages, f.Payload)
	}
	if w, _ := wire.ReadFlow(f.Fields); !w.Drain || w.Credit != 0 || w.DeliveryCount != count+credit {
		r.t.Fatalf("a drain was answered with %+v: %q", w, f.Fields)
	}
	return messages
}

func (r *raw) settle(first, last uint32, state any) {
	d := wire.Disposition{Receiver: true, First: first, Last: last, Settled: true, State: wire.Append(nil, state)}
	r.write(wire.AppendDisposition(nil, r.channel, &d))
}

func (r *raw) detach(handle uint32) {
	r.send(wire.Composite(wire.DescribesDetach, handle, true))
	r.expect(wire.DescribesDetach)
}

// publish sends a message on handle 0, and returns its outcome.
func (r *raw) publish(encoded []byte) wire.Descriptor {
	r.t.Helper()
	r.write(wire.AppendTransfer(nil, r.channel, &wire.Transfer{ID: r.nextID}, encoded))
	r.nextID++
	f := r.next()
	for f.Performative == wire.DescribesFlow { // more credit, or a new window
		f = r.next()
	}
	equal(r.t, f.Performative, wire.DescribesDisposition)
	d, _ := wire.ReadDisposition(f.Fields)
	kind, _ := d.State.Descriptor()
	return kind
}

func (b *broker) fill(address string, bodies ...string) {
	r := b.raw().sender(0, address)
	for _, body := range bodies {
		equal(b.t, r.publish(data(body)), wire.DescribesAccepted)
	}
}

func section(d wire.Descriptor, v any) []byte {
	return wire.Append(nil, wire.Described{Descriptor: d, Value: v})
}

func data(body string) []byte { return section(wire.DescribesData, []byte(body)) }

func parse(t *testing.T, encoded []byte) *wire.Message {
	t.Helper()
	m := new(wire.Message)
	testkit.Must(t, m.Read(encoded))
	return m
}

func bodies(t *testing.T, messages [][]byte) (all string) {
	for _, m := range messages {
		all += parse(t, m).Value().Text()
	}
	return all
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}
