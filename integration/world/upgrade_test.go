//go:build integration

package world

import (
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
)

// TestPrerequisites builds the baselines. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	harness.FromEach(t, harness.StoreBaselines, func(*testing.T, string) {})
}

func (c *cluster) upgrade() {
	c.w.Step("%s is upgraded", c.name)
	harness.UpgradeForTest(c.w.T, c.Nodes[0])
	c.older = false
}

func startOlderPair(w *walk.Walk, binary string) *model {
	m := newModel(w, binary)
	m.startPair()
	m.binary = "" // A cluster that replaces one of these has the present version.
	return m
}

// awaitOlderStandby allows for a fault of the first baseline, which copies a binding one round after its queue.
func (m *model) awaitOlderStandby() {
	if m.standby.older {
		m.awaitRounds(time.Now())
		m.awaitRounds(time.Now()) // The second round has then ended too.
	}
}

// mustFollow adds something of each kind to the primary. The standby must then be equal to it.
func (m *model) mustFollow() {
	m.Helper()
	m.produce(m.primary, m.primary.topics.names()[0])
	m.addTopic(m.primary)
	m.commit(m.newName(kindGroup))
	m.createUser(m.newName(kindUser))
	m.declareQueue(m.newName(kindQueue))
	m.awaitOlderStandby()
	m.standby.run("mirror", "status", mirrorName, "--wait", "--check")
	m.judge(claim{command: "status"}, m.primary.look())
	m.audit()
}

// mustReverse switches without --force, and without any difference.
func (m *model) mustReverse() {
	m.Helper()
	want := m.primary.look()
	m.standby.run("mirror", "reverse", mirrorName, "--wait")
	m.judge(claim{command: "reverse"}, want)
	m.swap(want)
}

// Each version copies from the other one, and drives a reversal with it.
func TestUpgradeOfOneSideOfAMirror(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, []string{harness.LatestBaseline}, testUpgradeOfOneSideOfAMirror)
}

func testUpgradeOfOneSideOfAMirror(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := startOlderPair(w, binary)
		m.standby.upgrade()
		m.deleteUser(m.names[kindUser][0]) // The mirror still owns what the baseline has copied.
		m.mustFollow()
		m.standby.run("feature", "upgrade")
		for range 2 {
			m.mustReverse()
			m.mustFollow()
		}
	})
}

// The baseline has reversed the mirror, and the primary is upgraded first. Users from before the upgrade are revoked
// during the upgrade, which the first baseline misses, and after each further switch.
func TestUpgradeOfAReversedMirror(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, harness.StoreBaselines, testUpgradeOfAReversedMirror)
}

func testUpgradeOfAReversedMirror(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := startOlderPair(w, binary)
		for range 2 {
			m.createUser(m.newName(kindUser))
		}
		users := slices.Clone(m.names[kindUser])
		m.awaitOlderStandby()
		m.mustReverse()
		m.primary.upgrade()
		m.mustFollow()
		m.deleteUser(users[0])
		m.standby.upgrade()
		m.mustFollow()
		m.primary.run("feature", "upgrade")
		m.standby.run("feature", "upgrade")
		for _, user := range users[1:] {
			m.mustReverse()
			m.deleteUser(user)
			m.mustFollow()
		}
		m.failOver()
	})
}

// The baseline has written the store, and has restored one cluster from another. Both are then upgraded. The
// model's actions check all records and backups.
func TestUpgradeOfClustersThatShareAStore(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, harness.StoreBaselines, testUpgradeOfClustersThatShareAStore)
}

func testUpgradeOfClustersThatShareAStore(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := newModel(w, binary)
		upgrade := func(c *cluster) {
			c.upgrade()
			m.check(c)
		}
		original := m.addIndependent()
		m.createTopic(original, m.unique(kindTopic), true)
		m.evict(original)
		m.backUp(original)
		m.restoreCluster()
		restored := m.clusters[1]
		m.backUp(restored)

		// The baseline sweeps beside the claims. Until the feature level is raised, the latest one also restores the
		// new backups. Older ones lack the level to which the upgrade itself leads.
		upgrade(restored)
		if binary != harness.BuildForTest(t, harness.LatestBaseline) {
			m.binary = ""
		}
		m.produce(restored, restored.topics.names()[0])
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
