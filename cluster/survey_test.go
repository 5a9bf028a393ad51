package cluster

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestSurveyLoadsAndWakesNothing(t *testing.T) {
	testbed.Simulate(t, testSurveyLoadsAndWakesNothing)
}

func testSurveyLoadsAndWakesNothing(t *testing.T) {
	c := newSleepyCluster(t, 3, nil)
	c.written("old")
	const moreThanOneBatch = 2100
	topic := create(t, c.nodes[0], "new", moreThanOneBatch, 3)
	wakes := c.wakes()
	for _, n := range c.nodes {
		if s := n.Surveys.Safety(t.Context()); !s.Of(1).CanStop || !s.Of(2).CanStop || !s.Of(3).CanStop {
			t.Errorf("the survey of broker %d returned %+v, want that each broker can stop", n.self, s)
		}
		testkit.Must(t, n.Surveys.CaughtUp(t.Context()))
		if !n.Unwritten(topic.ID, 7) || c.wakes() != wakes {
			t.Errorf("the survey has loaded or woken replicas of broker %d", n.self)
		}
	}
	c.kill(2)
	testkit.Until(t, "the broker is down", func() bool { return !c.nodes[0].Alive(3) })
	if s := c.nodes[0].Surveys.RecentSafety(t.Context()).Of(1); s.CanStop {
		t.Errorf("a result from before the failure was reused: %+v", s)
	}
	if got := c.nodes[0].Surveys.Safety(t.Context()).Of(1).NeededBy.Partitions; got != moreThanOneBatch+1 {
		t.Errorf("the survey found %d partitions that need broker 1, want all %d", got, moreThanOneBatch+1)
	}
}

func TestRule25ProbeNoticesAGroupThatSleepsWithoutIt(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		c := newFullCluster(t)
		topic := c.written("t")
		probe := func() error { return c.nodes[2].Surveys.CaughtUp(t.Context()) }
		testkit.UntilOK(t, "the probe passes", probe)
		c.fill(lastRoom)
		produceOne(t, c.nodes, topic, 0, "rejected")
		c.untilAsleep(topic)
		if probe() == nil {
			t.Error("the probe passes, although a replica lacks a record")
		}
		c.disk.free.Store(muchRoom)
		testkit.UntilOK(t, "the probe passes again", probe)
	})
}
