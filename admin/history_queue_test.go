package admin

import (
	"fmt"
	"testing"
)

func TestQueueHistorySumsPartitions(t *testing.T) {
	var c clock
	for i := range int64(3) {
		c.step(Counters{Queues: []QueueCounters{
			{Topic: "jobs", Ready: i, Held: 1, Published: 0.25 * float64(2*i)},
			{Topic: "jobs", Partition: 1, Ready: 10, Delivered: 2},
		}})
	}
	if got, want := fmt.Sprint(c.Queue("jobs")), "&{[10 11 12] [1 1 1] [0 0.5 1] [2 2 2]}"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestQueueHistoryHasALimitAndMakesRoom(t *testing.T) {
	var c clock
	var many []QueueCounters
	for i := range maxQueueCharts + 5 {
		many = append(many, QueueCounters{Topic: fmt.Sprint(i)})
	}
	c.step(Counters{Queues: many})
	if len(c.queueCharts) != maxQueueCharts {
		t.Errorf("%d queues have a history", len(c.queueCharts))
	}
	c.step(Counters{Queues: []QueueCounters{{Topic: "jobs"}}})
	if len(c.queueCharts) != 1 || c.Queue("jobs") == nil || c.Queue("0") != nil {
		t.Errorf("%d queues have a history after the others were deleted", len(c.queueCharts))
	}
}
