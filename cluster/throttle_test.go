package cluster

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// setConfigs sets dynamic settings of a topic or of all brokers.
func setConfigs(t *testing.T, n *Node, topic string, kv ...string) {
	t.Helper()
	set := map[string]*string{}
	for i := 0; i < len(kv); i += 2 {
		set[kv[i]] = &kv[i+1]
	}
	kind := kmsg.ConfigResourceTypeTopic
	if topic == "" {
		kind = kmsg.ConfigResourceTypeBroker
	}
	if err := n.Admin.AlterConfigs(ctxFor(t), int8(kind), topic, set, false); err != nil {
		t.Fatal(err)
	}
}

func rates(t *testing.T, nodes []*Node, leader, follower int64) {
	t.Helper()
	setConfigs(t, nodes[0], "", config.LeaderThrottledRate, strconv.FormatInt(leader, 10), config.FollowerThrottledRate, strconv.FormatInt(follower, 10))
	testkit.Until(t, "all follow the rates", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return n.Config().LeaderThrottledRate() != leader || n.Config().FollowerThrottledRate() != follower
		})
	})
}

// A new replica is copied at the throttled rate of either side, which may change meanwhile. In-sync replicas are not
// throttled. The topic's throttle settings are removed when the reassignment ends.
func TestThrottledReassignment(t *testing.T) { testbed.Simulate(t, testThrottledReassignment) }

func testThrottledReassignment(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := startAll(t, dirs, 3)
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	produce(t, nodes, topic, 0, 24) // 6 MB
	const all = 6_000_000
	given := func() (sent, got uint64) {
		for _, n := range nodes {
			leader, follower := n.throttler.Granted()
			sent, got = sent+leader, got+follower
		}
		return sent, got
	}
	for _, side := range []struct {
		name             string
		leader, follower int64
		lists            []string
		to               []int32
	}{
		{"leader", 3_000_000, math.MaxInt64, []string{config.LeaderThrottledReplicas, "0:1,0:2,0:3"}, []int32{1, 2, 4}},
		{"follower", math.MaxInt64, 3_000_000, []string{config.FollowerThrottledReplicas, "0:3"}, []int32{1, 2, 3}},
		{"both", 3_000_000, 3_000_000, []string{config.LeaderThrottledReplicas, "*", config.FollowerThrottledReplicas, "0:4"}, []int32{1, 2, 4}},
	} {
		setConfigs(t, nodes[0], "t", side.lists...)
		rates(t, nodes, side.leader, side.follower) // waits until all follow them, and what was set before
		sent, got := given()
		began := time.Now()
		reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: side.to}, false)
		reassigned(t, nodes, topic, 0, side.to...)
		took := time.Since(began)
		nowSent, nowGot := given()
		sent, got = nowSent-sent, nowGot-got
		t.Logf("%s: %v, %d bytes sent, %d got", side.name, took, sent, got)
		// The bucket starts with half a second's worth, and a learner becomes a voter before it has the last bytes.
		if least := (all - 1_500_000 - moves.CatchUpBytes) * time.Second / 3_000_000; took < least {
			t.Errorf("%s: 6 MB took %v at 3 MB/s, at least %v", side.name, took, least)
		}
		for i, n := range []uint64{sent, got} {
			limited := slices.Contains(side.lists, []string{config.LeaderThrottledReplicas, config.FollowerThrottledReplicas}[i])
			if limited && (n < all*4/5 || n > 3*all) || !limited && n > 0 {
				// The last MiB is sent to a voter. Data in flight when a connection is lost is sent again.
				t.Errorf("%s: leave was given for %d bytes (side %d)", side.name, n, i)
			}
		}
		_, mp, _ := nodes[0].Image().Lookup(topic.ID, 0)
		configs := nodes[0].Image().TopicByID(topic.ID).Configs
		if _, ok := configs[config.FollowerThrottledReplicas]; ok || mp.Reassign != nil {
			t.Errorf("%s: %v stays after the end", side.name, configs)
		}
	}

	// Nothing may go to broker 3, and yet what is in sync is not held up; then the rate is raised.
	setConfigs(t, nodes[0], "t", config.LeaderThrottledReplicas, "*", config.FollowerThrottledReplicas, "*")
	rates(t, nodes, 0, 0)
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 2, 3}}, false)
	testkit.Until(t, "the learner is there", func() bool { _, has := nodes[2].Partition(topic.ID, 0); return has })
	produce(t, nodes, topic, 0, 8) // what waited for the learner would not end
	time.Sleep(time.Second)
	if p, ok := nodes[2].Partition(topic.ID, 0); ok && p.Status().Size > 300_000 {
		t.Errorf("the learner has %d bytes at a rate of 0", p.Status().Size)
	}
	rates(t, nodes, 1<<40, 1<<40)
	reassigned(t, nodes, topic, 0, 1, 2, 3)

	// A voter that was away for a moment comes back without the throttle, at a rate of 0.
	rates(t, nodes, 0, 0)
	nodes[1].Kill()
	living := []*Node{nodes[0], nodes[2], nodes[3]}
	testkit.Until(t, "it is gone", func() bool { return !nodes[0].Alive(2) })
	produce(t, living, topic, 0, 4)
	_, g := nodes[0].Addresses()
	nodes[1] = testNode(t, 2, dirs[1], 3, g)
	waitReady(t, nodes...)
	testkit.Until(t, "it is in sync again", func() bool {
		l, ok := nodes[0].Leader(topic.ID, 0)
		if !ok {
			return false
		}
		p, ok := nodes[l.Node-1].Partition(topic.ID, 0)
		return ok && len(p.Status().InSync) == 3
	})
	sameFrames(t, nodes[:3], topic, 0)
}

