package operations

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/plan"
)

// A plan for one topic balances that topic regardless of the brokers' other load. A new broker gets its share and no
// more.
func TestPlanForOneTopic(t *testing.T) {
	v := &View{}
	for id := range int32(4) {
		v.Nodes = append(v.Nodes, Node{ID: id + 1, Up: true})
	}
	for i := range int32(6) {
		at := i%3 + 1
		v.Partitions = append(v.Partitions,
			PartitionState{Topic: "busy", Partition: i, Leader: at, Replicas: []int32{at}, Sizes: map[int32]int64{at: 10}},
			PartitionState{Topic: "idle", Partition: i, Leader: 4, Replicas: []int32{4}},
		)
	}
	p, err := (&PlanOptions{Topics: []string{"busy"}}).Plan(v)
	if err != nil || len(p.Moves) != 1 || p.Moves[0].Topic != "busy" || p.Moves[0].To[0] != 4 {
		t.Errorf("%+v, %v", p.Moves, err)
	}
	if last := p.After[3]; last.Replicas != 7 || last.Leaders != 7 || last.Bytes != 10 {
		t.Errorf("%+v", last)
	}
}

// The cost text mentions only the kinds of moves that the plan has.
func TestCostsOfPlan(t *testing.T) {
	copied, turned := plan.Move{Added: []int32{4}, Bytes: 1024}, plan.Move{}
	for want, moves := range map[string][]plan.Move{
		"1 replica of 1 partition to copy, 1.0 KiB in total":                                                       {copied},
		"2 replicas of 2 partitions to copy, 2.0 KiB in total; 1 partition only changes the order of its replicas": {copied, copied, turned},
		"2 partitions only change the order of their replicas":                                                     {turned, turned},
	} {
		if got := CostText(moves); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
