package amqp10

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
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
	queuetest.AwaitReady(t, b.Service, "q", 1)

	// The outcome of the first delivery comes too late, so it must not remove the message.
	r.settle(0, 0, wire.Accepted)
	equal(t, parse(t, r.expect(wire.DescribesTransfer).Payload).Value().Text(), "a")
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

// clocked is a client whose consumer timeouts are checked at times that the test chooses.
type clocked struct {
	*raw
	engine  *queue.Service
	conn    *conn
	timeout time.Duration
}

// startClocked returns a client of a broker with the queues p and q.
func startClocked(t *testing.T) *clocked {
	t.Parallel()
	engine := queuetest.OneBroker(t, meta.BalsaLevel)
	opened := make(chan *conn, 1)
	b := serveWith(t, engine, func(shared *amqpconn.Conn, header string) amqpconn.FrontEnd {
		front := Version(engine, engine.Node)(shared, header)
		opened <- front.(*conn)
		return front
	})
	queuetest.DeclareQueues(t, engine, "p", "q")
	r := &clocked{raw: b.raw(), engine: engine, conn: <-opened, timeout: engine.ConsumerTimeout("/", "q")}

	// The session starts no timer of its own while it has one.
	r.conn.locked(func() { r.conn.sessions[0].overdue = time.NewTimer(time.Hour) })
	return r
}

// check applies the timeouts, and returns how many deliveries the client keeps.
func (r *clocked) check(now time.Duration) int {
	r.t.Helper()
	r.sync()
	r.conn.Mu.Lock()
	defer r.conn.Mu.Unlock()
	r.conn.sessions[0].requeueOverdueLocked(now)
	return r.conn.sessions[0].unsettled.Count()
}

// receive attaches a link to q with ample credit, and receives these messages from it.
func (r *clocked) receive(bodies ...string) {
	r.t.Helper()
	queuetest.PublishBodies(r.t, r.engine, "q", "", bodies...)
	r.receiver(0, "q").flow(wire.Flow{HasLink: true, Credit: 100})
	r.expectBodies(bodies...)
}

func (r *clocked) expectBodies(bodies ...string) {
	r.t.Helper()
	for _, body := range bodies {
		equal(r.t, parse(r.t, r.expect(wire.DescribesTransfer).Payload).Value().Text(), body)
	}
}

// timeOut lets all deliveries exceed the timeout.
func (r *clocked) timeOut() {
	r.t.Helper()
	r.check(r.timeout)
	equal(r.t, r.check(2*r.timeout), 0)
}

func TestConsumerTimeoutSparesTheBufferOfAWorkingClient(t *testing.T) {
	r := startClocked(t)
	queuetest.PublishBodies(t, r.engine, "p", "", "a", "b", "c")
	queuetest.PublishBodies(t, r.engine, "q", "", "d", "e")
	r.receiver(0, "p").receiver(1, "q")
	r.drain(0, 0, 3)
	r.drain(1, 0, 2)

	// Each message takes two thirds of the timeout.
	step := r.timeout * 2 / 3
	r.check(time.Second)
	for id := range uint32(3) {
		r.settle(id, id, wire.Accepted)
		equal(t, r.check(time.Duration(id+1)*step), int(4-id))
	}

	// Settling a later message does not help one that the client has forgotten.
	r.settle(4, 4, wire.Accepted)
	equal(t, r.check(4*step), 1)
	equal(t, r.check(5*step), 0)
	queuetest.AwaitReady(t, r.engine, "q", 1)
}

func TestCopiesDoNotTimeOutBehindRequeuedDeliveries(t *testing.T) {
	r := startClocked(t)
	r.receive("a", "b", "c", "d")
	r.timeOut()
	r.settle(0, 0, wire.Accepted)
	r.expectBodies("a", "b", "c", "d")

	// The client works off the requeued deliveries first. Each takes two thirds of the timeout.
	now := 3 * r.timeout
	r.check(now)
	for id := uint32(1); id < 4; id++ {
		now += r.timeout * 2 / 3
		r.settle(id, id, wire.Accepted)
		equal(t, r.check(now), 4)
	}

	// The copies do time out if the client then hangs.
	equal(t, r.check(now+r.timeout), 0)
}

func TestASilentLinkGetsNothingUntilItsClientResponds(t *testing.T) {
	responses := map[string]func(*clocked){
		"outcome": func(r *clocked) { r.settle(1, 1, wire.Accepted) },
		"credit":  func(r *clocked) { r.flow(wire.Flow{HasLink: true, DeliveryCount: 2, Credit: 100}) },
	}
	for name, respond := range responses {
		t.Run(name, func(t *testing.T) {
			r := startClocked(t)
			r.receive("a", "b")
			r.settle(0, 0, wire.Accepted)
			r.timeOut()

			// A flow frame that asks for nothing new may come from the library of a hung application.
			r.flow(wire.Flow{HasLink: true, Credit: 100})
			r.sync()
			var credit uint32
			testkit.Until(t, "the short pause has ended", func() bool {
				r.conn.Mu.Lock()
				defer r.conn.Mu.Unlock()
				o := r.conn.sessions[0].links[0].role.(*outgoing)
				credit = o.usableCreditLocked()
				return o.pauses == 0
			})
			if credit != 0 {
				t.Fatalf("a link that was silent for its timeout may get %d messages, want none", credit)
			}

			respond(r)
			r.expectBodies("b")
		})
	}
}

func TestAClientThatForgetsAMessageKeepsReceiving(t *testing.T) {
	r := startClocked(t)
	r.receive("forgotten", "settled")
	r.settle(1, 1, wire.Accepted)
	r.timeOut()
	r.expectBodies("forgotten")
}
