//go:build integration

package objectstore

import (
	"context"
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
)

// baselines are the commits from which clusters are upgraded. The restored clusters of the first one leave no claims in
// the store.
var baselines = []string{"df48c05c", "2a235658"}

// TestPrerequisites builds the baselines. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) { harness.FromEach(t, baselines, func(*testing.T, string) {}) }

// The baseline has written the store, and has restored one cluster from another. Both are then upgraded. The
// model's actions check all records and backups.
func TestUpgradeOfClustersThatShareAStore(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, baselines, testUpgradeOfClustersThatShareAStore)
}

func testUpgradeOfClustersThatShareAStore(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := &model{Walk: w, store: directoryStore(t), binary: binary}
		upgrade := func(c *member) {
			m.Step("%s is upgraded", c.name)
			c.Nodes[0].UpgradeForTest(t)
			m.checkRecords(c)
		}
		original := m.addCluster()
		m.createTopic(original, true)
		m.evict(original)
		m.backUp(original)
		m.restoreCluster()
		restored := m.clusters[1]
		m.backUp(restored)

		// Until the feature level is raised, the baseline restores the new backups, and sweeps beside the claims.
		upgrade(restored)
		m.writeTo(restored, restored.topicNames()[0])
		m.backUp(restored)
		m.sweep(restored)
		m.sweep(original)

		upgrade(original)
		m.binary = ""
		for _, c := range m.clusters {
			c.run("feature", "upgrade")
		}
		for _, b := range m.backups {
			m.checkRestores(b)
		}
		m.cleanUp(original)
		m.checkAfterRestart(restored)
		m.MustHaveSeen(sawTemptation, sawExpiry)

		// The restore by the baseline justifies a take-over, after which its objects are deleted.
		original.destroy()
		m.passDays()
		restored.run("remote", "take-over", "--yes", "--", original.id)
		original.fenced = true
		m.cleanUp(restored)
		m.sweep(restored)
		if left := those(m.objects(), original.wrote); len(left) > 0 {
			t.Errorf("nothing needs these objects: %v", left)
		}
	})
}

// With each mix of versions, the brokers upload, evict, continue the previous backup, verify it and restore it.
func TestRollingUpgradeWithAStore(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, baselines, testRollingUpgradeWithAStore)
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
	for _, n := range c.Nodes {
		n.UpgradeForTest(t)
		until(t, "the upgraded broker leads", func(ctx context.Context) error {
			_, err := c.try(ctx, "partition", "transfer-leader", "orders:0", "--to", fmt.Sprint(n.ID))
			return err
		})
		work()
	}
	c.run("feature", "upgrade")
	work()
	orders.expect("start", 0)
}
