package amqp10

import (
	"bytes"
	"slices"
	"testing"
	"time"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// rejectedBeforeDetach returns how many messages are rejected up to a detach frame with the given condition.
func (r *raw) rejectedBeforeDetach(condition wire.Symbol) (rejected int) {
	r.t.Helper()
	f := r.next()
	for ; f.Performative != wire.DescribesDetach; f = r.next() {
		d, _ := wire.ReadDisposition(f.Fields)
		kind, _ := d.State.Descriptor()
		if f.Performative == wire.DescribesDisposition && kind == wire.DescribesRejected {
			rejected += int(d.Last-d.First) + 1
		}
	}

	if !bytes.Contains(f.Fields, []byte(condition)) {
		r.t.Fatalf("the link was detached with %q, want %s", f.Fields, condition)
	}
	return rejected
}

func TestSenderOutlastsTheDeletionOfItsDestination(t *testing.T) {
	b := start(t, "q")
	testkit.Must(t, b.DeclareExchange(t.Context(), queue.Exchange{VHost: "/", Name: "e", Type: "fanout"}))
	senders := []*raw{b.raw().sender(0, "q"), b.raw().sender(0, "/exchanges/e")}
	ask := b.manager()
	ask("200", "DELETE", "/queues/q", nil)
	ask("204", "DELETE", "/exchanges/e", nil)

	// A message that crossed a detach on the network would get no outcome. So none follows, even after a pause.
	for _, r := range senders {
		equal(t, r.publish(data("a")), wire.DescribesRejected)
	}
	time.Sleep(2 * quietTime)
	queuetest.DeclareQueues(t, b.Service, "q")
	equal(t, senders[0].publish(data("b")), wire.DescribesAccepted)
	equal(t, senders[1].publish(data("b")), wire.DescribesRejected)
}

func TestSenderToADeletedQueueGetsCredit(t *testing.T) {
	b := start(t, "q")
	r := b.raw().sender(0, "q")
	b.manager()("200", "DELETE", "/queues/q", nil)

	// A client that has queued more messages than its credit allows must be able to send them all.
	const first = 128 // the credit of a new link
	var frames []byte
	for id := range uint32(first) {
		frames = wire.AppendTransfer(frames, 0, &wire.Transfer{ID: id}, data("a"))
	}
	r.write(frames)

	for granted := false; !granted; {
		f := r.next()
		if f.Performative == wire.DescribesDetach {
			t.Fatalf("the link was detached with %q, want more credit first", f.Fields)
		}
		w, _ := wire.ReadFlow(f.Fields)
		granted = f.Performative == wire.DescribesFlow && w.HasLink && w.DeliveryCount+w.Credit > first
	}
}

func TestOversizedMessageIsRejectedBeforeTheDetach(t *testing.T) {
	r := start(t, "q").raw().sender(0, "q")
	frame := wire.AppendTransfer(nil, 0, &wire.Transfer{More: true}, make([]byte, 100<<10))
	r.write(bytes.Repeat(frame, 200))
	equal(t, r.rejectedBeforeDetach(wire.MessageSizeExceeded), 1)
}

func TestDeletingAQueueDetachesTheClientsOwnSenderBeforeTheReply(t *testing.T) {
	r := start(t, "q").raw().sender(0, "q")
	r.publish(data("a"))
	replies := receiving(2, wire.Terminus{Address: managementAddress})
	replies.Name = "1"
	r.send(replies.Encode())
	for r.next().Performative != wire.DescribesAttach {
		continue // more credit for the sender
	}
	r.sender(1, managementAddress)

	request := slices.Concat(
		section(wire.DescribesProperties, []any{"id", nil, "/queues/q", "DELETE"}),
		section(wire.DescribesAMQPValue, nil),
	)
	r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{Handle: 1, ID: 1}, request))
	equal(t, bytes.Contains(r.expect(wire.DescribesDetach).Fields, []byte(wire.ResourceDeleted)), true)
}

func TestShutdownStoresOutcomesAndCountsNoFailure(t *testing.T) {
	b := start(t, "q")
	b.fill("q", "a", "b")
	r := b.raw().receiver(0, "q")
	r.drain(0, 0, 2)
	r.settle(0, 0, wire.Accepted)
	r.sync()

	testkit.Must(t, b.server.Close(t.Context()))
	r.expectError(wire.DescribesClose, wire.ConnectionForced)

	next := serve(t, b.Service).raw().receiver(0, "q")
	next.flow(wire.Flow{HasLink: true, Credit: 1})
	var m client.Message
	testkit.Must(t, m.UnmarshalBinary(next.expect(wire.DescribesTransfer).Payload))
	equal(t, string(m.GetData()), "b")
	equal(t, m.Header.DeliveryCount, 0)
}
