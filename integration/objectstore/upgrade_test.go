//go:build integration

package objectstore

import (
	"context"
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
)

// TestPrerequisites builds the baselines. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	harness.FromEach(t, harness.StoreBaselines, func(*testing.T, string) {})
}

// With each mix of versions, the brokers upload, evict, continue the previous backup, verify it and restore it.
func TestRollingUpgradeWithAStore(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, harness.StoreBaselines, testRollingUpgradeWithAStore)
}

func testRollingUpgradeWithAStore(t *testing.T, binary string) {
	o := directoryStore(t).options(3, "log.retention.check.interval.ms=500")
	o.Binary = binary
	c := start(t, o)
	orders := c.tieredTopic("orders", "local.retention.bytes", "1")
	work := func() {
		first := len(orders.written)
		orders.write(perSegment + 1)
		orders.awaitEviction(first)
		id := c.backUp().ID
		c.run("backup", "verify", id)
		restored := *orders
		restored.name = fmt.Sprint("orders-", first)
		c.run("backup", "restore", id, "--topic", orders.name, "--as", restored.name, "--wait")
		restored.expect("start", 0)
	}
	work()
	for _, brokers := range c.UpgradeSteps(t) {
		harness.UpgradeForTest(t, brokers...)
		until(t, "the upgraded broker leads", func(ctx context.Context) error {
			_, err := c.try(ctx, "partition", "transfer-leader", "orders:0", "--to", fmt.Sprint(brokers[0].ID))
			return err
		})
		work()
	}
	c.run("feature", "upgrade")
	work()
	orders.expect("start", 0)
}
