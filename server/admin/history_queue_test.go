package admin

import (
	"fmt"
	"testing"
)

func TestQueueHistorySumsPartitions(t *testing.T) {
	var c clock
	for i := range int64(3) {
		c.step(Counters{Queues: []QueueCounters{
			{Topic: "jobs", Ready: i, Held: 1, Published: 0.25 * float64(2*i), AckRate: 1},
			{Topic: "jobs", Partition: 1, Ready: 10, Delivered: 2, AckRate: 0.5, Redelivered: 0.5},
		}})
	}
	const want = "&{[10 11 12] [1 1 1] [0 0.5 1] [2 2 2] [1.5 1.5 1.5] [0.5 0.5 0.5]}"
	if got := fmt.Sprint(c.Queue("jobs")); got != want {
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

func TestIdleQueuesGiveUpTheirHistory(t *testing.T) {
	var c clock
	var many []QueueCounters
	for i := range maxQueueCharts {
		many = append(many, QueueCounters{Topic: fmt.Sprint(i)})
	}
	c.step(Counters{Queues: many})
	for i := range many {
		many[i].Idle = true
	}
	c.step(Counters{Queues: many})
	if len(c.Charted()) != maxQueueCharts {
		t.Fatalf("%d queues have a history after they fell asleep", len(c.Charted()))
	}
	c.step(Counters{Queues: append(many, QueueCounters{Topic: "jobs"})})
	if got := c.Charted(); len(got) != 1 || got[0] != "jobs" {
		t.Fatalf("%d queues have a history, but only one is active", len(got))
	}
	for range historyPoints {
		if c.Queue("jobs") == nil {
			t.Fatal("the history was dropped within an hour")
		}
		c.step(Counters{Queues: []QueueCounters{{Topic: "jobs", Idle: true}}})
	}
	if len(c.Charted()) != 0 {
		t.Error("a queue is still sampled after an idle hour")
	}
}

func TestRateOfATopicThatWasIdle(t *testing.T) {
	var c clock
	c.step(Counters{})
	pulse := c.step(Counters{
		Topics: map[string]TopicCounters{"orders": {RecordsIn: 1030}},
		Idle:   map[string]TopicCounters{"orders": {RecordsIn: 1000}},
	})
	if pulse.RecordsIn != 3 {
		t.Errorf("30 records in 10 s are %v per second", pulse.RecordsIn)
	}
}
