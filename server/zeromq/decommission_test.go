package zeromq_test

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// leaver is the broker that the tests decommission.
const leaver = 4

// startLeaving starts a cluster with the queue q and the stream s. It returns a broker that stays, and the endpoints on
// the leaver, which is drained and has no replicas. The other brokers open no ZeroMQ ports.
func startLeaving(t *testing.T) (staying *broker, queue, stream endpoint) {
	t.Parallel()
	brokers := servertest.StartCluster(t, leaver, func(id int) map[string]string {
		if id == leaver {
			return staticSettings(t)
		}
		return nil
	})
	staying, leaving := wrap(t, brokers[0]), wrap(t, brokers[leaver-1])
	staying.run("cluster drain 4 --wait")
	testkit.Until(t, "the leaver is no voter", func() bool {
		return !slices.Contains(staying.Services().Node.Voters(), leaver)
	})
	staying.declare("q", nil)
	staying.run("topic create s -p 1 -r 3")

	open := func(topic string) endpoint {
		address := loopback.Fixed(t)
		_, port, _ := net.SplitHostPort(address)
		setting, err := config.ParseEndpoint(port)
		testkit.Must(t, err)
		setting.User = "alice"
		testkit.Must(t, operations.SetEndpoint(t.Context(), staying.admin, topic, port, setting.String()))
		e := endpoint{leaving, port, address}
		e.await("the port is open", isListening)
		return e
	}
	return staying, open("q"), open("s")
}

func isListening(s api.Endpoint) bool { return s.State == api.EndpointListening }

// awaitClosedPort waits until the endpoint refuses connections.
func (e endpoint) awaitClosedPort() {
	e.t.Helper()
	testkit.Until(e.t, "the port "+e.name+" is closed", func() bool {
		conn, err := net.Dial("tcp", e.address)
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	})
}

// expectDismissal checks the reason with which the broker closes an AMQP connection.
func expectDismissal(t *testing.T, closed <-chan *amqp.Error) {
	t.Helper()
	select {
	case err := <-closed:
		if err == nil || err.Code != amqp.ConnectionForced || !strings.Contains(err.Reason, "leaving the cluster") {
			t.Fatalf("the AMQP connection ended with %v, want a forced close because the broker is leaving", err)
		}
	case <-time.After(testkit.Timeout):
		t.Fatal("the AMQP connection is still open, want it closed")
	}
}

// mutedConn is a connection whose client can be made to fall silent, without closing it.
type mutedConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *mutedConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *mutedConn) Close() error { return nil }

// silentClient connects an AMQP client that never confirms a close, and so delays the removal of its broker.
func (b *broker) silentClient() net.Conn {
	socket, err := net.Dial("tcp", b.Address)
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { _ = socket.Close() })

	conn := &mutedConn{Conn: socket}
	_, err = amqp.DialConfig("amqp://"+b.Address, amqp.Config{
		Dial: func(string, string) (net.Conn, error) { return conn, nil },
	})
	testkit.Must(b.t, err)
	conn.muted.Store(true)
	return socket
}

func TestDecommissionDrainsClientsBeforeItRemovesTheBroker(t *testing.T) {
	staying, queue, stream := startLeaving(t)
	subscriber := stream.subscribe()
	closed := queue.channel().NotifyClose(make(chan *amqp.Error, 1))

	// Only a drain stores the messages that wait for the quota.
	sender := queue.throttledSender()
	sender.SendBytes(bytes.Repeat(zmtptest.Encode("waiting"), 3000))
	testkit.Must(t, staying.Services().Node.Admin.Decommission(t.Context(), leaver, false))
	sender.AwaitEnd()
	subscriber.AwaitEnd()
	expectDismissal(t, closed)

	staying.run("cluster decommission 4 --wait --yes")
	staying.awaitQueue("q", 3001, 0)
	queue.awaitClosedPort()
	if conn, err := amqp.Dial("amqp://" + queue.Address); err == nil {
		_ = conn.Close()
		t.Error("the removed broker accepted an AMQP client, want a refusal")
	}
}

func TestCancelledDecommissionAdmitsClientsAgain(t *testing.T) {
	staying, queue, _ := startLeaving(t)
	admin := staying.Services().Node.Admin
	silent := queue.silentClient()
	testkit.Must(t, admin.Decommission(t.Context(), leaver, false))
	queue.awaitClosedPort()

	testkit.Must(t, admin.Decommission(t.Context(), leaver, true))
	testkit.Must(t, silent.Close())
	queue.await("the port is open", isListening)
	queue.dial("PUSH").Send("after")
	staying.awaitQueue("q", 1, 0)
	queue.channel()
}

// An older controller removes a broker without waiting for its clients.
func TestRemovedBrokerKeepsNoClients(t *testing.T) {
	staying, queue, stream := startLeaving(t)
	sender, subscriber := queue.dial("PUSH"), stream.subscribe()
	closed := queue.channel().NotifyClose(make(chan *amqp.Error, 1))

	node := staying.Services().Node
	retire := meta.RetireBroker{ID: leaver, Incarnation: node.Image().Brokers[leaver].Incarnation}
	testkit.Must(t, errors.Join(node.Metadata.Change(t.Context(), meta.DecommissionBroker{ID: leaver}, retire)...))

	sender.AwaitEnd()
	subscriber.AwaitEnd()
	expectDismissal(t, closed)
	queue.awaitClosedPort()
	stream.awaitClosedPort()
}
