package cluster

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPrintNodes(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	size := int64(2048)
	var out bytes.Buffer
	err := printNodes(&out, []operations.Node{
		{
			ID: 1, Address: "a:9092", Rack: "r1", Up: true, Version: "1.2", Drained: true, Leads: 3, Replicas: 4,
			Bytes: &size,
		},
		{ID: 2, Address: "b:9092", Down: now.Add(-90 * time.Second)},
	}, now)
	want := "BROKER ADDRESS RACK VERSION STATE LEADS REPLICAS BYTES FREE 1 a:9092 r1 1.2 up, drained 3 4 2.0 KiB - 2 b:9092 - - down, for 1m30s 0 0 - -"
	if got := strings.Join(strings.Fields(out.String()), " "); err != nil || got != want {
		t.Errorf("%q, %v", got, err)
	}
}

func TestDamagedReplicasAreListed(t *testing.T) {
	got := operations.DamagedReplicas(&api.ClusterStatus{Brokers: []api.BrokerStatus{{ID: 2, Damaged: []api.ReplicaFailure{
		{Topic: "orders", Partition: 3, Replica: 9, Damaged: true, Reason: "a bad frame", Waits: "no leader"},
	}}}})
	if len(got) != 1 || got[0] != (operations.DamagedReplica{Broker: 2, Topic: "orders", Partition: 3, Replica: 9, Damaged: true, NeedsRecovery: false, Reason: "a bad frame", Waits: "no leader"}) {
		t.Fatalf("%+v", got)
	}
	var out bytes.Buffer
	app := &cli.App{Writer: &out}
	testkit.Must(t, printDamaged(cli.NewContext(app, nil, nil), got))
	for _, want := range []string{"damaged replicas 1", "orders", "waits: no leader", "a bad frame"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
}
