package cluster

import (
	"os"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func setBrokerConfig(t *testing.T, n *Node, name, value string) {
	t.Helper()
	testkit.Must(t, n.Admin.AlterConfigs(ctxFor(t), admin.ResourceBroker, "", map[string]*string{name: &value}, false))
}

func TestShorterScrubIntervalAppliesToTheCurrentWait(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		n := newSleepyCluster(t, 1, func(o *Options) { o.Timing.ScrubDelay = 1 }).nodes[0]
		testkit.Until(t, "the first pass has ended", func() bool { return n.scrubber.Stats().Passes == 1 })
		setBrokerConfig(t, n, "balsa.scrub.interval.ms", "2000")
		testkit.Until(t, "further passes follow", func() bool { return n.scrubber.Stats().Passes >= 3 })
	})
}

// Rule L6: a replica whose files have shrunk during its sleep is rebuilt when it wakes, without a scrub or a read.
func TestRuleL6WakeFindsTruncatedSegments(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		node   int32
		damage func(segments []string) error
	}{
		"follower": {3, func(s []string) error { return os.Truncate(slices.Max(s), 0) }},
		"stand-in": {1, func(s []string) error { return os.Truncate(slices.Max(s), 100) }},
		"closed":   {3, func(s []string) error { return os.Truncate(slices.Min(s), 100) }},
		"missing":  {3, func(s []string) error { return os.Remove(slices.Min(s)) }},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			c := newSleepyCluster(t, 3, nil)
			setBrokerConfig(t, c.nodes[0], "balsa.scrub.bytes.per.second", "0")
			topic := placed(t, c.nodes[0], "t", 1, 2, 3)
			setConfigs(t, c.nodes[0], "t", "segment.bytes", "1048576")
			want := produce(t, c.nodes, topic, 0, 12)
			c.untilAsleep(topic)
			damaged, _ := topic.Partitions[0].OnNode(test.node)
			testkit.Must(t, test.damage(replicaFiles(t, c.dirs[test.node-1], damaged.ID, ".log")))
			produceOne(t, c.nodes, topic, 0, "last")
			testkit.Until(t, "the replica is rebuilt", func() bool {
				return c.nodes[test.node-1].Status().Rebuilt == 1
			})
			c.untilAsleep(topic)
			sameFrames(t, c.nodes, topic, 0)
			holds(t, c.nodes, topic, 0, append(want, "last"))
		})
	}
}
