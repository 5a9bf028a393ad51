package amqp10

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// sync waits until the broker has handled the frames so far.
func (r *raw) sync() {
	r.t.Helper()
	r.send(wire.Composite(wire.DescribesFlow, r.received, r.window, r.nextID, r.window, nil, nil, nil, nil, nil, true))
	r.expect(wire.DescribesFlow)
}

func TestConsumerTimeoutRequeuesAndKeepsTheLink(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "q", fieldtable.Table{"x-consumer-timeout": int64(1000)})
	b.fill("q", "a")
	r := b.raw().receiver(0, "q")

	r.flow(wire.Flow{HasLink: true, Credit: 2})
	r.expect(wire.DescribesTransfer)
	equal(t, parse(t, r.expect(wire.DescribesTransfer).Payload).Value().Text(), "a")

	// The outcome of the first delivery comes too late, so it must not remove the message.
	r.settle(0, 0, wire.Accepted)
	r.detach(0)
	equal(t, b.ready("q"), 1)
}

func TestConsumerTimeoutReplacesASingleActiveConsumer(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "q",
		fieldtable.Table{"x-consumer-timeout": int64(1000), "x-single-active-consumer": true})
	b.fill("q", "a")
	hung := b.raw().receiver(0, "q")
	hung.flow(wire.Flow{HasLink: true, Credit: 2})
	hung.expect(wire.DescribesTransfer)

	next := b.raw().receiver(0, "q")
	next.flow(wire.Flow{HasLink: true, Credit: 1})
	hung.expectError(wire.DescribesDetach, wire.PreconditionFailed)
	equal(t, parse(t, next.expect(wire.DescribesTransfer).Payload).Value().Text(), "a")
}

func TestConsumerTimeoutSparesTheBufferOfAWorkingClient(t *testing.T) {
	t.Parallel()
	engine := queuetest.OneBroker(t, meta.BalsaLevel)
	opened := make(chan *conn, 1)
	b := serveWith(t, engine, func(shared *amqpconn.Conn, header string) amqpconn.FrontEnd {
		front := Version(engine, engine.Node)(shared, header)
		opened <- front.(*conn)
		return front
	})
	queuetest.DeclareQueues(t, engine, "p", "q")
	queuetest.PublishBodies(t, engine, "p", "", "a", "b", "c")
	queuetest.PublishBodies(t, engine, "q", "", "d", "e")
	r, c := b.raw().receiver(0, "p").receiver(1, "q"), <-opened
	r.drain(0, 0, 3)
	r.drain(1, 0, 2)

	// check replaces the session's timer, and returns how many deliveries the client keeps.
	check := func(now time.Duration) int {
		r.sync()
		c.Mu.Lock()
		defer c.Mu.Unlock()
		c.sessions[0].overdue.Stop()
		c.sessions[0].requeueOverdueLocked(now)
		return c.sessions[0].unsettled.Count()
	}

	// Each message takes two thirds of the timeout.
	step := engine.ConsumerTimeout("/", "q") * 2 / 3
	check(time.Second)
	for id := range uint32(3) {
		r.settle(id, id, wire.Accepted)
		equal(t, check(time.Duration(id+1)*step), int(4-id))
	}

	// Settling a later message does not help one that the client has forgotten.
	r.settle(4, 4, wire.Accepted)
	equal(t, check(4*step), 1)
	equal(t, check(5*step), 0)
	queuetest.AwaitReady(t, engine, "q", 1)
}
