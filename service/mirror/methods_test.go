package mirror

import (
	"encoding/json"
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

// Older brokers send and expect these forms during a rolling upgrade.
func TestMessagesKeepTheirJSON(t *testing.T) {
	const report = `{"t":"AQ==","p":1,"e":2,"g":3,"stopped":"a","error":"b","current":true,"closed":true,` +
		`"promoted":true,"start":4,"end":5,"source_end":6,"promoted_at":7,"open":[{"producer":8,"offset":9}],` +
		`"aborted":[{"producer":1,"offset":2}],"lost":{"from":3,"to":4},"missed_tombstones":true}`
	const commit = `{"read_at":1,"groups":[{"group":"/w==","offsets":[{"t":"AQ==","p":2,"o":3,"m":"/w=="}]}]}`
	for want, message := range map[string]any{report: new(progress), commit: new(commitRequest)} {
		if err := json.Unmarshal([]byte(want), message); err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(message); err != nil || string(got) != want {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
}
