package amqp10

import (
	"errors"
	"net"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// scriptedWrites is a queue engine in which the routing key selects the outcome of a write.
type scriptedWrites struct{ *queue.Service }

func (scriptedWrites) Dispatch(
	_ string, _ []router.Target, m *message.Message, c queue.Confirmer, tag uint64,
) (bool, error) {
	outcomes := map[string]error{
		"refused": rpc.ErrQueueFull, "unknown": rpc.ErrUnknownOutcome,
		"unavailable": refusal.Errorf(refusal.Unavailable, "the queue has no leader"),
	}
	c.Confirmed([]uint64{tag}, outcomes[m.RoutingKey])
	return true, nil
}

// startScripted starts a broker with scriptedWrites.
func startScripted(t *testing.T) *broker {
	t.Parallel()
	engine, ports := queuetest.OneBroker(t, meta.BalsaLevel), listener.New(listener.Options{Guard: auth.Open()})
	server, err := amqpconn.New(amqpconn.Options{
		Versions: []amqpconn.Version{Version(engine, engine.Node)}, Queues: engine,
		Gateway: gatewaytest.New(gateway.Options{Queues: scriptedWrites{engine}}),
	})
	testkit.Must(t, err)
	t.Cleanup(func() { server.Close(t.Context()) })
	socket, err := net.Listen("tcp", loopback.Any(t))
	testkit.Must(t, err)
	t.Cleanup(ports.Listen(socket, "AMQP", server.Protocol()).Close)
	return &broker{t: t, address: socket.Addr().String()}
}

func TestSettledMessageLosesNoLinkForATemporaryCause(t *testing.T) {
	r := startScripted(t).raw().sender(0, "/exchanges/amq.direct/stored")
	for i, outcome := range []string{"refused", "unavailable", "unknown"} {
		handle := uint32(i + 1)
		r.sender(handle, "/exchanges/amq.direct/"+outcome)
		r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{Handle: handle, ID: r.nextID, Settled: true}, data("a")))
		r.nextID++
		equal(t, r.publish(data("b")), wire.DescribesAccepted)

		// The link answers an echo, which a closing one does not.
		r.flow(wire.Flow{HasLink: true, Handle: handle, DeliveryCount: 1, Echo: true})
		r.expect(wire.DescribesFlow)
	}
}

func TestRule27UnknownOutcomeGetsNoDisposition(t *testing.T) {
	c, err := amqp10test.Dial(startScripted(t).address, amqp10test.Options{})
	testkit.Must(t, err)
	defer c.Close()

	// Publish returns at the first disposition.
	write := func(outcome string) error { return c.Publish("/exchanges/amq.direct/"+outcome, amqp10test.Data(nil)) }
	testkit.Must(t, write("stored"))
	if err := write("refused"); !errors.Is(err, amqp10test.ErrRejected) {
		t.Errorf("a refused write: %v", err)
	}
	err = write("unknown")
	if errors.Is(err, amqp10test.ErrRejected) || amqp10test.Condition(err) != wire.ConnectionForced {
		t.Errorf("a write with an unknown outcome: %v", err)
	}
}