// The records that existed when a move began are deleted during the move. The later ones are still throttled.
func TestThrottleOutlastsRetention(t *testing.T) { testbed.Simulate(t, testThrottleOutlastsRetention) }

func testThrottleOutlastsRetention(t *testing.T) {
	nodes := startAll(t, []string{t.TempDir(), t.TempDir()}, 2)
	topic := placed(t, nodes[0], "t", 1)
	setConfigs(t, nodes[0], "t", config.LeaderThrottledReplicas, "*", "segment.bytes", "1048576")
	rates(t, nodes, 0, math.MaxInt64)
	produce(t, nodes, topic, 0, 8)
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{2}}, false)
	testkit.Until(t, "the learner is added", func() bool {
		_, p := leaderOf(t, nodes, topic, 0)
		return len(p.Configuration().Servers) == 2
	})
	time.Sleep(time.Second) // simulated: the leader's first request waits for the throttle

	produce(t, nodes, topic, 0, 40)
	deleteRecords(t, nodes, topic, 16)
	const remaining = 32 * 250_000
	rates(t, nodes, 1_000_000, math.MaxInt64)
	reassigned(t, nodes, topic, 0, 2)

	if granted, _ := nodes[0].throttler.Granted(); granted < remaining-moves.CatchUpBytes {
		t.Errorf("the throttle granted %d bytes for a log of %d, want nearly all of it", granted, remaining)
	}
}

// A log that is short enough to count as caught up is throttled too. Otherwise many small moves would have no limit.
func TestShortLogsAreThrottled(t *testing.T) {
	for _, list := range []string{config.LeaderThrottledReplicas, config.FollowerThrottledReplicas} {
		testbed.SimulateCase(t, list, func(t *testing.T) {
			nodes := startAll(t, []string{t.TempDir(), t.TempDir()}, 2)
			topic := placed(t, nodes[0], "t", 1)
			setConfigs(t, nodes[0], "t", list, "*")
			rates(t, nodes, 50_000, 50_000)
			for range 3 {
				produceOne(t, nodes, topic, 0, strings.Repeat("v", 250_000))
			}
			reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{2}}, false)
			reassigned(t, nodes, topic, 0, 2)

			sent, _ := nodes[0].throttler.Granted()
			if _, received := nodes[1].throttler.Granted(); sent+received < 750_000 {
				t.Errorf("the throttle granted %d bytes for a log of 750000", sent+received)
			}
		})
	}
}
