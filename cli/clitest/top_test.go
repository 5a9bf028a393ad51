package clitest

import (
	"encoding/json"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/cluster"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server"
)

// The brokers count what clients write and read, and the command has a row for each topic and group.
func TestTopCommand(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1 -r 1")
	c.produce("orders", 0, 100)
	c.must("consume orders --group readers --count 60")
	var l cluster.ClusterLoad
	testkit.Must(t, json.Unmarshal([]byte(c.must("top -o json --interval 100ms")), &l))
	if len(l.Topics) != 1 || l.Topics[0].Topic != "orders" || len(l.Groups) != 1 || l.Groups[0].Lag != 40 || !l.Brokers[0].Measured || l.Brokers[0].FreeBytes == nil {
		t.Errorf("%+v", l)
	}
	c.must("top --interval 100ms", "BROKER STATE RECORDS/S IN/S OUT/S FREE 1 up 0 0 B 0 B", "readers 0 0 40")
	c.fails("top --sort size", base.ExitUsage, "--sort must be in, out, records or name")
	var counted server.Traffic
	testkit.Must(t, operations.NewClient(c.client()).API().Get(t.Context(), "/v1/traffic", &counted))
	if o := counted.Topics[0]; o.ProducedRecords != 100 || o.ProducedBytes == 0 || o.FetchedBytes == 0 {
		t.Errorf("%+v", o)
	}
}

// A total that leaves out unread records says so. An empty partition without a commit has no lag.
func TestPartlyUnknownLagIsMarked(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 3 -r 1")
	c.produce("orders", 0, 5)
	c.produce("orders", 1, 7)
	c.must("group reset-offsets readers --topic orders:0 --to-start --execute")
	for _, line := range []string{"group lag readers", "top --interval 100ms", "topic describe orders --groups"} {
		c.must(line, "5, and unknown in 1 partition")
	}
	c.must("top --interval 100ms -o json", `"lag": 5, "unknown_partitions": 1`)
}
