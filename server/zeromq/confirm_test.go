package zeromq

import (
	"context"
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A real cluster cannot be made to produce these outcomes at a chosen moment.
func TestRule27UnknownOutcomeGetsNoAnswer(t *testing.T) {
	t.Parallel()
	engine := queuetest.OneBroker(t, meta.BalsaLevel)
	_, err := engine.DeclareQueue(t.Context(), queue.Declare{VHost: "/", Name: "q", Durable: true})
	testkit.Must(t, err)
	s := serverOver(engine)
	e := newEndpoint(s, engine.Node.Image().Queue("/", "q"), config.Endpoint{Port: 1, Confirm: true})
	check := func(outcome error, want string) {
		t.Helper()
		c := &conn{s: s, e: e}
		c.ctx, c.end = context.WithCancelCause(t.Context())
		a := &answer{owner: &confirmer{c: c}}
		a.Confirmed([]uint64{0}, outcome)
		if closed := c.ctx.Err() != nil; a.text != want || closed != (want == "") {
			t.Errorf("%v: the answer is %q, and closed is %v", outcome, a.text, closed)
		}
	}
	check(nil, "stored")
	check(rpc.ErrQueueFull, "refused: "+rpc.ErrQueueFull.Error())
	check(fmt.Errorf("%w: no leader", rpc.ErrUnknownOutcome), "")

	_, err = engine.DeleteQueue(t.Context(), "/", "q", "", false, false)
	testkit.Must(t, err)
	check(nil, "")
}

func TestUnavailableRegistryDelaysAMessage(t *testing.T) {
	t.Parallel()
	engine := queuetest.OneBroker(t, meta.BalsaLevel)
	s := serverOver(engine)
	c := &conn{s: s, e: &endpoint{s: s}, ctx: t.Context()}
	outcomes := []error{refusal.Errorf(refusal.Unavailable, "the registry has no leader"), nil}
	testkit.Must(t, c.publish(func() (err error) {
		err, outcomes = outcomes[0], outcomes[1:]
		return err
	}))
	if dropped := c.e.status().Dropped; len(outcomes) > 0 || dropped.Count > 0 {
		t.Errorf("the message was not repeated: %+v", dropped)
	}
}

func serverOver(engine *queue.Service) *Server {
	o := Options{Node: engine.Node, Queues: engine, Logger: engine.Log}
	o.Gateway = gatewaytest.New(gateway.Options{Queues: engine})
	return &Server{Options: o, metrics: newMetrics(prometheus.NewRegistry())}
}

func TestEveryRefusalHasAReaction(t *testing.T) {
	for _, kind := range refusal.Kinds() {
		if _, listed := reactions[kind]; !listed {
			t.Errorf("the table reactions has no entry for the kind %d", kind)
		}
	}
}
