package moves

import (
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

var (
	r1 = partition.Replica{Node: 1, ID: 11}
	r2 = partition.Replica{Node: 2, ID: 12}
	r3 = partition.Replica{Node: 3, ID: 13}
)

func servers(voters []partition.Replica, learners ...partition.Replica) (out []raft.Server) {
	for _, r := range voters {
		out = append(out, raft.Server{Suffrage: raft.Voter, ID: r.ServerID()})
	}
	for _, r := range learners {
		out = append(out, raft.Server{Suffrage: raft.Nonvoter, ID: r.ServerID()})
	}
	return out
}

func metaReplicas(rs ...partition.Replica) (out []meta.Replica) {
	for _, r := range rs {
		out = append(out, meta.Replica{Node: r.Node, ID: r.ID, Incarnation: 1})
	}
	return out
}

// The old replica of a wiped broker is removed, and that is reported to the controller before anything else. Until then
// it could return with its disk, and lack what was compacted meanwhile. Then the new replica is added as a learner,
// catches up and votes.
func TestNextStepReplacesALostReplica(t *testing.T) {
	fresh := partition.Replica{Node: 3, ID: 23}
	p := &meta.Partition{Replicas: metaReplicas(r1, r2, fresh), Removing: metaReplicas(r3)}
	for i, c := range []struct {
		now  []raft.Server
		do   memberAction
		whom partition.Replica
	}{
		{servers([]partition.Replica{r1, r2, r3}), memberRemove, r3},
		{servers([]partition.Replica{r1, r2}), memberReport, partition.Replica{}},
		{servers([]partition.Replica{r1, r2}, fresh), memberReport, partition.Replica{}}, // by a leader that did not know yet
		{servers([]partition.Replica{r1, r2}), memberAddLearner, fresh},
		{servers([]partition.Replica{r1, r2}, fresh), memberPromote, fresh},
	} {
		if i == 3 { // the report arrived
			p.Removing = nil
		}
		s := nextStep(meta.NewImage(), r1, p, c.now)
		if s.do != c.do || s.replica != c.whom || s.do == memberReport && !slices.Equal(s.removed, []uint64{r3.ID}) {
			t.Fatalf("step %d: %+v", i, s)
		}
	}
	if s := nextStep(meta.NewImage(), r1, p, servers([]partition.Replica{r1, r2, fresh})); s.do != memberNothing {
		t.Fatalf("%+v", s)
	}
}

// Any learner may be promoted, not only the first. The first one's broker may be down, and every acknowledgement would
// meanwhile depend on one disk.
func TestNextStepOffersEveryLearnerAVote(t *testing.T) {
	p := &meta.Partition{Replicas: metaReplicas(r1, r2, r3)}
	s := nextStep(meta.NewImage(), r1, p, servers([]partition.Replica{r1}, r2, r3))
	if s.do != memberPromote || !slices.Equal(s.learners, []partition.Replica{r2, r3}) || s.pair {
		t.Fatalf("%+v", s)
	}
}

// When the leader's replica moves, the new replica is added first. Then leadership is transferred and the old replica
// is removed.
func TestNextStepMovesTheLeader(t *testing.T) {
	r4 := partition.Replica{Node: 4, ID: 14}
	p := &meta.Partition{Replicas: metaReplicas(r2, r3, r4), Removing: metaReplicas(r1)}
	all := servers([]partition.Replica{r1, r2, r3, r4})
	if s := nextStep(meta.NewImage(), r1, p, servers([]partition.Replica{r1, r2, r3})); s.do != memberAddLearner || s.replica != r4 {
		t.Fatalf("%+v", s)
	}
	if s := nextStep(meta.NewImage(), r1, p, all); s.do != memberTransfer || s.replica != r2 {
		t.Fatalf("%+v", s)
	}
	if s := nextStep(meta.NewImage(), r2, p, all); s.do != memberRemove || s.replica != r1 {
		t.Fatalf("%+v", s)
	}
}

// What votes is reported before anything is taken out: progress is seen as it is made.
func TestNextStepReportsWhoVotes(t *testing.T) {
	r4 := partition.Replica{Node: 4, ID: 14}
	p := &meta.Partition{Replicas: metaReplicas(r1, r2, r4), Removing: metaReplicas(r3), Reassign: &meta.Reassignment{Before: []int32{1, 2, 3}, Adding: []uint64{14}}}
	if s := nextStep(meta.NewImage(), r1, p, servers([]partition.Replica{r1, r2, r3}, r4)); s.do != memberPromote || s.replica != r4 {
		t.Fatalf("%+v", s)
	}
	all := servers([]partition.Replica{r1, r2, r3, r4})
	if s := nextStep(meta.NewImage(), r1, p, all); s.do != memberReport || len(s.added) != 1 || s.added[0] != 14 || len(s.removed) > 0 {
		t.Fatalf("%+v", s)
	}
	p.Reassign = &meta.Reassignment{Before: []int32{1, 2, 3}}
	if s := nextStep(meta.NewImage(), r1, p, all); s.do != memberRemove || s.replica != r3 {
		t.Fatalf("%+v", s)
	}
}

// Rule 13: the leader of a partition that was to be recovered from another log first has that choice cancelled.
func TestRule13NextStepDropsTheChoice(t *testing.T) {
	p := &meta.Partition{Replicas: metaReplicas(r1, r2), Removing: metaReplicas(r3), Recovery: &meta.Recovery{Replica: r2.ID}, Epoch: 7}
	all := servers([]partition.Replica{r1, r2, r3})
	if s := nextStep(meta.NewImage(), r1, p, all); s.do != memberDrop || s.replica != r2 || s.epoch != 7 {
		t.Fatalf("%+v", s)
	}
	if s := nextStep(meta.NewImage(), r2, p, all); s.do != memberRemove || s.replica != r3 { // it is the chosen one
		t.Fatalf("%+v", s)
	}
	// Of one that is on its way out, too, as soon as every broker knows how.
	p.Recovery.Replica = r3.ID
	if s := nextStep(meta.NewImage(), r1, p, all); s.do != memberRemove || s.replica != r3 {
		t.Fatalf("%+v", s)
	}
	img := meta.NewImage()
	img.Features.Levels = map[string]int16{meta.FeatureBalsa: 3}
	if s := nextStep(img, r1, p, all); s.do != memberDrop || s.replica != r3 || !s.unwanted || s.epoch != 7 {
		t.Fatalf("%+v", s)
	}
	// Its broker then deletes it, so it is removed before any replica is added.
	p.Recovery, p.Removing[0].Incarnation, p.Replicas = nil, 0, append(p.Replicas, metaReplicas(partition.Replica{Node: 4, ID: 24})...)
	if s := nextStep(img, r1, p, all); s.do != memberRemove || s.replica != r3 {
		t.Fatalf("%+v", s)
	}
	p.Recovery = &meta.Recovery{Replica: r3.ID}
	// But not by one that is of the partition no more: its group has lost power long ago, say, and came back.
	if s := nextStep(img, partition.Replica{Node: 5, ID: 25}, p, all); s.do != memberNothing {
		t.Fatalf("%+v", s)
	}
	p.Replicas[0].Incarnation = 0
	if s := nextStep(img, r1, p, all); s.do != memberNothing {
		t.Fatalf("%+v", s)
	}
}

// Nothing is taken out of a group whose other voters would be no majority in sync.
func TestStaysSound(t *testing.T) {
	r4, r5 := partition.Replica{Node: 4, ID: 14}, partition.Replica{Node: 5, ID: 15}
	five := []partition.Replica{r1, r2, r3, r4, r5}
	for _, c := range []struct {
		voters, inSync []partition.Replica
		going          partition.Replica
		sound          bool
	}{
		{five, five, r2, true},
		{five, []partition.Replica{r1, r2, r3}, r2, false}, // two of four would be left
		{five, []partition.Replica{r1, r2, r3}, r4, true},  // three of four
		{[]partition.Replica{r1, r2}, []partition.Replica{r1, r2}, r2, true},
		{[]partition.Replica{r1, r2}, []partition.Replica{r1, r2}, r1, true},
		{[]partition.Replica{r1, r2}, []partition.Replica{r1}, r1, false},    // the leader, and the other does not follow
		{[]partition.Replica{r1, r2, r3}, []partition.Replica{r1}, r4, true}, // a learner
	} {
		all := func(partition.Replica) bool { return true }
		if got := keepsMajority(partition.Status{Voters: c.voters, InSync: c.inSync}, c.going, all); got != c.sound {
			t.Errorf("%v of %v without %v: %v", c.inSync, c.voters, c.going, got)
		}
		// A broker that died a moment ago is in sync yet.
		some := func(r partition.Replica) bool { return slices.Contains(c.inSync, r) }
		if got := keepsMajority(partition.Status{Voters: c.voters, InSync: c.voters}, c.going, some); got != c.sound {
			t.Errorf("%v of %v run, without %v: %v", c.inSync, c.voters, c.going, got)
		}
	}
}

// A learner of a busy partition is promoted although the newest entries are always in flight to it. One that was only
// caught up some time ago is not promoted, unless its lag is small.
func TestLacksLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		time.Sleep(time.Minute)
		for _, c := range []struct {
			name  string
			match uint64 // of 10,000 entries
			whole time.Time
			bytes int64 // each entry
			want  bool
		}{
			{"3,000 entries are under way", 7000, time.Now().Add(-300 * time.Millisecond), 1000, true},
			{"away for ten seconds", 7000, time.Now().Add(-10 * time.Second), 1000, false},
			{"a few entries behind", 9990, begin, 1000, true},
			{"a few large entries behind", 9990, begin, 1 << 20, false},
			{"never whole, and far behind", 7000, time.Time{}, 1, false},
			{"never whole, and nearly there", 9999, time.Time{}, 1000, true},
		} {
			sizeFrom := func(index uint64) (int64, error) { return int64(10_001-index) * c.bytes, nil }
			if got := nearlyCaughtUp(c.match, 10_000, c.whole, sizeFrom); got != c.want {
				t.Errorf("%s: %v", c.name, got)
			}
		}
	})
}

