package backup

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodStep), {Kind: 125, Envelope: calls.Wrapped}},
		{calls.Route(methodRequest), {Kind: 126, Envelope: calls.Wrapped}},
		{calls.Route(methodDownload), {Kind: 127, Envelope: calls.Wrapped}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
