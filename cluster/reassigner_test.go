package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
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

// More brokers start than are expected. One of them has written its list when another one comes, with a lower id: those that it needs
// follow it.
func TestMoreFoundersThanExpected(t *testing.T) {
	testbed.Simulate(t, testMoreFoundersThanExpected)
}

func testMoreFoundersThanExpected(t *testing.T) {
	dir := t.TempDir()
	fourth, err := datadir.Load(vfs.OS(), dir, 4)
	if err != nil {
		t.Fatal(err)
	}
	two := testNode(t, 2, t.TempDir(), 3)
	_, g := two.Addresses()
	three := testNode(t, 3, t.TempDir(), 3, g)
	list := []controller.Member{two.identity.Member(), three.identity.Member(), fourth.Member()}
	if err := two.ctl.Bootstrap(t.Context(), list, "", nil); err != nil {
		t.Fatal(err)
	}
	one := testNode(t, 1, t.TempDir(), 3, g)
	testkit.Until(t, "the first one is known", func() bool { return three.gossip.Known()[1].Alive })
	waitReady(t, one, two, three, testNode(t, 4, dir, 3, g))
}

// A founder keeps the list that it named while others may still write it.
func TestFoundersKeepTheirWord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := func(n int32) controller.Member { return controller.Member{Node: n, Incarnation: uint64(n) * 10} }
		sees := func(nodes ...int32) map[int32]gossip.Member {
			known := map[int32]gossip.Member{}
			for _, n := range nodes {
				known[n] = gossip.Member{Node: n, Incarnation: uint64(n) * 10, Expect: 3, Alive: true}
			}
			return known
		}
		f := newBootstrapper(m(3), 3)
		if _, ok := f.list(sees(4)); ok {
			t.Fatal("too few")
		}
		first, ok := f.list(sees(2, 4))
		time.Sleep(time.Second)
		if again, still := f.list(sees(1, 2, 4)); !ok || !still || !slices.Equal(first, again) || first[0] != m(2) {
			t.Fatal(first, again)
		}
		time.Sleep(promiseDuration - time.Second/2) // expired since the first answer, but not since the last
		if now, ok := f.list(sees(1, 2, 4)); ok {
			t.Fatal(now)
		}
		time.Sleep(promiseDuration)
		if now, ok := f.list(sees(1, 2, 4)); !ok || now[0] != m(1) {
			t.Fatal(now, ok)
		}
		// One that has written another list with this broker in it is followed; of one without it nothing is taken.
		f.follow(map[int32]bootstrapView{
			2: {HasState: true, Members: []controller.Member{m(2), m(4), m(5)}}, 4: {HasState: true, Members: first},
		})
		if now, ok := f.list(sees(1, 2, 4)); ok {
			t.Fatal("somebody may rely on the other list", now)
		}
		time.Sleep(promiseDuration)
		if now, ok := f.list(sees(1, 2, 4)); !ok || !slices.Equal(now, first) {
			t.Fatal(now, ok)
		}
		emptied := sees(1, 2, 4)
		emptied[2] = gossip.Member{Node: 2, Incarnation: 21, Expect: 3, Alive: true}
		f.list(emptied)
		time.Sleep(promiseDuration)
		if now, ok := f.list(emptied); !ok || now[0] != m(1) {
			t.Fatal("the list of a founder that has lost its disk", now, ok)
		}
		f.follow(map[int32]bootstrapView{4: {HasState: true, Members: first}})
		// Two groups that know only their own members do not both bootstrap. The one that has written its list
		// continues.
		foreign := map[int32]bootstrapView{5: {Members: []controller.Member{m(5), m(6), m(7)}}, 1: {Members: []controller.Member{m(1), m(2), m(3)}}}
		if f.conflicts(first, foreign) || !f.conflicts([]controller.Member{m(1), m(2), m(3)}, foreign) {
			t.Fatal("rivals")
		}
		known := sees(1, 2, 4)
		known[5] = gossip.Member{Node: 5, ClusterID: "x"}
		if _, ok := f.list(known); ok {
			t.Fatal("there is a cluster")
		}
	})
}

