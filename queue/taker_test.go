package queue

import (
	"errors"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/message"
)

// A taker learns offsets, and ends with the leadership. What it held returns without a failure, and what it settles then is not confirmed.
func TestTakerEndsWithTheLeadership(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "mails")
	var heard confirms
	for i := range uint64(3) {
		brokers[0].pipeTo(key, nil, &message.Message{RoutingKey: "mails"}, &heard, i)
	}
	until(t, "all are confirmed", func() bool { return heard.count() == 3 })
	var taker *Taker
	var leader *testBroker
	until(t, "a taker at the leader", func() bool {
		for _, b := range brokers {
			made, err := b.NewTaker(t.Context(), key, "test", func() {})
			if err == nil {
				taker, leader = made, b
				return true
			}
			if !errors.Is(err, partition.ErrNotLeader) {
				t.Fatal(err)
			}
		}
		return false
	})
	taker.Limit(3)
	var taken []Taken
	until(t, "three messages", func() bool {
		taken = append(taken, taker.Take(2)...)
		return len(taken) == 3
	})
	if !slices.Equal(taken, []Taken{{0, 1, 1}, {1, 2, 1}, {2, 3, 1}}) {
		t.Fatalf("taken: %v", taken)
	}
	taker.Settle(Done, taken[0].Number)
	if err := taker.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if start, messages, _ := leader.Backlog(key); start != 1 || messages != 2 {
		t.Errorf("%d messages from offset %d on", messages, start)
	}

	if err := leader.node.Drain(t.Context(), leader.id, true); err != nil {
		t.Fatal(err)
	}
	other, _ := consume(t, leader, key, 10)
	var again []Delivery
	until(t, "two messages come again", func() bool {
		again = append(again, other.Take(10)...)
		return len(again) >= 2
	})
	for _, d := range again {
		if d.Count != 2 || d.Failed != 0 {
			t.Errorf("%+v", d)
		}
	}
	taker.Settle(Done, taken[1].Number)
	if err := taker.Flush(t.Context()); !errors.Is(err, ErrTakerEnded) || taker.Lives() {
		t.Errorf("after the leadership: %v", err)
	}
}
