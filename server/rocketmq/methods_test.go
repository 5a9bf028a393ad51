package rocketmq

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodGateways), {Kind: 96, Name: "gateways", Envelope: calls.Prefixed}},
		{calls.Route(methodConsumers), {Kind: 96, Name: "consumers", Envelope: calls.Prefixed}},
		{calls.Route(methodClientIDs), {Kind: 96, Name: "client-ids", Envelope: calls.Prefixed}},
		{calls.Route(methodClientOwner), {Kind: 96, Name: "client-owner", Envelope: calls.Prefixed}},
		{calls.Route(methodHasClient), {Kind: 96, Name: "has-client", Envelope: calls.Prefixed}},
		{calls.Route(methodAskClient), {Kind: 96, Name: "ask-client", Envelope: calls.Prefixed}},
		{calls.Route(methodProducers), {Kind: 96, Name: "producers", Envelope: calls.Prefixed}},
		{calls.Route(methodGroups), {Kind: 96, Name: "groups", Envelope: calls.Prefixed}},
		{calls.Route(methodReset), {Kind: 96, Name: "reset", Envelope: calls.Prefixed}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
