package link_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// awaitBindings waits until the exchange fx has a number of bindings with a key.
func (s site) awaitBindings(key string, want int) {
	s.t.Helper()
	testkit.Until(s.t, "the binding "+key+" has travelled", func() bool {
		bindings := s.must("GET /api/exchanges/VHOST/fx/bindings/source", "")
		return strings.Count(bindings, `"routing_key":"`+key+`"`) == want
	})
}

func TestFederatedExchangeFollowsItsBindings(t *testing.T) {
	t.Parallel()
	down, up := start(t), start(t)
	down.bind("fx", "q", "a.*")
	down.federate("up", "uri="+up.uri())
	down.await(api.LinkRunning, "")

	up.send("fx", "b.1", numbered(99, 100)...)
	up.send("fx", "a.1", amqp.Publishing{Body: []byte("0"), UserId: "guest"})
	d := down.expect("q", 0, 1)[0]
	hop := d.Headers["x-received-from"].([]any)[0].(amqp.Table)
	if d.Exchange != "fx" || d.RoutingKey != "a.1" || d.UserId != "" || hop["uri"] != up.uri() ||
		hop["exchange"] != "fx" {
		t.Errorf("the message has become %+v", d)
	}

	down.bind("fx", "q", "b.*")
	up.awaitBindings("b.*", 1)
	up.send("fx", "b.1", numbered(1, 5)...)
	down.expect("q", 1, 5)

	// The upstream collects messages during a pause, and loses the bindings that were removed meanwhile.
	const upstream = " /api/parameters/federation-upstream/VHOST/up"
	down.must("POST"+upstream+"/pause", "")
	down.bind("fx", "other", "c")
	up.send("fx", "a.1", numbered(5, 10)...)
	ch, _ := down.channel()
	testkit.Must(t, ch.QueueUnbind("q", "b.*", "fx", nil))
	down.must("POST"+upstream+"/resume", "")
	down.expect("q", 5, 10)
	up.awaitBindings("b.*", 0)
	up.awaitBindings("c", 1)

	down.must("DELETE"+upstream, "")
	if left := up.must("GET /api/definitions", ""); strings.Contains(left, "federation: ") {
		t.Errorf("the upstream still has %s", left)
	}
}

func TestMistakeInAPolicyLosesNoBacklog(t *testing.T) {
	t.Parallel()
	down := start(t)
	up := down.in("up")
	down.bind("fx", "q", "#")
	down.federate("up", "uri=amqp:///up")
	down.await(api.LinkRunning, "")
	down.must("POST /api/parameters/federation-upstream/VHOST/up/pause", "")
	up.send("fx", "k", numbered(0, 10)...)

	down.must("PUT /api/policies/VHOST/f", `{"pattern": "^f", "definition": {"federation-upstream": "pu"}}`)
	down.await(api.LinkError, `the upstream "pu" does not exist`)
	up.awaitBindings("#", 0)

	down.federate("up", "uri=amqp:///up")
	down.must("POST /api/parameters/federation-upstream/VHOST/up/resume", "")
	down.expect("q", 0, 10)
}

// In a ring of three, each site receives from the previous one.
func TestMaxHops(t *testing.T) {
	t.Parallel()
	for hops, reached := range map[string]int{"1": 2, "2": 3, "9": 3} {
		broker := start(t)
		ring := []site{broker.in("a"), broker.in("b"), broker.in("c")}
		for i, s := range ring {
			s.bind("fx", "q", "k")
			s.federate("previous", "uri="+ring[(i+2)%3].uri()+" max-hops="+hops)
		}
		for _, s := range ring {
			s.await(api.LinkRunning, "")
		}

		// A later message from the previous site follows any copy that has gone too far.
		ring[0].send("fx", "k", numbered(0, 1)...)
		for _, s := range ring[:reached] {
			s.expect("q", 0, 1)
		}
		ring[reached-1].send("fx", "k", numbered(1, 2)...)
		ring[reached%3].expect("q", 1, 2)
	}
}

func TestBindingTravelsAsFarAsMessagesCan(t *testing.T) {
	t.Parallel()
	broker := start(t)
	chain := []site{broker.in("a"), broker.in("b"), broker.in("c"), broker.in("d")}
	for i, s := range chain[1:] {
		s.must("PUT /api/exchanges/VHOST/fx", `{"type": "topic", "durable": true}`)
		s.federate("previous", "uri="+chain[i].uri()+" max-hops=2")
		s.await(api.LinkRunning, "")
	}

	chain[3].bind("fx", "q", "far")
	chain[1].awaitBindings("far", 1)
	chain[1].send("fx", "far", numbered(0, 1)...)
	chain[3].expect("q", 0, 1)

	chain[1].bind("fx", "q", "near")
	chain[0].awaitBindings("near", 1)
	chain[0].awaitBindings("far", 0)
}

func TestFederatedQueueMovesMessagesOnlyToConsumers(t *testing.T) {
	t.Parallel()
	east, west := start(t), start(t)
	east.fill("fq", 3000)
	west.declare("fq", "")

	// Each queue is the upstream of the other, and the links do not count as consumers.
	east.federate("west", "uri="+west.uri())
	west.federate("east", "uri="+east.uri()+" prefetch-count=50")
	east.await(api.LinkRunning, "")
	testkit.Until(t, "the link has seen the backlog", func() bool {
		l := west.await(api.LinkRunning, "")
		return l.Backlog != nil
	})
	east.awaitReady("fq", 3000)

	d := west.expect("fq", 0, 3000)[0]
	hop := d.Headers["x-received-from"].([]any)[0].(amqp.Table)
	if d.Headers["x-original-routing-key"] != "fq" || hop["queue"] != "fq" || hop["visit-count"] != int64(1) {
		t.Errorf("the message has the headers %v", d.Headers)
	}
	if moved := east.links()[0].Moved; moved != 0 {
		t.Errorf("%d messages have moved back to the queue without a consumer", moved)
	}
}

func TestFederatedQueueTakesLittleBeyondTheDemand(t *testing.T) {
	t.Parallel()
	down := start(t)
	up := down.in("up")
	up.fill("fq", 2000)
	down.declare("fq", "")
	down.federate("up", "uri=amqp:///up prefetch-count=10")

	// This consumer never finishes its first message.
	ch, _ := down.channel()
	testkit.Must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("fq", "", false, false, false, false, nil)
	testkit.Must(t, err)
	<-deliveries
	testkit.Until(t, "the link has stopped consuming", func() bool {
		return !strings.Contains(up.must("GET /api/consumers/VHOST", ""), "federation-link-up")
	})
	down.must("POST /api/parameters/federation-upstream/VHOST/up/pause", "")

	local, err := ch.QueueDeclarePassive("fq", true, false, false, false, nil)
	testkit.Must(t, err)
	if local.Messages > 30 {
		t.Errorf("a link with a prefetch of 10 has taken %d messages for a busy consumer", local.Messages)
	}
}
