package admin

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// clock feeds a history step by step.
type clock struct {
	History
	now time.Time
}

func (c *clock) step(counters Counters, groups ...GroupSample) *api.Pulse {
	c.now = cmp.Or(c.now, time.Unix(1, 0)).Add(api.HistoryStep)
	counters.At = c.now
	c.Record(counters, slices.Values(groups), time.Minute)
	return c.Pulse(counters, true, true)
}

var orders0 = GroupPartition{"orders", 0}

func billing(members int, committed, lag int64) GroupSample {
	return GroupSample{Group: "billing", Members: members, Partitions: []PartitionSample{{orders0, committed, lag}}}
}

func TestHistoryKeepsAnHour(t *testing.T) {
	var c clock
	var want api.Series
	var pulse *api.Pulse
	for i := range int64(3 * historyPoints) {
		lag := i/7%5 - 1 // constant for a while, and sometimes unknown
		want = append(want, float64(lag))
		pulse = c.step(Counters{Topics: map[string]TopicCounters{"orders": {RecordsIn: 30 * i}}}, billing(1, i, lag))
		got := c.Lag("billing", []GroupPartition{orders0})
		if hour := want[max(0, len(want)-historyPoints):]; !slices.Equal(got.Partitions["orders:0"], hour) || !slices.Equal(got.Total, hour) {
			t.Fatalf("step %d: %v, want %v", i, got, hour)
		}
	}
	if n := len(c.groups["billing"].total); n > historyPoints/7+2 {
		t.Errorf("%d points", n)
	}
	if pulse.RecordsIn != 3 || pulse.Topics["orders"].RecordsIn != 3 || !slices.Equal(pulse.Curves.RecordsIn, slices.Repeat(api.Series{3}, historyPoints)) {
		t.Errorf("%+v", pulse)
	}
}

func TestHistoryHasALimitAndMakesRoom(t *testing.T) {
	var c clock
	wide := GroupSample{Group: "wide"}
	for i := range int32(maxSeries + 5) {
		wide.Partitions = append(wide.Partitions, PartitionSample{GroupPartition: GroupPartition{"t", i}})
	}
	var pulse *api.Pulse
	for range 8 {
		pulse = c.step(Counters{}, wide, billing(1, 5, 9))
	}
	if c.series != maxSeries || c.Lag("billing", nil).Total != nil || len(pulse.Stuck) != 1 || fmt.Sprint(c.Lags()) != "map[billing:9]" {
		t.Fatalf("%d series; stuck: %v", c.series, pulse.Stuck)
	}
	c.step(Counters{}, billing(1, 5, 9))
	c.step(Counters{}, billing(1, 5, 9))
	if c.series != 2 || len(c.Lag("billing", nil).Total) != 1 {
		t.Errorf("%d series after a group has gone", c.series)
	}
}

func TestWhichGroupsAreStuck(t *testing.T) {
	share := func(g GroupSample) GroupSample { g.Share = true; return g }
	for name, c := range map[string]struct {
		at    func(step int64) GroupSample
		stuck bool
	}{
		"it commits nothing":             {func(int64) GroupSample { return billing(1, 5, 9) }, true},
		"a share group settles nothing":  {func(i int64) GroupSample { return share(billing(1, 5, 9+i)) }, true},
		"a share group holds one record": {func(i int64) GroupSample { return share(billing(1, 5, 9+i%3)) }, false},
		"it is slow":                     {func(i int64) GroupSample { return billing(1, i/6, 1000+i) }, false},
		"it has read everything":         {func(int64) GroupSample { return billing(1, 5, 0) }, false},
		"only a marker waits":            {func(int64) GroupSample { return billing(1, 5, 1) }, false},
		"records have just come":         {func(i int64) GroupSample { return billing(1, 5, i/18*9) }, false},
		"its partition has no leader":    {func(int64) GroupSample { return billing(1, 5, -1) }, false},
		"nobody has used it for long":    {func(i int64) GroupSample { return billing(0, 5, 9+i) }, false},
		"its members went, the lag rose": {func(i int64) GroupSample { return billing(int(1-min(i, 1)), 5, 9+i) }, true},
		"its members went, nothing came": {func(i int64) GroupSample { return billing(int(1-min(i, 1)), 5, 9) }, false},
		"a member came between samples": {func(int64) GroupSample {
			g := billing(0, 5, 9)
			g.LastCommit = time.Unix(1, 0)
			return g
		}, true},
	} {
		var h clock
		stuck := false
		for i := range int64(20) {
			stuck = len(h.step(Counters{}, c.at(i)).Stuck) > 0 || stuck
		}
		if stuck != c.stuck {
			t.Errorf("%s: stuck is %v", name, stuck)
		}
	}
}

func TestQueueIsStuckWhileNothingIsAcknowledged(t *testing.T) {
	var c clock
	var got []int
	for _, acknowledged := range []float64{1, 1, 1, 1, 1, 1, 1, 1, 2} {
		got = append(got, len(c.step(Counters{Queues: []QueueCounters{{Topic: "jobs", Held: 3, Acknowledged: acknowledged}, {Topic: "idle", Ready: 5}}}).StuckQueues))
	}
	if want := []int{0, 0, 0, 0, 0, 0, 0, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestMemberThatCommitsInAnyPartitionIsNotStuck(t *testing.T) {
	orders1 := GroupPartition{"orders", 1}
	for name, c := range map[string]struct {
		owners  map[GroupPartition]string
		stopsAt int64 // the step from which the first partition is also stalled
		want    int   // stuck partitions after the last step
	}{
		"one member catches up one partition at a time": {nil, 20, 0},
		"the same member of several has both":           {map[GroupPartition]string{orders0: "a", orders1: "a"}, 20, 0},
		"another member has the waiting partition":      {map[GroupPartition]string{orders0: "a", orders1: "b"}, 20, 1},
		"the member then stops altogether":              {nil, 10, 2},
	} {
		var h clock
		got := 0
		for i := range int64(20) {
			sample := GroupSample{Group: "billing", Members: 2, Owners: c.owners, Partitions: []PartitionSample{{orders0, min(i, c.stopsAt), 50}, {orders1, 5, 90}}}
			got = 0
			for _, g := range h.step(Counters{}, sample).Stuck {
				got += len(g.Partitions)
			}
		}
		if got != c.want {
			t.Errorf("%s: %d partitions are stuck, want %d", name, got, c.want)
		}
	}
}
