package amqp10

import (
	"net/url"
	"slices"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

// manager returns a function that sends a management request, checks the status, and returns the reply's body.
func (b *broker) manager() func(status, method, path string, body any) wire.Value {
	r := b.raw()
	out, in := sending(0, managementAddress), receiving(1, wire.Terminus{Address: managementAddress})
	in.Name = out.Name
	r.send(in.Encode())
	r.expect(wire.DescribesAttach)
	r.sender(0, managementAddress).flow(wire.Flow{HasLink: true, Handle: 1, Credit: 100})
	return func(status, method, path string, body any) wire.Value {
		b.t.Helper()
		sections := [][]byte{section(wire.DescribesProperties, []any{path, nil, path, method}), section(wire.DescribesAMQPValue, body)}
		if body == nil { // as RabbitMQ's Python client does
			slices.Reverse(sections)
		}
		r.write(wire.AppendTransfer(nil, 0, &wire.Transfer{ID: r.nextID, Settled: true}, slices.Concat(sections...)))
		r.nextID++
		f := r.next()
		for f.Performative == wire.DescribesFlow {
			f = r.next()
		}
		m := parse(b.t, f.Payload)
		equal(b.t, m.Properties[wire.Subject].Text()+m.Properties[wire.CorrelationID].Text(), status+path)
		return m.Value()
	}
}

func TestManagementErrorsKeepTheLink(t *testing.T) {
	ask := start(t).manager()
	ofType := func(kind string) wire.Map { return wire.Map{"arguments", wire.Map{"x-queue-type", kind}} }
	ask("404", "GET", "/queues/q", nil)
	ask("400", "PUT", "/queues/q", wire.Map{"durable", "yes"})
	ask("400", "PUT", "/queues/", wire.Map{})
	ask("403", "PUT", "/queues/amq.q", wire.Map{})
	ask("201", "PUT", "/queues/q", ofType("classic"))
	ask("200", "PUT", "/queues/q", ofType("classic"))
	ask("409", "PUT", "/queues/q", ofType("quorum"))
	ask("200", "DELETE", "/queues/q", nil)
	ask("404", "DELETE", "/queues/q/messages", nil)
}

func TestLocationRemovesOnlyItsBinding(t *testing.T) {
	const name = "a;b=c&d+e/f %"
	ask := start(t, name).manager()
	for _, arguments := range []wire.Map{nil, {"n", int32(1)}, {"n", int32(2)}} {
		ask("204", "POST", "/bindings",
			wire.Map{"source", "amq.headers", "destination_queue", name, "binding_key", name, "arguments", arguments})
	}
	query := "/bindings?" + url.Values{"src": {"amq.headers"}, "dstq": {name}, "key": {name}}.Encode()
	left := 3
	for binding := range ask("200", "GET", query, nil).Elements() {
		ask("204", "DELETE", binding.Get("location").Text(), nil)
		left--
		equal(t, len(slices.Collect(ask("200", "GET", query, nil).Elements())), left)
	}
	equal(t, left, 0)
}
