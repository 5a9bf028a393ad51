package amqp10

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	client "github.com/Azure/go-amqp"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestRefusedLinkLeavesTheSessionOpen(t *testing.T) {
	r := start(t, "q").raw()
	second := receiving(0, wire.Terminus{Address: "q"})
	second.ReceiveMode = wire.ReceiveSecond
	selector := wire.Append(nil, wire.Map{wire.Symbol("jms-selector"), wire.Described{Descriptor: 0x468c00000004, Value: "a"}})
	temporaryTopic := wire.Append(nil, wire.Symbol("temporary-topic"))
	for a, condition := range map[*wire.Attach]wire.Symbol{
		sending(0, "missing"):                                               wire.NotFound,
		sending(0, "/exchanges/missing/k"):                                  wire.NotFound,
		sending(0, "/topic/k"):                                              wire.InvalidField,
		sending(0, "/queues/%zz"):                                           wire.InvalidField,
		sending(0, "/exchanges/amq.topic/"+strings.Repeat("k", 256)):        wire.InvalidField,
		receiving(0, wire.Terminus{Address: "/queues/missing"}):             wire.NotFound,
		receiving(0, wire.Terminus{Address: "/exchanges/amq.topic"}):        wire.InvalidField,
		receiving(0, wire.Terminus{Address: "q", DistributionMode: "copy"}): wire.NotImplemented,
		receiving(0, wire.Terminus{Address: "q", Filters: selector}):        wire.NotImplemented,
		{Target: section(wire.DescribesCoordinator, []any{})}:               wire.NotImplemented,
		second: wire.NotImplemented,

		{Target: (&wire.Terminus{Dynamic: true, Capabilities: temporaryTopic}).Target()}: wire.NotImplemented,
		receiving(0, wire.Terminus{Address: "q", Capabilities: temporaryTopic}):          wire.NotImplemented,
	} {
		r.send(a.Encode())
		reply, _ := wire.ReadAttach(r.expect(wire.DescribesAttach).Fields)
		equal(t, reply.Source.IsNull() && reply.Target.IsNull(), true)
		r.expectError(wire.DescribesDetach, condition)
		r.send(wire.Composite(wire.DescribesDetach, uint32(0), true))
	}
	equal(t, r.sender(0, "q").publish(data("a")), wire.DescribesAccepted)
}

func TestOnlyUnroutableMessagesAreReleased(t *testing.T) {
	b := start(t, "q")
	queuetest.DeclareDurable(t, b.Service, "full", fieldtable.Table{"x-max-length": int64(0), "x-overflow": "reject-publish"})
	r := b.raw().sender(0, "")
	to := func(address string, user []byte) []byte {
		return append(section(wire.DescribesProperties, []any{nil, user, address}), data("a")...)
	}
	jmsTopic := wire.Map{wire.Symbol("x-opt-jms-dest"), int8(1)}
	equal(t, r.publish(to("/exchanges/amq.direct/k", nil)), wire.DescribesReleased)
	for _, refused := range [][]byte{
		data("no address"), to("full", nil), to("/exchanges/missing", nil), to("q", []byte("other")),
		to("q", make([]byte, 300)), append(data("a"), to("q", nil)...), []byte("garbage"),
		append(section(wire.DescribesMessageAnnotations, jmsTopic), to("q", nil)...),
	} {
		equal(t, r.publish(refused), wire.DescribesRejected)
	}
	equal(t, r.publish(to("q", []byte("guest"))), wire.DescribesAccepted)
	equal(t, b.ready("q"), 1)
}

func TestTransfersInterleaveAndAbort(t *testing.T) {
	b := start(t, "q")
	r := b.raw().sender(0, "q").sender(1, "q").receiver(2, "q")
	kept := data("kept")
	r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{ID: 0, More: true}, data("aborted")))
	r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{Handle: 1, ID: 1, More: true}, kept[:2]))
	r.send(wire.Composite(wire.DescribesTransfer, uint32(0), nil, nil, nil, nil, nil, nil, nil, nil, true))
	r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{Handle: 1, ID: 1}, kept[2:]))
	r.expect(wire.DescribesDisposition)
	r.nextID = 2
	r.publish(data("!"))
	equal(t, bodies(t, r.drain(2, 0, 9)), "kept!")
}

func TestNumbersMayBeReusedWithoutWaiting(t *testing.T) {
	b := start(t, "q")
	r := b.raw()
	for range 20 {
		r.send(receiving(0, wire.Terminus{Address: "q"}).Encode())
		r.send(wire.Composite(wire.DescribesDetach, uint32(0), true))
	}
	r.send(wire.Composite(wire.DescribesEnd))
	r.send((&wire.Begin{}).Encode())
	for range 20 {
		r.expect(wire.DescribesAttach)
		r.expect(wire.DescribesDetach)
	}
	r.expect(wire.DescribesEnd)
	r.expect(wire.DescribesBegin)
}

func TestDynamicQueueEndsWithItsLink(t *testing.T) {
	b := start(t)
	r := b.raw()
	r.send(receiving(0, wire.Terminus{Dynamic: true}).Encode())
	reply, _ := wire.ReadAttach(r.expect(wire.DescribesAttach).Fields)
	from, _ := wire.ReadTerminus(reply.Source)
	other := b.raw().sender(0, from.Address)
	other.publish(data("a"))
	equal(t, bodies(t, r.drain(0, 0, 2)), "a")
	r.detach(0)
	equal(t, other.publish(data("b")), wire.DescribesRejected)
}

