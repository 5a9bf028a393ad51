package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/internal/retry"
)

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
		f := bootstrapperOf(m(3), 3)
		if _, ok := f.list(sees(4)); ok {
			t.Fatal("too few")
		}
		first, ok := f.list(sees(2, 4))
		time.Sleep(time.Second)
		if again, still := f.list(sees(1, 2, 4)); !ok || !still || !slices.Equal(first, again) || first[0] != m(2) {
			t.Fatalf("the broker reported %v and then %v, want the same list twice, with broker 2 first", first, again)
		}
		time.Sleep(promiseDuration - time.Second/2) // expired since the first answer, but not since the last
		if now, ok := f.list(sees(1, 2, 4)); ok {
			t.Fatalf("the broker reported %v, want no list while another may rely on the last one", now)
		}
		time.Sleep(promiseDuration)
		if now, ok := f.list(sees(1, 2, 4)); !ok || now[0] != m(1) {
			t.Fatalf("after the promise the broker reported %v (%v), want a list with broker 1 first", now, ok)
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
			t.Fatalf("the broker reported %v (%v), want the written list %v", now, ok, first)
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
		foreign := map[int32]bootstrapView{
			5: {Members: []controller.Member{m(5), m(6), m(7)}},
			1: {Members: []controller.Member{m(1), m(2), m(3)}},
		}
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
		views := bootstrapperOf(m(2), 5).ask(t.Context(), []controller.Member{m(1), m(2), m(3), m(4), m(5)},
			func(ctx context.Context, node int32) ([]byte, error) {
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

func TestFoundersAgreeOnTheSameList(t *testing.T) {
	m := func(n int32) controller.Member { return controller.Member{Node: n, Incarnation: uint64(n) * 10} }
	f := bootstrapperOf(m(2), 3)
	seen := map[int32]gossip.Member{
		1: {Node: 1, Incarnation: 10, Expect: 3, Alive: true}, 3: {Node: 3, Incarnation: 30, Expect: 3, Alive: true},
	}
	list, ok := f.initialMembers(seen)
	if !ok || len(list) != 3 || list[0] != m(1) {
		t.Fatalf("the initial members are %v (%v), want three with broker 1 first", list, ok)
	}
	views := map[int32]bootstrapView{1: {Proposal: "one", Members: list}, 3: {Proposal: "three", Members: list}}
	if id, ok := f.agree(list, views); !ok || id != "one" {
		t.Fatalf("the members agreed on %q (%v), want the proposal of broker 1", id, ok)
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
	// Gossip holds a slow broker for failed: it is asked all the same, if there are not enough others, and its answer
	// says that it lives.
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
	alone := bootstrapperOf(m(2), 1)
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

// bootstrapperOf returns the Bootstrapper of a member, which has no connection to any broker.
func bootstrapperOf(self controller.Member, expect int) *Bootstrapper {
	f := NewBootstrapper(Options{Expect: expect})
	f.member = self
	return f
}
