package operations

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/holdup"
)

func TestEveryHoldupIsAWarningThatSaysWhatToDo(t *testing.T) {
	for _, reason := range holdup.Reasons() {
		g := api.Holdups{Reason: string(reason), Brokers: []int32{1}, QueueCount: 1}
		f := HoldupFindings([]api.Holdups{g}, func(c string) string { return c })[0]
		if f.Trouble || !f.Warning || len(f.Next) == 0 {
			t.Errorf("the finding for %s is %+v, want a warning with a next step", reason, f)
		}
	}
}

func TestUnknownReasonOfANewerBrokerIsShown(t *testing.T) {
	g := api.Holdups{Reason: "too_hot", Brokers: []int32{1}, ClientCount: 1, Clients: []api.Held{{Name: "a"}}}
	if f := HoldupFindings([]api.Holdups{g}, nil)[0]; !strings.Contains(f.Says, "too_hot") {
		t.Errorf("the finding for an unknown reason says %q, want it to name the reason", f.Says)
	}
}

func TestQueueThatSeveralBrokersHoldBackCountsOnce(t *testing.T) {
	all := mergeHoldups([]api.Holdups{
		{Reason: "memory", QueueCount: 2, Queues: []api.Held{{Name: "a", Seconds: 5}, {Name: "b"}}},
		{Reason: "memory", QueueCount: 2, Queues: []api.Held{{Name: "c", Seconds: 9}, {Name: "a"}}},
	})
	if len(all) != 1 || all[0].QueueCount != 3 || len(all[0].Queues) != 3 || all[0].Queues[1].Seconds != 5 {
		t.Errorf("merging two boards gave %+v, want the queues c, a and b with their longest waits", all)
	}
}
