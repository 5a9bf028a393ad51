package mirror

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/calls"
)

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodCreate), {Kind: 110, Name: "create", Envelope: calls.Standard}},
		{calls.Route(methodChange), {Kind: 110, Name: "change", Envelope: calls.Standard}},
		{calls.Route(methodFile), {Kind: 110, Name: "file", Envelope: calls.Standard}},
		{calls.Route(methodCommit), {Kind: 110, Name: "commit", Envelope: calls.Standard}},
		{calls.Route(methodProgress), {Kind: 110, Name: "progress", Envelope: calls.Standard}},
		{calls.Route(methodReverse), {Kind: 110, Name: "reverse", Envelope: calls.Standard}},
		{calls.Route(methodCopied), {Kind: 110, Name: "copied", Envelope: calls.Standard}},
		{calls.Route(methodReaders), {Kind: 110, Name: "readers", Envelope: calls.Standard}},
		{calls.Route(methodList), {Kind: 110, Name: "list", Envelope: calls.Standard}},
		{calls.Route(methodStatus), {Kind: 110, Name: "status", Envelope: calls.Standard}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
