//go:build integration

package mirrors

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/harness"
)

// TestPrerequisites builds the baselines. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	harness.FromEach(t, harness.StoreBaselines, func(*testing.T, string) {})
}

// With each mix of versions, the standby copies the records of a running producer, and a group's offsets.
func TestRollingUpgradeOfAStandby(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, harness.StoreBaselines, testRollingUpgradeOfAStandby)
}

func testRollingUpgradeOfAStandby(t *testing.T, binary string) {
	startOld := func(brokers int) *site {
		return attach(t, harness.StartForTest(t, harness.Options{
			Nodes: brokers, Binary: binary,
			Set: []string{"offsets.topic.num.partitions=3", "balsa.amqp.listen="},
		}))
	}
	primary, standby := startOld(1), startOld(3)
	primary.createTopic(t, "orders", 3)
	write(t, primary.client, "orders", 0, "first", 10)
	standby.mirror(t, "primary", "--from", Brokers(primary.Cluster))
	for i, brokers := range standby.UpgradeSteps(t) {
		load := primary.startProducer(t, "orders", 3)
		harness.UpgradeForTest(t, brokers...)
		load.stop(t)
		primary.commit(t, "billing", kadm.Offset{Topic: "orders", At: int64(i + 1), LeaderEpoch: -1})
		standby.run(t, "mirror", "status", "primary", "--wait", "--group", "billing")
		awaitOffsets(t, primary, standby, "billing")
		awaitCopy(t, primary, standby, "orders")
	}

	// Only the latest baseline can take part in a reversal.
	if binary != harness.BuildForTest(t, harness.LatestBaseline) {
		harness.UpgradeForTest(t, primary.Nodes...)
	}
	reverse(t, primary, standby, "primary")
	write(t, standby.client, "orders", 0, "after the switch", 10)
	awaitCopy(t, standby, primary, "orders")
}
