package amqp

import (
	"net"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

func TestRule27UnknownOutcomeIsNotNacked(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"], m.refuse = &memoryQueue{}, rpc.ErrUnknownOutcome
		r := connect(t, nc, 0)
		r.method(1, &wire.ConfirmSelect{})
		expectRaw[wire.ConfirmSelectOk](r)
		r.send(wire.AppendContent(wire.AppendPublish(nil, 1, "", "q", false), 1, nil, nil, frameMax))
		if closed := expectRaw[wire.ConnectionClose](r); closed.ReplyCode != wire.ConnectionForced {
			t.Errorf("closed with %+v", closed)
		}
	})
}
