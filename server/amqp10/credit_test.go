package amqp10

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestLinkWithoutCreditWithholdsNothing(t *testing.T) {
	b := start(t, "q")
	idle, busy := b.raw().receiver(0, "q"), b.raw().receiver(0, "q")
	equal(t, len(idle.drain(0, 0, 5)), 0)
	b.fill("q", "a", "b", "c")
	equal(t, bodies(t, busy.drain(0, 0, 2)), "ab")
	busy.settle(0, 1, wire.Accepted) // this grants no credit
	equal(t, b.ready("q"), 1)
	equal(t, bodies(t, idle.drain(0, 5, math.MaxUint32-7)), "c")
	b.fill("q", "d", "e", "f", "g")
	equal(t, bodies(t, idle.drain(0, math.MaxUint32-2, 9)), "defg") // the delivery count wraps around
}

func TestDrainReturnsEveryReadyMessage(t *testing.T) {
	b := start(t)
	for name, arguments := range map[string]fieldtable.Table{
		"plain": nil, "admitted": {"x-max-priority": int64(3)}, "stream": queuetest.StreamType,
		"partitions": {"x-partitions": int64(3)},
	} {
		queuetest.DeclareDurable(t, b.Service, name, arguments)
		r := b.raw().sender(0, name).receiver(1, name)
		for i := range uint32(20) {
			for range i {
				r.publish(data(strings.Repeat("x", 60_000))) // together more than a leader sends at once
			}
			equal(t, len(r.drain(1, 100*i, 100)), int(i))
		}
	}
}

func TestFlowThatCrossesTransfersGrantsNoMore(t *testing.T) {
	b := start(t, "q")
	b.fill("q", "a", "b", "c", "d")
	r := b.raw().receiver(0, "q")
	r.flow(wire.Flow{HasLink: true, Credit: 2})
	r.expect(wire.DescribesTransfer)
	r.expect(wire.DescribesTransfer)
	equal(t, bodies(t, r.drain(0, 0, 3)), "c")
}

func TestExpiredMessagesUseNoCredit(t *testing.T) {
	b := start(t, "q")
	r := b.raw().sender(0, "q").receiver(1, "q")
	r.publish(data("a"))
	for range 5 {
		r.publish(append(section(wire.DescribesHeader, []any{true, nil, uint32(0)}), data("expired")...))
	}
	r.publish(data("b"))
	time.Sleep(5 * time.Millisecond) // the TTL of 0 must have passed
	equal(t, bodies(t, r.drain(1, 0, 2)), "ab")
}

func TestSurplusOfPartitionsIsRequeued(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "q", fieldtable.Table{
		"x-partitions": int64(3), "x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": int64(3600_000),
	})
	b.fill("q", slices.Repeat([]string{"x"}, 200)...)
	r := b.raw().receiver(0, "q")
	r.flow(wire.Flow{HasLink: true, Credit: 1})
	r.expect(wire.DescribesTransfer)
	testkit.Until(t, "the other messages are ready", func() bool { return b.ready("q") == 199 })
	equal(t, len(r.drain(0, 1, 500)), 199)
}

func TestPartitionsShareTheCredit(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "q", fieldtable.Table{"x-partitions": int64(3)})
	b.fill("q", slices.Repeat([]string{"x"}, 200)...)
	r := b.raw().receiver(0, "q")
	r.window = 0
	r.flow(wire.Flow{HasLink: true, Credit: 30})
	testkit.Until(t, "messages are assigned", func() bool { return b.ready("q") <= 170 })
	equal(t, len(b.raw().receiver(0, "q").drain(0, 0, 170)), 170)
}

func TestCreditThatIsTakenBackIsRequeued(t *testing.T) {
	b := start(t, "q")
	b.fill("q", "a", "b", "c")
	r := b.raw().receiver(0, "q")
	r.window = 0
	r.flow(wire.Flow{HasLink: true, Credit: 3})
	testkit.Until(t, "the messages are assigned", func() bool { return b.ready("q") == 0 })
	r.flow(wire.Flow{HasLink: true})
	testkit.Until(t, "the messages are ready", func() bool { return b.ready("q") == 3 })
	r.window = 10
	equal(t, bodies(t, r.drain(0, 0, 5)), "abc")
}

