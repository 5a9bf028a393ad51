package amqp10

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func annotated(name wire.Symbol, value any) []byte {
	return section(wire.DescribesMessageAnnotations, wire.Map{name, value})
}

func TestDeliveryTimeAnnotationDelaysAMessage(t *testing.T) {
	r := start(t, "q").raw().sender(0, "q").receiver(1, "q")
	later := time.Now().Add(time.Hour)
	for body, at := range map[string]any{"timestamp": later, "number": later.UnixMilli(), "due": int64(1)} {
		equal(t, r.publish(append(annotated("x-opt-delivery-time", at), data(body)...)), wire.DescribesAccepted)
	}

	r.flow(wire.Flow{HasLink: true, Handle: 1, Credit: 1})
	equal(t, parse(t, r.expect(wire.DescribesTransfer).Payload).Value().Text(), "due")
	equal(t, len(r.drain(1, 1, 5)), 0)
}

func TestNewDelayOverridesTheNegatedAnnotation(t *testing.T) {
	b := start(t, "q")
	testkit.Must(t, b.DeclareExchange(t.Context(), queue.Exchange{
		VHost: "/", Name: "e", Type: "x-delayed-message", Arguments: fieldtable.Table{"x-delayed-type": "fanout"},
	}))
	queuetest.BindAll(t, b.Service, "e", "q")
	r := b.raw().sender(0, "/exchanges/e").receiver(1, "q")

	negated := annotated("x-delay", int64(-1))
	again := section(wire.DescribesApplicationProperties, wire.Map{"x-delay", time.Hour.Milliseconds()})
	r.publish(slices.Concat(negated, again, data("delayed")))
	r.publish(slices.Concat(negated, data("due")))
	equal(t, bodies(t, r.drain(1, 0, 5)), "due")
}

func TestStringsOfAMessageKeepAnyBytes(t *testing.T) {
	r := start(t, "q").raw().sender(0, "q").receiver(1, "q")
	latin := wire.Value{0xa1, 2, 0xe4, 0xff} // a string that is not UTF-8
	sent := slices.Concat(
		section(wire.DescribesApplicationProperties, wire.Map{"k", latin}), section(wire.DescribesAMQPValue, latin))
	equal(t, r.publish(append(annotated("x-a", latin), sent...)), wire.DescribesAccepted)

	got := r.drain(1, 0, 1)[0]
	equal(t, bytes.HasSuffix(got, sent), true)
	equal(t, parse(t, got).Annotations.Get("x-a"), latin)
}

func TestVeryManyDataSectionsAreJoined(t *testing.T) {
	const sections = 20_000
	r := start(t, "q").raw().sender(0, "q").receiver(1, "q")
	head, footer := section(wire.DescribesProperties, []any{"id"}), section(wire.DescribesFooter, wire.Map{})
	equal(t, r.publish(slices.Concat(head, bytes.Repeat(data("x"), sections), footer)), wire.DescribesAccepted)

	joined := slices.Concat(head, data(strings.Repeat("x", sections)), footer)
	equal(t, bytes.HasSuffix(r.drain(1, 0, 1)[0], joined), true)
}

func TestAttachesThatRabbitMQAcceptsWork(t *testing.T) {
	b := start(t, "q")
	queuetest.DeclareDurable(t, b.Service, "s", queuetest.StreamType)
	filtered := func(address string, name wire.Symbol, value any) *wire.Attach {
		return receiving(0, wire.Terminus{Address: address, Filters: wire.Append(nil, wire.Map{name, value})})
	}
	second := receiving(0, wire.Terminus{Address: "q"})
	second.SendMode = wire.SendSettled
	second.ReceiveMode = wire.ReceiveSecond

	for a, address := range map[*wire.Attach]string{
		second:                               "q",
		filtered("s", offsetFilter, "first"): "s",
		filtered("q", "jms-selector", wire.Described{Descriptor: selectorCode, Value: ""}): "q",
	} {
		b.fill(address, "a")
		r := b.raw()
		r.send(a.Encode())
		r.expect(wire.DescribesAttach)
		equal(t, bodies(t, r.drain(0, 0, 5)), "a")
		r.settle(0, 0, wire.Accepted)
		r.detach(0)
	}
}

func TestEchoReportsTheAvailableMessages(t *testing.T) {
	b := start(t, "q")
	b.fill("q", "a", "b", "c")
	r := b.raw().receiver(0, "q")
	r.flow(wire.Flow{HasLink: true, Echo: true})

	state, _ := wire.ReadFlow(r.expect(wire.DescribesFlow).Fields)
	available, _ := state.Available.Uint()
	equal(t, available, 3)
}

func TestMessageDoesNotOvertakeTheAttachOfAStreamReceiver(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "s", queuetest.StreamType)
	b.fill("s", "old")
	r := b.raw().sender(0, "s")

	began := time.Now()
	frames := wire.AppendFrame(nil, 0, receiving(1, wire.Terminus{Address: "s"}).Encode())
	r.write(wire.AppendTransfer(frames, 0, &wire.Transfer{}, data("new")))
	first := r.next()
	if time.Since(began) >= time.Second {
		t.Skip("the machine is so slow that the broker has stopped waiting for the attach")
	}
	equal(t, first.Performative, wire.DescribesAttach)

	for r.next().Performative != wire.DescribesDisposition {
		continue // more credit for the sender
	}
	equal(t, bodies(t, r.drain(1, 0, 5)), "new")
}

func TestFlowForAHandleThatNeverHadALinkEndsTheSession(t *testing.T) {
	r := start(t, "q").raw().receiver(1, "q")
	r.detach(1)
	r.flow(wire.Flow{HasLink: true, Handle: 1})
	r.sync()

	r.flow(wire.Flow{HasLink: true, Handle: 0})
	r.expectError(wire.DescribesEnd, wire.UnattachedHandle)
}
