package amqp

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
)

// Options has the parts from which a test's server and its gateway are built. Only Queues is required.
type Options struct {
	Queues interface {
		amqpconn.Queues
		gateway.Queues
	}
	Guard    *auth.Guard
	Listener *listener.Server
	Image    func() *meta.Image
}

// Server is a server for AMQP 0-9-1 that shows its connections to tests.
type Server struct {
	*amqpconn.Server
	o Options

	mu    sync.Mutex
	conns map[*conn]bool // including closed ones
}

func New(o Options) (s *Server, err error) {
	if o.Listener == nil {
		o.Listener = listener.New(listener.Options{Guard: cmp.Or(o.Guard, auth.Open())})
	}
	s = &Server{o: o, conns: map[*conn]bool{}}
	accept := func(c *amqpconn.Conn, header string) amqpconn.FrontEnd {
		s.mu.Lock()
		defer s.mu.Unlock()
		front := Accept(c, header)
		if front != nil {
			s.conns[front.(*conn)] = true
		}
		return front
	}
	s.Server, err = amqpconn.New(amqpconn.Options{
		Versions: []amqpconn.Version{accept}, Queues: o.Queues, Image: o.Image, Version: "test",
		Gateway: gatewaytest.New(gateway.Options{
			Guard: o.Guard, Queues: o.Queues, Quotas: o.Listener.Quotas(), Memory: o.Listener.Memory(),
		}),
	})
	return s, err
}

// start starts a server with queues in memory. It stops with the test.
func start(t testing.TB) (s *Server, m *memoryQueues, address string) {
	return startWith(t, nil)
}

// startWith is start with a guard. The listener is called AMQP.
func startWith(t testing.TB, guard *auth.Guard) (s *Server, m *memoryQueues, address string) {
	return startServer(t, Options{Guard: guard})
}

func startServer(t testing.TB, o Options) (s *Server, m *memoryQueues, address string) {
	m = newMemory()
	o.Queues = m
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", loopback.Any(t))
	if err != nil {
		t.Fatal(err)
	}
	listen(t, s, l)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	return s, m, l.Addr().String()
}

// listen serves the clients of a socket until the test ends. The listener is called AMQP.
func listen(t testing.TB, s *Server, socket net.Listener) {
	t.Cleanup(s.o.Listener.Listen(socket, "AMQP", s.Protocol()).Close)
}

// ServeConn serves a connection that did not come through a port.
func (s *Server) ServeConn(nc net.Conn, listener string, id auth.Identity) {
	s.Server.ServeConn(s.o.Listener.Adopt(nc, listener, id))
}

func dial(t testing.TB, address string) *client.Connection {
	c, err := client.Dial("amqp://guest:guest@" + address + "/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func open(t testing.TB, c *client.Connection) *client.Channel {
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

func declare(t testing.TB, ch *client.Channel, name string) {
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
}

func publish(t testing.TB, ch *client.Channel, key string, bodies ...string) {
	for _, b := range bodies {
		if err := ch.PublishWithContext(t.Context(), "", key, false, false, client.Publishing{Body: []byte(b)}); err != nil {
			t.Fatal(err)
		}
	}
}

// receive takes a value from a channel, and fails when none comes.
func receive[T any](t testing.TB, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(10 * time.Second):
		t.Fatalf("no %T came", v)
	}
	return v
}

func TestPublishAndConsume(t *testing.T) {
	_, _, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirms := ch.NotifyPublish(make(chan client.Confirmation, 1000))
	for i := range 1000 {
		publish(t, ch, "q", fmt.Sprint(i))
	}
	for i := range 1000 {
		if c := receive(t, confirms); !c.Ack || c.DeliveryTag != uint64(i)+1 {
			t.Fatalf("confirm %d is %+v", i, c)
		}
	}
	if err := ch.Qos(10, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 1000 {
		d := receive(t, deliveries)
		if string(d.Body) != fmt.Sprint(i) || d.DeliveryTag != uint64(i)+1 || d.Redelivered || d.RoutingKey != "q" {
			t.Fatalf("delivery %d is %+v", i, d)
		}
		if i%3 == 2 || i == 999 {
			if err := d.Ack(true); err != nil {
				t.Fatal(err)
			}
		}
	}
	if q, err := ch.QueueDeclarePassive("q", true, false, false, false, nil); err != nil || q.Messages != 0 || q.Consumers != 1 {
		t.Errorf("%+v, %v", q, err)
	}
}
