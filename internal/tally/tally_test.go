package tally

import (
	"maps"
	"slices"
	"sync"
	"testing"
)

func exists(string) bool { return true }

func TestIdleTopicsAreNotRecent(t *testing.T) {
	var topics Topics[string]
	topics.In("orders", 2, 200)
	for sweep := range 3 {
		if len(RecentOf(&topics)) != 1 {
			t.Fatalf("the topic is not recent after %d sweeps", sweep)
		}
		topics.Sweep(exists)
	}
	if got := RecentOf(&topics); len(got) != 0 {
		t.Fatalf("an idle topic is recent: %v", got)
	}
	topics.Out("orders", 50)
	want := []Recent[string]{{"orders", Counts{2, 200, 50}, Counts{2, 200, 0}}}
	if got := RecentOf(&topics); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSweepChecksIdleTopicsOnlyAfterGrowth(t *testing.T) {
	var topics Topics[int]
	for i := range 10 {
		topics.In(i, 1, 1)
	}
	topics.Sweep(func(int) bool { return true })
	topics.Sweep(func(int) bool { t.Error("an idle topic was checked"); return true })
	for i := range 11 {
		topics.In(10+i, 1, 1)
	}
	topics.Sweep(func(i int) bool { return i == 3 })
	if got := maps.Collect(topics.All()); len(got) != 1 || got[3] != (Counts{1, 1, 0}) {
		t.Errorf("after the other topics were deleted: %v", got)
	}
}

func TestTrafficDuringASweepKeepsATopicRecent(t *testing.T) {
	var topics Topics[string]
	topics.In("orders", 1, 1)
	for range 2000 {
		topics.Sweep(exists)
		topics.Sweep(exists)
		var wg sync.WaitGroup
		wg.Go(func() { topics.Sweep(exists) })
		topics.In("orders", 1, 1)
		wg.Wait()
		if len(RecentOf(&topics)) != 1 {
			t.Fatal("a topic with traffic is not recent")
		}
	}
}
