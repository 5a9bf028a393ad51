package rocketmq

import (
	"context"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func TestEveryRefusalHasACode(t *testing.T) {
	for _, kind := range refusal.Kinds() {
		if refusalCodes[kind] == wire.Success {
			t.Errorf("the kind %d has no entry in refusalCodes, want an error code", kind)
		}
	}
}

func TestSendsAndPullsHaveOneLeaseRule(t *testing.T) {
	g := gatewaytest.New(gateway.Options{Lease: func(context.Context) error { return refusal.ErrIsolated }})
	for _, x := range []struct {
		client, principal             string
		awaitsLogin, isolated, exempt bool
	}{
		{client: "an unrestricted client", principal: auth.Anonymous, exempt: true},
		{client: "a stored user", principal: "User:alice"},
		{client: "a client before its login", principal: auth.Anonymous, awaitsLogin: true},
		{client: "a client of an isolated broker", principal: auth.Anonymous, isolated: true},
	} {
		session := g.Open(gateway.Client{FrontEnd: gateway.RocketMQ, Identity: auth.Identity{Principal: x.principal}})
		t.Cleanup(session.Close)
		c := &conn{s: &Server{o: Options{Gateway: g}}, ctx: t.Context(), session: session, signed: x.awaitsLogin}

		for code, name := range Requests() {
			want := x.exempt && (name == "SendMessage" || name == "SendBatchMessage" || name == "PullMessage")
			if err := c.awaitEndedLease(code, x.isolated); (err == nil) != want {
				t.Errorf("%s of %s without a lease: %v, want served = %v", name, x.client, err, want)
			}
		}
	}
}
