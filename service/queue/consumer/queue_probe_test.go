package consumer_test

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/consumer"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// idleLink returns a link to an empty queue with two partitions, whose ledgers have its credit.
func idleLink(t *testing.T, credit int) (*queue.Service, queue.Link) {
	s := OneBroker(t, meta.BalsaLevel)
	DeclareDurable(t, s, "work", fieldtable.Table{"x-partitions": int64(2)})
	l, err := s.OpenLink(t.Context(), queue.Consume{VHost: "/", Queue: "work", Wake: func() {}})
	testkit.Must(t, err)
	t.Cleanup(l.Close)

	l.Grant(credit, false)
	testkit.Must(t, l.Flush(t.Context()))
	return s, l
}

// drain acts as a front end does, and returns how many messages it has taken.
func drain(t *testing.T, l queue.Link, credit int) (taken int) {
	l.Grant(credit, true)
	testkit.Until(t, "the drain is complete", func() bool {
		taken += len(l.Take(credit - taken))
		return l.Drained()
	})
	l.Grant(0, false)
	return taken
}

// poll drains the link and restores its prefetch, as an idle JMS consumer does.
func poll(t *testing.T, l queue.Link, prefetch int) {
	drain(t, l, max(prefetch, 10))
	l.Grant(prefetch, false)
	time.Sleep(2 * time.Second)
}

func TestDrainOfAnEmptyQueueLogsNothing(t *testing.T) {
	for name, prefetch := range map[string]int{"with a prefetch": 1000, "without": 0} {
		t.Run(name, func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) {
				s, l := idleLink(t, prefetch)
				poll(t, l, prefetch)
				before := consumer.CommandsOf(l)
				for range 5 {
					poll(t, l, prefetch)
				}
				if n := consumer.CommandsOf(l) - before; n != 0 {
					t.Errorf("five drains of an empty queue logged %d commands, want none", n)
				}

				PublishBodies(t, s, "work", "", "a", "b", "c")
				if n := drain(t, l, 10); n != 3 {
					t.Errorf("the next drain returned %d messages, want the 3 that were published", n)
				}
			})
		})
	}
}

func TestCreditEndsAfterTheDrainOfAnEmptyQueue(t *testing.T) {
	for name, stop := range map[string]func(*testing.T, queue.Link){
		"at once after a single drain": func(t *testing.T, l queue.Link) { drain(t, l, 10) },
		"soon after the last poll": func(t *testing.T, l queue.Link) {
			poll(t, l, 10)
			drain(t, l, 10)
			time.Sleep(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) {
				s, l := idleLink(t, 10)
				stop(t, l)

				PublishBodies(t, s, "work", "", "a")
				if d := GetOne(t, s, "work", queue.Acked); d.Count != 1 {
					t.Errorf("a message after the drain has had %d deliveries, want 1", d.Count)
				}
			})
		})
	}
}