func TestLimitsAffectOnlyTheirClient(t *testing.T) {
	b := start(t, "q")
	other := b.raw().sender(0, "q")
	var deep any
	for range wire.MaxDepth + 1 {
		deep = []any{deep}
	}
	for name, exceed := range map[string]func(*raw){
		"frame size": func(r *raw) {
			r.write([]byte{0xff, 0, 0, 0, 2, 0, 0, 0})
			r.expectError(wire.DescribesClose, wire.FramingError)
		},
		"nesting": func(r *raw) {
			equal(t, r.sender(0, "q").publish(section(wire.DescribesAMQPValue, deep)), wire.DescribesRejected)
			r.send(wire.Composite(wire.DescribesFlow, deep))
			r.expectError(wire.DescribesClose, "nested")
		},
		"message size": func(r *raw) {
			frame := wire.AppendTransfer(nil, 0, &wire.Transfer{More: true}, make([]byte, 100<<10))
			r.sender(0, "q").write(bytes.Repeat(frame, 20))
			testkit.Until(t, "the parts are charged", func() bool { return b.listener.PartialInputBytes() > 1<<20 })
			r.write(bytes.Repeat(frame, 180))
			r.expectError(wire.DescribesDetach, wire.MessageSizeExceeded)
		},
		"annotations": func(r *raw) {
			other.publish(data("a"))
			r.receiver(0, "q").drain(0, 0, 1)
			r.settle(0, 0, modified(true, false, wire.Symbol("x-a"), make([]byte, ledger.MaxRecordAnnotations)))
			r.expectError(wire.DescribesDetach, wire.ResourceLimitExceeded)
		},
		"sessions": func(r *raw) {
			r.channel = channelMax + 1
			r.send((&wire.Begin{}).Encode())
			r.expectError(wire.DescribesClose, "channel-max")
		},
		"handles": func(r *raw) {
			r.send(sending(handleMax+1, "q").Encode())
			r.expectError(wire.DescribesClose, "handle-max")
		},
		"links": func(r *raw) {
			for ; r.channel < maxLinks/(handleMax+1); r.begin() {
				for handle := range uint32(handleMax + 1) {
					r.sender(handle, "q")
				}
				r.channel++
			}
			r.send(sending(0, "q").Encode())
			r.expectError(wire.DescribesEnd, wire.ResourceLimitExceeded)
		},
	} {
		t.Log(name)
		exceed(b.raw())
		equal(t, other.publish(data("a")), wire.DescribesAccepted)
	}
}

func TestIdleClientGetsEmptyFrames(t *testing.T) {
	r := start(t).dialRaw(wire.Open{IdleMillis: 100})
	r.expect(0)
	r.expect(0)
}

func TestPropertyFiltersMatchAsInRabbitMQ(t *testing.T) {
	m := parse(t, section(wire.DescribesApplicationProperties, wire.Map{"f", 3.0, "text", "7", "null", nil}))
	for _, c := range []struct {
		name  string
		value any
		want  bool
	}{
		{"f", int64(3), true},
		{"f", nil, true},
		{"null", nil, true},
		{"missing", nil, false},
		{"text", int64(7), false},
	} {
		matches, err := propertyCondition(wire.Append(nil, wire.Map{c.name, c.value}), applicationPropertyOf)
		testkit.Must(t, err)
		if got := matches(m); got != c.want {
			t.Errorf("the filter %s=%v matches: %v, want %v", c.name, c.value, got, c.want)
		}
	}
}

func TestStreamFilters(t *testing.T) {
	b := start(t)
	queuetest.DeclareDurable(t, b.Service, "s", queuetest.StreamType)
	ctx := t.Context()
	c, err := client.Dial(ctx, "amqp://"+b.address, &client.ConnOptions{SASLType: client.SASLTypeAnonymous()})
	testkit.Must(t, err)
	defer c.Close()
	session, err := c.NewSession(ctx, nil)
	testkit.Must(t, err)
	sender, err := session.NewSender(ctx, "/queues/s", nil)
	testkit.Must(t, err)
	for i, color := range []string{"red", "green", "grey", ""} {
		testkit.Must(t, sender.Send(ctx, &client.Message{
			Value: fmt.Sprint(i), Properties: &client.MessageProperties{Subject: &color},
			Annotations:           client.Annotations{"x-stream-filter-value": color},
			ApplicationProperties: map[string]any{"n": i, "a b": i == 2, "p.subject": i % 3},
		}, nil))
	}
	named := func(name string, v any) wire.Value { return wire.Append(wire.Append([]byte{0}, wire.Symbol(name)), v) }
	sql := func(text string) wire.Value { return section(wire.DescribesSQLFilter, text) }
	for want, f := range map[string]wire.Value{
		"23": named(offsetFilter, uint64(2)),
		"02": named(valueFilter, wire.Strings{"red", "grey"}),
		"12": named("amqp:properties-filter", wire.Map{wire.Symbol("subject"), "&p:gre"}),
		"3":  section(wire.DescribesApplicationPropertiesFilter, wire.Map{"n", uint8(3)}),
		"13": sql(`a.n % 2 = 1 AND h.priority = 4 AND UTC() > 0`),
		"2":  sql(`[a b] AND properties.subject LIKE "g%"`),
		"1":  sql(`m.x-stream-filter-value = 'green'`),
		"01": sql(`n / 2 < 0.6`),
		"0":  sql(`p.subject = 0x726564`),
		"":   sql(`missing > 1`),

		"03":   sql(`[p.subject] = 0`),
		"0123": sql(" "),
	} {
		r := b.raw()
		filters := wire.Map{wire.Symbol("from"), named(offsetFilter, wire.Symbol("first")), wire.Symbol("f"), f}
		r.send(receiving(0, wire.Terminus{Address: "s", Filters: wire.Append(nil, filters)}).Encode())
		r.expect(wire.DescribesAttach)
		equal(t, bodies(t, r.drain(0, 0, 9)), want)
	}
}
