package operations

import (
	"strings"
	"testing"
	"time"
)

func diskWith(free int64) DiskSpace { return DiskSpace{FreeBytes: &free, DiskBytes: new(int64(400))} }

func TestPlanIsCheckedAgainstBrokersAndDisks(t *testing.T) {
	v := &View{
		Nodes: []Node{
			{ID: 1, Version: "1"},
			{ID: 2, Up: true, DiskSpace: diskWith(150)},
			{ID: 3, Up: true, Drained: true},
			{ID: 4},
			{ID: 5, Up: true},
		},
		Partitions: []PartitionState{
			{Topic: "a", Replicas: []int32{1}, Sizes: map[int32]int64{1: 100}},
			{Topic: "b", Replicas: []int32{1}, Sizes: map[int32]int64{1: 100}},
			{Topic: "unsized", Replicas: []int32{1}},
			{Topic: "temporary", Replicas: []int32{1}},
		},
		temporary: map[string]bool{"temporary": true},
	}
	to := func(topic string, brokers ...int32) Move { return Move{Topic: topic, To: brokers} }
	for want, moves := range map[string][]Move{
		"":                                 {to("a", 1, 2)}, // An existing replica may stay on a broker that is down.
		"broker 2 receives 200 B, but has": {to("a", 2), to("b", 2)},
		"broker 3 is drained":              {to("a", 3)},
		"broker 4 is not alive":            {to("a", 4)},
		"broker 5 did not report":          {to("a", 5)},
		"the size of unsized:0":            {to("unsized", 2)},
		"queue cannot move":                {to("temporary", 2)},
	} {
		p := &MovePlan{Moves: moves}
		err := p.check(v)
		p.warnOfDisks(v, nil)
		got := strings.Join(p.Warnings, "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestApacheKafkaMayMoveToABrokerThatIsDown(t *testing.T) {
	v := &View{Nodes: []Node{{ID: 1, Up: true}, {ID: 2}}, Partitions: []PartitionState{{Replicas: []int32{1}}}}
	p := &MovePlan{Moves: []Move{{To: []int32{2}}}}
	err := p.check(v)
	if p.warnOfPlacement(v); err != nil || len(p.Warnings) != 1 {
		t.Errorf("%v, warnings %q", err, p.Warnings)
	}
}

func TestOnlyTheExactTargetIsComplete(t *testing.T) {
	m := Move{To: []int32{1, 2}}
	for s, want := range map[*PartitionState]string{
		{Replicas: []int32{1, 2}}:                                        MoveComplete,
		{Replicas: []int32{1, 2}, Adding: []int32{2}, Moving: true}:      MoveRunning,
		{Replicas: []int32{1, 2, 3}, Removing: []int32{3}, Moving: true}: MoveRunning,
		{Replicas: []int32{1, 2}, Removing: []int32{2}, Moving: true}:    MoveDiffers,
		{Replicas: []int32{1, 2, 3}}:                                     MoveDiffers, // a cancelled decrease
		{Replicas: []int32{2, 1}}:                                        MoveDiffers,
		nil:                                                              MoveMissing,
	} {
		if got := m.compare(s).Status; got != want {
			t.Errorf("%+v: %s, want %s", s, got, want)
		}
	}
}

func TestPollsSlowDownForLongMovesAndLargeClusters(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range [][3]time.Duration{{100 * ms, ms, 10 * ms}, {0, 100 * ms, 400 * ms}, {time.Hour, ms, 1000 * ms}} {
		if got := PollPause(c[0], c[1]); got != c[2] {
			t.Errorf("after %v, with polls of %v: %v", c[0], c[1], got)
		}
	}
}

func TestPlanNamesKeptBrokersThatAreDownOrLeaving(t *testing.T) {
	v := &View{
		Nodes:      []Node{{ID: 1}, {ID: 2, Up: true, Leaving: true}},
		Partitions: []PartitionState{{Replicas: []int32{1, 2}}},
	}
	for id, want := range map[int32]string{1: "broker 1 is down", 2: "decommission 2 --throttle"} {
		p := &MovePlan{Moves: []Move{{To: []int32{id}}}}
		err := p.check(v)
		p.warnOfPlacement(v)
		if err != nil || len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], want) {
			t.Errorf("%v, warnings %q, want %q", err, p.Warnings, want)
		}
	}
}

func TestRemovalWaitsForAMajorityOfTheTarget(t *testing.T) {
	for want, replicas := range map[string][]int32{"waits: broker 5 is down": {3, 4, 5}, "removing 3": {2, 3, 4, 5}} {
		s := PartitionState{Replicas: replicas, Removing: []int32{3}, Offline: []int32{5}}
		if got := s.Step(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestRevertingAMoveIsNotAChangeOfOrder(t *testing.T) {
	m := Move{To: []int32{1}}
	m.describe(&View{}, &PartitionState{Replicas: []int32{2, 1}, Adding: []int32{2}, Removing: []int32{1}})
	if got := (&MovePlan{Moves: []Move{m}}).Summary(); got != "nothing to copy" {
		t.Error(got)
	}
}

func TestThrottleOutlastsTheFirstOfTwoEvacuations(t *testing.T) {
	v := &View{
		Nodes:      []Node{{ID: 1, Up: true}, {ID: 2, Leaving: true}, {ID: 3, Up: true}},
		Partitions: []PartitionState{{Topic: "t", Replicas: []int32{1, 2}}},
	}
	d := &Decommission{candidates: []int32{3}, Throttler: Throttler{removes: []int32{1}}}
	d.predict(v)
	if err := d.check(v); err != nil || !ThrottleOf(d.throttled(), nil).whole["t"] {
		t.Errorf("the throttle ends with the first move (%v)", err)
	}
}

func TestRunningMovesNeedDiskSpaceToo(t *testing.T) {
	v := &View{Nodes: []Node{{ID: 2, Up: true, DiskSpace: diskWith(150)}}}
	for _, topic := range []string{"planned", "other"} {
		v.Partitions = append(v.Partitions, PartitionState{
			Topic: topic, Replicas: []int32{1, 2}, Adding: []int32{2}, Sizes: map[int32]int64{1: 100, 2: 10},
		})
	}
	p := &MovePlan{Moves: []Move{{Topic: "planned", To: []int32{2}}}}
	err := p.check(v)
	p.warnOfDisks(v, p.stillToReceive(v.Partitions))
	if err != nil || len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "90 B from running moves") {
		t.Errorf("%v, warnings %q", err, p.Warnings)
	}
}

func TestProgressWithoutALeaderIsUnknown(t *testing.T) {
	s := PartitionState{Leader: -1, Adding: []int32{2}, Sizes: map[int32]int64{2: 10}}
	p := new(ProgressMeter).Update([]PartitionState{s}, time.Now())[0]
	if p.BarText() != "unknown" || p.LeftText() != "-" {
		t.Errorf("%s, %s left", p.BarText(), p.LeftText())
	}
}

func TestOneMistakeIsReportedOnce(t *testing.T) {
	v, p := &View{Nodes: []Node{{ID: 1, Up: true}}}, &MovePlan{}
	for id := range int32(12) {
		v.Partitions = append(v.Partitions, PartitionState{Topic: "t", Partition: id, Replicas: []int32{1}})
		p.Moves = append(p.Moves, Move{Topic: "t", Partition: id, To: []int32{1, 7}})
	}
	const want = "t:0, t:1, t:2 and 9 more: there is no broker 7; nothing was changed"
	if err := p.check(v); err == nil || err.Error() != want {
		t.Errorf("checking 12 moves to an unknown broker returned %v, want %q", err, want)
	}
}
