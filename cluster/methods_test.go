package cluster

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodLag), {Kind: 77, Name: "lag", Envelope: calls.Standard}},
		{calls.Route(methodDamaged), {Kind: 39, Envelope: calls.Plain}},
		{calls.Route(methodRebuild), {Kind: 44, Envelope: calls.Plain}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
