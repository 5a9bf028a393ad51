package cluster

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestWipedBrokerIsListedOnceAndIsReachable(t *testing.T) {
	var out strings.Builder
	testkit.Must(t, printPlan(cli.NewContext(&cli.App{Writer: &out}, nil, nil), &api.RecoveryPlan{
		Replicas: []api.RecoveryReplica{{Node: 3, State: "clean"}, {Node: 2}, {Node: 3, State: api.DiskReplaced}},
		Loss:     &api.RecoveryLoss{Unheard: 1},
	}))
	for _, text := range []string{"\n3 ", api.DiskReplaced, "Unreachable replicas: 0", "more records: 3"} {
		if strings.Count(out.String(), text) != 1 {
			t.Errorf("%q must appear once:\n%s", text, out.String())
		}
	}
}
