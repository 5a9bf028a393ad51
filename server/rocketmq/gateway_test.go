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
		client, principal string
		exempt            bool
	}{
		{client: "an unrestricted client", principal: auth.Anonymous, exempt: true},
		{client: "a stored user", principal: "User:alice"},
	} {
		session := g.Open(gateway.Client{FrontEnd: gateway.RocketMQ, Identity: auth.Identity{Principal: x.principal}})
		t.Cleanup(session.Close)
		c := &conn{s: &Server{o: Options{Gateway: g}}, ctx: t.Context(), session: session}

		for code, name := range Requests() {
			want := x.exempt && (name == "SendMessage" || name == "SendBatchMessage" || name == "PullMessage")
			r := &request{conn: c, Code: code}
			if err := r.awaitLease(); (err == nil) != want {
				t.Errorf("%s of %s without a lease: %v, want served = %v", name, x.client, err, want)
			}
		}
	}
}