func TestSessionWindowCountsFrames(t *testing.T) {
	b := start(t, "p", "q")
	large := strings.Repeat("0123456789", 500)
	b.fill("p", large, large)
	b.fill("q", large, large)
	r := b.dialRaw(wire.Open{MaxFrameSize: wire.MinFrameSize}).begin().receiver(0, "p").receiver(1, "q")
	r.window = 0
	r.flow(wire.Flow{HasLink: true, Credit: 5})
	r.flow(wire.Flow{HasLink: true, Handle: 1, Credit: 5})
	for range 4 {
		var whole []byte
		for more := true; more; {
			r.window = 1
			r.flow(wire.Flow{})
			f := r.expect(wire.DescribesTransfer)
			transfer, _ := wire.ReadTransfer(f.Fields)
			whole, more = append(whole, f.Payload...), transfer.More
			r.window = 0
			r.send(wire.Composite(wire.DescribesFlow, r.received, r.window, r.window, r.window, nil, nil, nil, nil, nil, true))
			echo, _ := wire.ReadFlow(r.expect(wire.DescribesFlow).Fields)
			equal(t, echo.NextOutgoingID, r.received)
		}
		equal(t, parse(t, whole).Value().Text(), large)
	}
	r.settle(0, 3, wire.Accepted) // one disposition for both links
	r.detach(0)
	r.detach(1)
	equal(t, b.ready("p")+b.ready("q"), 0)
}

func modified(failed, undeliverable bool, annotations ...any) wire.Described {
	return wire.Composite(wire.DescribesModified, failed, undeliverable, wire.Map(annotations))
}

func TestOnlyFailuresRaiseTheDeliveryCount(t *testing.T) {
	b := start(t, "q")
	b.fill("q", "a")
	for i, step := range []struct {
		failures uint32
		end      func(*raw)
	}{
		{0, func(r *raw) { r.settle(0, 0, wire.Released) }},
		{0, func(r *raw) { r.settle(0, 0, modified(false, false)) }},
		{0, func(r *raw) { r.detach(0) }},
		{0, func(r *raw) { r.settle(0, 0, modified(true, false)) }},
		{1, func(r *raw) { r.send(wire.Composite(wire.DescribesEnd)) }},
		{2, func(r *raw) { r.nc.Close() }},
		{3, func(*raw) {}},
	} {
		r := b.raw().receiver(0, "q")
		r.flow(wire.Flow{HasLink: true, Credit: 1})
		var m client.Message
		testkit.Must(t, m.UnmarshalBinary(r.expect(wire.DescribesTransfer).Payload))
		equal(t, *m.Header, client.MessageHeader{Priority: 4, FirstAcquirer: i == 0, DeliveryCount: step.failures})
		step.end(r)
	}
}

func TestCreditAndAnnotationsSurviveTheLeader(t *testing.T) {
	t.Parallel()
	brokers := queuetest.Cluster(t, 3)
	queuetest.DeclareWithDLQ(t, brokers[0].Service, "q", fieldtable.Table{})
	leader := queuetest.LeaderOf(t, brokers, queuetest.KeyOf(brokers[0].Service, "q"))
	b := serve(t, brokers[leader.ID%3].Service)
	sent := append(section(wire.DescribesProperties, []any{uint64(7)}), section(wire.DescribesAMQPValue, "a")...)
	r, dead := b.raw().sender(0, "q").receiver(1, "q"), b.raw().receiver(0, "dead")
	dead.flow(wire.Flow{HasLink: true, Credit: 1})
	r.publish(sent)
	r.drain(1, 0, 1)
	r.settle(0, 0, modified(true, false, wire.Symbol("x-first"), "1", wire.Symbol("x-both"), "1"))
	testkit.Until(t, "the message is requeued", func() bool { return b.ready("q") == 1 })
	leader.Kill()
	equal(t, parse(t, r.drain(1, 1, 1)[0]).Annotations.Get("x-both").Text(), "1")
	r.settle(1, 1, modified(true, true, wire.Symbol("x-both"), "2"))

	letter := dead.expect(wire.DescribesTransfer).Payload
	equal(t, bare(letter), sent)
	annotations := parse(t, letter).Annotations
	equal(t, annotations.Get("x-first").Text()+annotations.Get("x-both").Text(), "12")
	equal(t, slices.Collect(annotations.Get("x-opt-deaths").Elements())[0].Get("reason").Text(), "rejected")
	dead.detach(0)
	d, _, _, err := b.Get(t.Context(), "/", "dead", "")
	testkit.Must(t, err)
	header, _ := message.HeaderText(d.Message.Properties, "x-both")
	equal(t, header+string(d.Message.Body), "2a")
}