// Leadership does not go back to a replica that lacks what came while its broker was away. It still counts as in sync then.
func TestTakesBack(t *testing.T) {
	s := partition.Status{Voters: []partition.Replica{r1, r2, r3}, InSync: []partition.Replica{r1, r3}}
	yes, no := func() bool { return true }, func() bool { return false }
	if !canTakeLeadership(s, r3, yes) {
		t.Error("a replica that has everything does not get the leadership back")
	}
	if canTakeLeadership(s, r3, no) || canTakeLeadership(s, r2, yes) || canTakeLeadership(s, partition.Replica{Node: 4, ID: 14}, yes) {
		t.Error("appends would wait for the next leader")
	}
}

// Several takers of a bucket get its rate together, and a changed rate at once.
func TestBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		perSecond := int64(1 << 20)
		set := func(n int64) { mu.Lock(); defer mu.Unlock(); perSecond = n }
		b := &bucket{rate: func() int64 { mu.Lock(); defer mu.Unlock(); return perSecond }}
		takes := func(goroutines int, d time.Duration) int64 {
			began, before := time.Now(), b.given.Load()
			var wg sync.WaitGroup
			for range goroutines {
				wg.Go(func() {
					for time.Since(began) < d {
						given, wait := b.take(maxThrottleStep)
						if given == 0 && wait == 0 {
							t.Error("nothing, and no pause")
							return
						}
						time.Sleep(wait)
					}
				})
			}
			wg.Wait()
			return int64(b.given.Load() - before)
		}
		// What is given at the end may be up to throttleAhead early, at the beginning half a second's worth is there.
		for _, goroutines := range []int{1, 20} {
			if n := takes(goroutines, 100*time.Second); n < 99<<20 || n > 102<<20 {
				t.Errorf("%d takers: %d bytes in 100 s at 1 MiB/s", goroutines, n)
			}
			time.Sleep(2 * time.Second)
		}
		set(100) // less than a step in a second
		if n := takes(3, 1000*time.Second); n < 90_000 || n > 110_000+minThrottleStep {
			t.Errorf("%d bytes in 1000 s at 100 B/s", n)
		}
		set(0)
		if n := takes(3, 10*time.Second); n != 0 {
			t.Errorf("%d bytes at a rate of 0", n)
		}
		set(10 << 20)
		time.Sleep(time.Second)
		if n := takes(3, 10*time.Second); n < 95<<20 || n > 116<<20 {
			t.Errorf("%d bytes in 10 s at 10 MiB/s", n)
		}
		set(math.MaxInt64)
		if given, wait := b.take(12345); given != 12345 || wait != 0 {
			t.Error(given, wait)
		}
	})
}
