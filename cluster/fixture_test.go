package cluster

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// tryStart starts a node on new addresses, and kills it when the test ends. It takes the place of clustertest.Start,
// which imports this package.
func tryStart(t *testing.T, o Options) (*Node, error) {
	t.Helper()
	if o.Config == nil {
		o.Config = testbed.Config(t, map[string]string{"balsa.scrub.bytes.per.second": "1000000000"})
	}
	if o.Logger == nil {
		o.Logger = testbed.Logger(t, o.NodeID)
	}
	o.Version, o.ReserveBytes = "test", testbed.ReserveBytes
	o.Listeners = []meta.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9000 + o.NodeID}}
	host := testbed.NewHost(t)
	o.ClusterListen, o.GossipListen = host.ClusterListen, host.GossipListen
	o.Listen, o.Dial, o.GossipTransport = host.Listen, host.Dial, host.GossipTransport
	n, err := Start(t.Context(), o)
	if err == nil {
		t.Cleanup(n.Kill)
	}
	return n, err
}

func startNode(t *testing.T, o Options) *Node {
	t.Helper()
	n, err := tryStart(t, o)
	testkit.Must(t, err)
	return n
}

func testNode(t *testing.T, id int32, dir string, expect int, join ...string) *Node {
	t.Helper()
	return timedNode(t, id, dir, expect, timing.Settings{}, join...)
}

func timedNode(t *testing.T, id int32, dir string, expect int, timing timing.Settings, join ...string) *Node {
	t.Helper()
	return startNode(t, Options{NodeID: id, DataDir: dir, BootstrapExpect: expect, Timing: timing, Join: join})
}

// sleepState is the state of a test's partitions when the fault occurs.
type sleepState string

const (
	whileAwake  sleepState = "awake"
	whileAsleep sleepState = "asleep"
)

// awakeAndAsleep simulates a test once for each state. The test calls sleepState.enter before it causes its fault.
func awakeAndAsleep(t *testing.T, test func(*testing.T, sleepState)) {
	t.Parallel()
	for _, state := range []sleepState{whileAwake, whileAsleep} {
		testbed.SimulateCase(t, string(state), func(t *testing.T) { test(t, state) })
	}
}

// enter returns when all partitions of the topics are in this state. Sleeping partitions that are woken later fall
// asleep again after a second.
func (s sleepState) enter(t *testing.T, nodes []*Node, topics ...*meta.Topic) {
	t.Helper()
	if s == whileAwake {
		for _, topic := range topics {
			wake(t, nodes, topic)
		}
		return
	}
	setSleepTime(t, nodes[0], time.Second)
	for _, topic := range topics {
		untilAsleep(t, nodes, topic)
	}
}

// untilAsleep waits until no replica runs, and every node knows a stand-in for every partition of the topic.
func untilAsleep(t *testing.T, nodes []*Node, topic *meta.Topic) {
	t.Helper()
	testkit.Until(t, "all replicas sleep", func() bool {
		for _, n := range nodes {
			if s := n.Status(); s.Awake > 0 || s.Opening > 0 {
				return false
			}
			for i := range topic.Partitions {
				if !n.Asleep(topic.ID, int32(i)) {
					return false
				}
			}
		}
		return true
	})
}