func TestDrainGoesBeyondThePrefetch(t *testing.T) {
	b := start(t, "q")
	queuetest.PublishNumbered(t, b.Service, "q", 1, 5000, "")
	ready := b.ready("q")
	r := b.raw().settledReceiver("q")
	equal(t, int64(len(r.drain(0, 0, 9000))), ready)
	r.detach(0)
	equal(t, b.ready("q"), 0)
}

func (r *raw) settledReceiver(address string) *raw {
	a := receiving(0, wire.Terminus{Address: address})
	a.SendMode = wire.SendSettled
	r.send(a.Encode())
	r.expect(wire.DescribesAttach)
	return r
}

func TestSettledMessageIsKeptUntilItIsWritten(t *testing.T) {
	b := start(t, "q")
	b.fill("q", strings.Repeat("x", 2000))
	r := b.dialRaw(wire.Open{MaxFrameSize: wire.MinFrameSize}).begin().settledReceiver("q")
	r.window = 1
	r.flow(wire.Flow{HasLink: true, Credit: 1})
	r.expect(wire.DescribesTransfer)
	r.detach(0)
	equal(t, b.ready("q"), 1)
}

func TestPauseKeepsTheOrder(t *testing.T) {
	b := start(t, "q")
	b.fill("q", strings.Repeat("x", 600), "a", "b", "c")
	r := b.dialRaw(wire.Open{MaxFrameSize: wire.MinFrameSize}).begin().receiver(0, "q")
	r.window = 2
	r.flow(wire.Flow{HasLink: true, Credit: 9})
	r.expect(wire.DescribesTransfer)
	r.expect(wire.DescribesTransfer)
	r.window = 9
	r.drain(0, 1, 0)
	equal(t, bodies(t, r.drain(0, 1, 9)), "abc")
}

func TestDeliveryTimeMayBeATimestamp(t *testing.T) {
	r := start(t, "q").raw().sender(0, "q").receiver(1, "q")
	later := section(wire.DescribesApplicationProperties, wire.Map{message.HeaderDeliverAt, time.Now().Add(time.Hour)})
	equal(t, r.publish(append(later, data("a")...)), wire.DescribesAccepted)
	equal(t, len(r.drain(1, 0, 1)), 0)
}

func TestHeadersOfTheBrokerBecomeAnnotations(t *testing.T) {
	b := start(t, "q")
	r := b.raw().sender(0, "q").receiver(1, "q")
	r.publish(append(section(wire.DescribesApplicationProperties, wire.Map{message.HeaderDelay, int64(1)}), data("a")...))
	r.flow(wire.Flow{HasLink: true, Handle: 1, Credit: 1})
	m := parse(t, r.expect(wire.DescribesTransfer).Payload)
	equal(t, m.Annotations.Get("x-opt-"+message.HeaderDeliverAt).Type(), wire.TypeLong)
}

// Random grants and drains return every message of a queue with several partitions, also if a leader fails meanwhile.
func TestPartitionsAreDrainedAcrossAFailure(t *testing.T) {
	t.Parallel()
	brokers := queuetest.Cluster(t, 3)
	queuetest.DeclareDurable(t, brokers[0].Service, "q", fieldtable.Table{"x-partitions": int64(5)})
	leader := queuetest.LeaderOf(t, brokers, queuetest.KeyOf(brokers[0].Service, "q"))
	b := serve(t, brokers[leader.ID%3].Service)
	const total = 700
	var all []string
	for i := range total {
		all = append(all, fmt.Sprint(i))
	}
	queuetest.PublishBodies(t, b.Service, "q", "", all...)
	r, random, seen := b.raw().receiver(0, "q"), rand.New(rand.NewPCG(1, 1)), map[string]bool{}
	for step := 0; r.received < total; step++ {
		count := r.received
		credit := min(1+random.Uint32N(50), total-count)
		r.flow(wire.Flow{HasLink: true, DeliveryCount: count, Credit: random.Uint32N(credit)})
		if step == 5 {
			leader.Kill()
		}
		for _, m := range r.drain(0, count, credit) {
			seen[parse(t, m).Value().Text()] = true
		}
		equal(t, len(seen), int(count+credit))
		r.settle(count, r.received-1, wire.Accepted)
	}
}
