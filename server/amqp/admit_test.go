package amqp

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// The broker reads nothing from a publisher that waits for memory, and this one has asked for no heartbeats.
func TestPublisherThatLeavesWhileItWaitsIsNoticed(t *testing.T) {
	withLimits(t, nil, func(l *limited) {
		pool := &l.s.o.Listener.Memory().Publishes
		pool.Add(pool.Limit())
		r := l.connect()
		go func() { _, _ = r.conn.Write(messageFrames(1, 1<<20)) }()
		synctest.Wait()
		if pool.Waits() != 1 {
			l.t.Fatal("the publisher does not wait")
		}
		_ = r.conn.Close()
		time.Sleep(10 * time.Second)
		if l.s.ConnectionCount() != 0 {
			l.t.Error("the connection is still open")
		}
	})
}

// The acknowledgements that would free the pool may be behind the returned message.
func TestMessageIsReturnedWhileDeliveriesFillTheirPool(t *testing.T) {
	withLimits(t, nil, func(l *limited) {
		pool := &l.s.o.Listener.Memory().Deliveries
		pool.Add(pool.Limit())
		r := l.connect()
		mandatory := wire.AppendPublish(nil, 1, "", "nowhere", true)
		r.send(wire.AppendContent(mandatory, 1, nil, make([]byte, 2*memory.Small), wire.FrameMin))
		if m := expectRaw[wire.BasicReturn](r); m.ReplyCode != wire.NoRoute {
			l.t.Errorf("returned with %d", m.ReplyCode)
		}
	})
}
