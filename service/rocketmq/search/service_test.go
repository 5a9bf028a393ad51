package search

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use this route during a rolling upgrade.
func TestMethodKeepsItsRoute(t *testing.T) {
	want := calls.Route{Kind: 96, Name: "search", Envelope: calls.Prefixed}
	if got := calls.Route(method); got != want {
		t.Errorf("the route of a search is %+v, want %+v", got, want)
	}
}
