package amqp10

import (
	"strings"
	"testing"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// take grants a new link one credit, and returns the message that arrives.
func (r *raw) take() (m client.Message) {
	r.t.Helper()
	r.flow(wire.Flow{HasLink: true, Credit: 1})
	testkit.Must(r.t, m.UnmarshalBinary(r.expect(wire.DescribesTransfer).Payload))
	return m
}

func TestReturnedMessagesUseUpRetries(t *testing.T) {
	b := start(t)
	queuetest.DeclareWithDLQ(t, b.Service, "q", fieldtable.Table{"x-retries": 2, "x-delayed-retry-min": 1})
	b.fill("q", "a")

	// A link that is detached has not returned its message.
	r := b.raw().receiver(0, "q")
	r.take()
	r.detach(0)

	for failures, state := range []any{wire.Released, modified(false, false), nil} {
		r := b.raw().receiver(0, "q")
		equal(t, r.take().Header.DeliveryCount, uint32(failures))
		r.settle(0, 0, state)
	}
	queuetest.AwaitReady(t, b.Service, "dead", 1)
}

func TestOnlyTheOversizedMessageCountsAsFailed(t *testing.T) {
	b := start(t)
	queuetest.DeclareWithDLQ(t, b.Service, "q", fieldtable.Table{"x-delivery-limit": 1})
	b.fill("q", "a", strings.Repeat("x", 2000), "b")

	for range 2 {
		r, attach := b.raw(), receiving(0, wire.Terminus{Address: "q"})
		attach.MaxMessageSize = 1000
		r.send(attach.Encode())
		r.flow(wire.Flow{HasLink: true, Credit: 3})
		r.expectError(wire.DescribesDetach, wire.MessageSizeExceeded)
	}

	equal(t, bodies(t, b.raw().receiver(0, "q").drain(0, 0, 9)), "ab")
	queuetest.AwaitReady(t, b.Service, "dead", 1)
}

func TestOffsetInAPartitionedStreamNeedsAPartition(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "s", fieldtable.Table{"x-queue-type": "stream", "x-partitions": 2})
	b.fill("s", "a", "b", "c")
	attach := func(values map[wire.Symbol]any) *raw {
		var filters wire.Map
		for name, v := range values {
			filters = append(filters, name, wire.Value(wire.Append(wire.Append([]byte{0}, name), v)))
		}
		r := b.raw()
		r.send(receiving(0, wire.Terminus{Address: "s", Filters: wire.Append(nil, filters)}).Encode())
		r.expect(wire.DescribesAttach)
		return r
	}

	// Offset 0 is the start of every partition, and each message names the position from which it can be read again.
	all := attach(map[wire.Symbol]any{offsetFilter: uint64(0)}).drain(0, 0, 9)
	equal(t, len(all), 3)
	for i := range all {
		position := parse(t, all[i]).Annotations
		r := attach(map[wire.Symbol]any{
			offsetFilter: position.Get("x-stream-offset"), "balsa:stream-partition": position.Get("x-kafka-partition"),
		})
		equal(t, bodies(t, r.drain(0, 0, 1)), bodies(t, all[i:i+1]))
	}

	attach(map[wire.Symbol]any{offsetFilter: uint64(1)}).expectError(wire.DescribesDetach, "has 2 partitions")
	for _, invalid := range []any{int32(2), int32(-1), "one"} {
		r := attach(map[wire.Symbol]any{"balsa:stream-partition": invalid})
		r.expectError(wire.DescribesDetach, "has 2 partitions")
	}
}