// Founders whose answers take longer, one after the other, than one may take, all get theirs in.
func TestSlowFoundersAreHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := func(n int32) controller.Member { return controller.Member{Node: n, Incarnation: uint64(n) * 10} }
		views := newBootstrapper(m(2), 5).ask(t.Context(), []controller.Member{m(1), m(2), m(3), m(4), m(5)}, func(ctx context.Context, node int32) ([]byte, error) {
			if retry.Sleep(ctx, bootstrapCallTimeout*2/3) != nil || node == 4 {
				return nil, errors.New("it is gone")
			}
			return fmt.Appendf(nil, `{"proposal":"%d"}`, node), nil
		})
		if len(views) != 3 || views[1].Proposal != "1" || views[3].Proposal != "3" || views[5].Proposal != "5" {
			t.Errorf("heard: %+v", views)
		}
	})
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

func TestFoundersAgreeOnTheSameList(t *testing.T) {
	m := func(n int32) controller.Member { return controller.Member{Node: n, Incarnation: uint64(n) * 10} }
	f := newBootstrapper(m(2), 3)
	seen := map[int32]gossip.Member{
		1: {Node: 1, Incarnation: 10, Expect: 3, Alive: true}, 3: {Node: 3, Incarnation: 30, Expect: 3, Alive: true},
	}
	list, ok := f.initialMembers(seen)
	if !ok || len(list) != 3 || list[0] != m(1) {
		t.Fatal(list, ok)
	}
	views := map[int32]bootstrapView{1: {Proposal: "one", Members: list}, 3: {Proposal: "three", Members: list}}
	if id, ok := f.agree(list, views); !ok || id != "one" {
		t.Fatal(id, ok)
	}
	views[3] = bootstrapView{Proposal: "three", Members: list[:2]}
	if _, ok := f.agree(list, views); ok {
		t.Fatal("founded although one sees another list")
	}
	delete(views, 3)
	if _, ok := f.agree(list, views); ok {
		t.Fatal("founded although one did not answer")
	}
	seen[3] = gossip.Member{Node: 3, Incarnation: 30, Expect: 3, Alive: true, ClusterID: "x"}
	if _, ok := f.initialMembers(seen); ok {
		t.Fatal("founded although a peer knows a cluster")
	}
	// Gossip holds a slow broker for failed: it is asked all the same, if there are not enough others, and its answer says that it lives.
	seen[3] = gossip.Member{Node: 3, Incarnation: 30, Expect: 3}
	if again, ok := f.initialMembers(seen); !ok || !slices.Equal(again, list) {
		t.Fatal("a slow broker is no founder", again, ok)
	}
	seen[4] = gossip.Member{Node: 4, Incarnation: 40, Expect: 3, Alive: true}
	if others, ok := f.initialMembers(seen); !ok || others[2] != m(4) {
		t.Fatal("one that is held for failed comes before one that lives", others, ok)
	}
	seen[3] = gossip.Member{Node: 3, Incarnation: 30, Expect: 3, ClusterID: "x"}
	if _, ok := f.initialMembers(seen); ok {
		t.Fatal("founded although a slow peer knows a cluster")
	}
	delete(seen, 3)
	seen[4] = gossip.Member{Node: 4, Incarnation: 40, Expect: 0, Alive: true}
	if _, ok := f.initialMembers(seen); ok {
		t.Fatal("founded with one that joins")
	}
	alone := newBootstrapper(m(2), 1)
	if _, ok := alone.initialMembers(nil); !ok {
		t.Fatal("a single broker founds nothing")
	}
	alone.initialMembers(map[int32]gossip.Member{1: {Node: 1, Incarnation: 10, ClusterID: "x"}})
	if _, ok := alone.initialMembers(nil); ok {
		t.Fatal("founded beside a cluster that was silent for a while")
	}
	if _, ok := alone.initialMembers(map[int32]gossip.Member{1: {Node: 1, Incarnation: 11}}); !ok {
		t.Fatal("nothing is founded though the cluster's disks were wiped")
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

// A damaged replica is replaced one at a time. But of three where one votes and two are new, a damaged new one is replaced at once: the other
// waits for it.
func TestRebuildOfALearnerWaitsForNobody(t *testing.T) {
	target := metaReplicas(r1, r2, r3)
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1}, r2, r3)); ok {
		t.Errorf("the damaged learner waits for %s", r)
	}
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1, r2}, r3)); !ok || r != target[2] {
		t.Errorf("a damaged voter is replaced while another replica does not vote: %s, %v", r, ok)
	}
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1, r2, r3})); ok {
		t.Errorf("the damaged voter waits for %s", r)
	}
}
