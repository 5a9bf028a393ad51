package operations

import (
	"io"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A leaderless partition may elect a leader that is not the preferred one, so a rebalance waits until it has a leader.
func TestUnpreferred(t *testing.T) {
	v := &View{
		Nodes: []Node{{ID: 1, Up: true}, {ID: 2, Up: true}, {ID: 3}},
		Partitions: []PartitionState{
			{Topic: "t", Partition: 0, Leader: 1, Replicas: []int32{1, 2}},
			{Topic: "t", Partition: 1, Leader: 1, Replicas: []int32{2, 1}},
			{Topic: "t", Partition: 2, Leader: -1, Replicas: []int32{2, 1}},
			{Topic: "t", Partition: 3, Leader: 2, Replicas: []int32{3, 2}},
			{Topic: "t", Partition: 4, Leader: -1, Replicas: []int32{3}},
		},
	}
	set, leaderless := new(PlanOptions).unpreferred(v)
	if len(set) != 1 || len(set["t"]) != 1 || !set.Lookup("t", 1) || leaderless != 1 {
		t.Errorf("%v, %d without a leader", set, leaderless)
	}
}

// A plan omits leaderless partitions. The next plan waits for their leaders, or it would omit the same partitions
// again.
func TestReplanWaitsForLeaders(t *testing.T) {
	v := &View{
		Nodes: []Node{{ID: 1, Up: true}, {ID: 2, Up: true}},
		Partitions: []PartitionState{
			{Topic: "t", Partition: 0, Leader: -1, Replicas: []int32{1, 2}},
			{Topic: "t", Partition: 1, Leader: -1, Replicas: []int32{1, 2}},
		},
	}
	r := &Rebalancer{Options: new(PlanOptions), Out: io.Discard, progress: time.Now()}
	if again, err := r.replan(v); !again || err != nil || r.plans != 0 {
		t.Fatalf("without leaders: again %t, %v, %d plans", again, err, r.plans)
	}
	v.Partitions[0].Leader, v.Partitions[1].Leader, v.Nodes[1].Up = 1, 1, false
	if again, err := r.replan(v); !again || err != nil || r.plans != 0 {
		t.Fatalf("without a broker: again %t, %v, %d plans", again, err, r.plans)
	}
	v.Nodes[1].Up = true
	if again, err := r.replan(v); !again || err != nil || len(r.orders) != 1 {
		t.Fatalf("with leaders: again %t, %v, orders %+v", again, err, r.orders)
	}
	for i := range v.Partitions {
		if v.Partitions[i].Partition == r.orders[0].Partition {
			v.Partitions[i].Replicas = r.orders[0].To
		}
	}
	if again, err := r.replan(v); again || err != nil {
		t.Fatalf("when the plan is carried out: again %t, %v", again, err)
	}
}

// A plan omits a broker that stays down. If the broker returns while that plan runs, the rebalance must plan again
// before it ends. A rebalance also ends if the cluster never stays balanced.
func TestRebalanceEndsWithAnEmptyPlan(t *testing.T) {
	v := &View{
		Nodes: []Node{{ID: 1, Up: true}, {ID: 2}},
		Partitions: []PartitionState{
			{Topic: "t", Partition: 0, Leader: 1, Replicas: []int32{1, 2}},
			{Topic: "t", Partition: 1, Leader: 1, Replicas: []int32{1, 2}},
		},
	}
	r := &Rebalancer{Options: new(PlanOptions), Out: io.Discard, progress: time.Now().Add(-leaderWait)}
	if again, err := r.replan(v); again || err != nil {
		t.Fatalf("without a broker for long: again %t, %v", again, err)
	}
	v.Nodes[1].Up = true
	for i := range maxPlans {
		if again, err := r.replan(v); !again || err != nil || len(r.orders) != 1 {
			t.Fatalf("plan %d with all brokers: again %t, %v, orders %+v", i, again, err, r.orders)
		}
	}
	if again, err := r.replan(v); again || err == nil {
		t.Fatalf("after %d plans: again %t, %v", maxPlans, again, err)
	}
}

// A reassignment to a dead broker, or of a leaderless partition, does not count against the limit and is not awaited
// forever.
func TestRebalancePassesTheStalled(t *testing.T) {
	copies := PartitionState{Topic: "t", Partition: 0, Leader: 1, Replicas: []int32{1, 2}, Adding: []int32{2}}
	dead := PartitionState{Topic: "t", Partition: 1, Leader: 1, Replicas: []int32{1, 5}, Adding: []int32{5}, Offline: []int32{5}}
	leaderless := PartitionState{Topic: "t", Partition: 2, Leader: -1, Replicas: []int32{5, 1}, Adding: []int32{1}}
	r := &Rebalancer{}
	r.observe([]PartitionState{copies, dead, leaderless})
	if r.underway != 1 || len(r.stalled) != 2 || !r.awaitsMoves() {
		t.Errorf("%d under way, %d stalled", r.underway, len(r.stalled))
	}
	r.observe([]PartitionState{dead, leaderless})
	if r.underway != 0 || !r.awaitsMoves() {
		t.Error("a broker that was down for a moment is not waited for")
	}
	r.progress = time.Now().Add(-leaderWait)
	r.observe([]PartitionState{dead, leaderless})
	if r.awaitsMoves() {
		t.Error("waits for ever")
	}
}

func TestRebalanceOutlivesItsTopicsAndExcludedBrokers(t *testing.T) {
	r := &Rebalancer{Options: &PlanOptions{Topics: []string{"deleted"}, Exclude: []int32{9}}}
	if again, err := r.replan(&View{Nodes: []Node{{ID: 1, Up: true}}}); again || err != nil {
		t.Errorf("again %t, %v", again, err)
	}
}

func TestRebalanceNamesThePreferredLeadersThatItLeavesOut(t *testing.T) {
	for want, second := range map[string]Node{
		"is down":         {ID: 2},
		"is drained":      {ID: 2, Up: true, NodeInfo: api.NodeInfo{Drained: true}},
		"has a full disk": {ID: 2, Up: true, NodeInfo: api.NodeInfo{DiskFull: true}},
	} {
		v := &View{
			Nodes:      []Node{{ID: 1, Up: true}, second},
			Partitions: []PartitionState{{Topic: "t", Leader: 1, Replicas: []int32{2, 1}}},
		}
		o := new(PlanOptions)
		want = "done, but broker 2 " + want + ", so others lead 1 partition for it"
		if set, _ := o.unpreferred(v); len(set) > 0 || o.outcome(v) != want {
			t.Errorf("the rebalance elects %v and ends with %q, want no election and %q", set, o.outcome(v), want)
		}
	}
}

func TestBrokerThatIsDownHasNoTraffic(t *testing.T) {
	v := &View{
		Nodes:      []Node{{ID: 1, Up: true}, {ID: 2}},
		Partitions: []PartitionState{{Topic: "t", Leader: 1, Replicas: []int32{2, 1}}},
	}
	o := &PlanOptions{rates: traffic{"t:0": {Written: 1000}}}
	o.Measured = true
	if l := o.planExisting(v).After[1]; !l.Down || l.Traffic.Clients+l.Traffic.Writes > 0 {
		t.Errorf("the plan shows %+v with %+v for a dead broker, want it down and without traffic", l, l.Traffic)
	}
}
