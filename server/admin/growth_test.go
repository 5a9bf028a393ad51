package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/growth"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/storemaint"
)

func TestEveryRouteSaysWhatStateItAdds(t *testing.T) {
	// The routes for changes have no table, so register them all.
	all := New(Options{
		Guard: auth.Open(), Clients: struct{ Clients }{}, Doors: struct{ Doors }{},
		Credentials: struct{ BrokerCredentials }{}, MirrorChecks: struct{ MirrorChecks }{},
		Mirrors: func() Mirrors { return nil }, Backups: func() Backups { return nil },
		CurveKeys: func() CurveKeys { return nil }, Revocations: func() *Revocations { return nil },
		Remote:   func() *storemaint.Service { return nil },
		Gateway:  func() *gateway.Gateway { return nil },
		Recovery: func(context.Context, string, int32, int32, bool) (any, error) { return nil, nil },
		Rebuild:  func(context.Context, string, int32, int32, bool) (any, error) { return nil, nil },
		Broker:   func(context.Context, int32, api.BrokerAction) (any, error) { return nil, nil },
	})
	patterns := slices.DeleteFunc(all.Patterns(), func(pattern string) bool { return !isChange(pattern) })
	for pattern := range routePermissions {
		if !strings.HasPrefix(pattern, "/") { // Those lead to the management API, which has its own table.
			patterns = append(patterns, pattern)
		}
	}
	growth.Operator.Check(t, patterns)
}

func TestLargeStatusIsSentInPieces(t *testing.T) {
	topic := api.TopicDefinition{Name: "t", Configs: map[string]string{"a": strings.Repeat("x", maxIndented/3)}}
	for _, topics := range []int{0, 1, 2, 3, 10} {
		m := &struct {
			Short  []api.PartitionDefinition
			Topics []api.TopicDefinition `json:"topics,omitempty"`
			After  string
		}{Short: make([]api.PartitionDefinition, 1), After: "end"}
		for range topics {
			m.Topics = append(m.Topics, topic)
		}
		want, err := json.Marshal(m)
		testkit.Must(t, err)

		var sent bytes.Buffer
		rest, whole, err := marshalOrSend(&sent, m)
		testkit.Must(t, err)
		if whole != (sent.Len() == 0) || len(rest) > maxIndented || !bytes.Equal(append(sent.Bytes(), rest...), want) {
			t.Errorf("%d topics gave %d sent bytes, a rest of %d, and whole %v; want the %d of json.Marshal, with a "+
				"small rest", topics, sent.Len(), len(rest), whole, len(want))
		}
	}
}
