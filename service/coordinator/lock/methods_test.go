package lock

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodLocks), {Kind: 90, Envelope: calls.Plain}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
