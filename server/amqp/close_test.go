package amqp

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// After connection.close-ok the client closes the socket first. The broker discards what still arrives, and closes only after a time limit.
func TestClientClosesSocketFirst(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"] = &memoryQueue{}
		r := connect(t, nc, 0)
		r.method(0, &wire.ConnectionClose{})
		expectRaw[wire.ConnectionCloseOk](r)
		synctest.Wait()
		r.publish(1, "q", "late")
		if list := s.Connections(); len(list) != 0 {
			t.Errorf("a closed connection is listed: %+v", list)
		}
		if after, _ := r.ends(); after != amqpconn.CloseTimeout {
			t.Errorf("the broker closed the socket after %v, want %v", after, amqpconn.CloseTimeout)
		}
		if got := bodies(m, "q"); len(got) != 0 {
			t.Errorf("published after the close: %v", got)
		}
	})
}

func TestShutdownDoesNotWaitForClosedConnections(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, _ *memoryQueues, nc net.Conn) {
		r := connect(t, nc, 0)
		r.method(0, &wire.ConnectionClose{})
		expectRaw[wire.ConnectionCloseOk](r)
		began := time.Now()
		if err := s.Close(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("Close took %v: %v", time.Since(began), err)
		}
	})
}
