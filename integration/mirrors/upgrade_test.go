//go:build integration

package mirrors

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
)

// baselines are the commits from which mirrors are upgraded. The mirrors of the first one neither store what they lack,
// nor hand over their definitions in a reversal.
var baselines = []string{"df48c05c", "2a235658"}

// TestPrerequisites builds the baselines. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) { harness.FromEach(t, baselines, func(*testing.T, string) {}) }

func (p *party) upgrade() {
	p.w.Step("%s is upgraded", p.name)
	p.Nodes[0].UpgradeForTest(p.w.T)
	p.older = false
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
	m.produce(m.names[kindTopic][0])
	m.createTopic(m.newName(kindTopic))
	m.commit(m.newName(kindGroup))
	m.createUser(m.newName(kindUser))
	m.declareQueue(m.newName(kindQueue))
	m.awaitOlderStandby()
	m.standby.run("mirror", "status", modelMirror, "--wait", "--check")
	m.judge(claim{command: "status"}, m.primary.look())
}

// mustReverse switches without --force, and without any difference.
func (m *model) mustReverse() {
	m.Helper()
	want := m.primary.look()
	m.standby.run("mirror", "reverse", modelMirror, "--wait")
	m.judge(claim{command: "reverse"}, want)
	m.swap(want)
}

// Each version copies from the other one, and drives a reversal with it.
func TestUpgradeOfOneSideOfAMirror(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, baselines, testUpgradeOfOneSideOfAMirror)
}

func testUpgradeOfOneSideOfAMirror(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := startModel(w, binary)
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
	harness.FromEach(t, baselines, testUpgradeOfAReversedMirror)
}

func testUpgradeOfAReversedMirror(t *testing.T, binary string) {
	walk.Script(t, func(w *walk.Walk) {
		m := startModel(w, binary)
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

// With each mix of versions, the standby copies the records of a running producer, and a group's offsets.
func TestRollingUpgradeOfAStandby(t *testing.T) {
	t.Parallel()
	harness.FromEach(t, baselines, testRollingUpgradeOfAStandby)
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
	for _, n := range standby.Nodes {
		load := primary.startProducer(t, "orders", 3)
		n.UpgradeForTest(t)
		load.stop(t)
		primary.commit(t, "billing", kadm.Offset{Topic: "orders", At: int64(n.ID), LeaderEpoch: -1})
		standby.run(t, "mirror", "status", "primary", "--wait", "--group", "billing")
		awaitOffsets(t, primary, standby, "billing")
		awaitCopy(t, primary, standby, "orders")
	}
	reverse(t, primary, standby, "primary")
	write(t, standby.client, "orders", 0, "after the switch", 10)
	awaitCopy(t, standby, primary, "orders")
}
