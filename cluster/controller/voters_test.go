package controller

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// group of seats as a test writes it: "1 2 3d 4-" is three voters, the last drained, and a member without a vote. Marks: d drained,
// l leaving, x lost (and so not alive), z not alive for a moment, - no vote, :r in rack r. The first voter leads.
func seatsOf(t *testing.T, words ...string) []memberState {
	var list []memberState
	for _, w := range words {
		s := memberState{voter: true, alive: true, eligible: true}
		for i, r := range w {
			switch {
			case r >= '0' && r <= '9':
				s.Member = Member{Node: r - '0', Incarnation: 1}
			case r == 'd':
				s.drained = true
			case r == 'l':
				s.leaving = true
			case r == 'x':
				s.lost, s.alive = time.Minute, false
			case r == 'z':
				s.alive = false
			case r == '-':
				s.voter = false
			case r == ':':
				s.rack = w[i+1:]
			default:
				t.Fatal(w)
			}
			if r == ':' {
				break
			}
		}
		list = append(list, s)
	}
	return list
}

func stepString(s voterStep) string {
	switch {
	case s.handOver != nil:
		return fmt.Sprint("to ", s.handOver.Node)
	case s.demote != nil:
		return fmt.Sprint("-", s.demote.Node)
	case len(s.add) > 0:
		out := "+"
		for _, m := range s.add {
			out += fmt.Sprint(m.Node)
		}
		if s.pair {
			out += " pair"
		}
		return out
	}
	return ""
}

func TestNextVoter(t *testing.T) {
	for _, c := range []struct {
		want   int
		states []string
		step   string
	}{
		{3, []string{"1"}, ""},
		{3, []string{"1", "2-"}, ""}, // two survive less than one
		{3, []string{"1", "2-", "3-"}, "+23 pair"},
		{3, []string{"1", "2", "3-"}, "+3"},
		{3, []string{"1", "2", "3", "4-"}, ""},
		{5, []string{"1", "2", "3", "4-"}, ""},
		{5, []string{"1", "2", "3", "4-", "5-"}, "+45"},
		// One that is lost: first another, then its vote.
		{3, []string{"1", "2", "3z", "4-"}, ""},
		{3, []string{"1", "2", "3x", "4-"}, "+4"},
		{3, []string{"1", "2", "3x", "4"}, "-3"},
		{3, []string{"1", "2", "3x", "4-d"}, "+4"}, // for want of a better one
		{3, []string{"1", "2", "3x", "4d"}, "-3"},
		{3, []string{"1", "2", "3x", "4-l"}, ""},
		{3, []string{"1", "2", "3x"}, ""},
		// Drained: not if others are there.
		{3, []string{"1", "2", "3d"}, ""},
		{3, []string{"1", "2", "3d", "4-d"}, ""},
		{3, []string{"1", "2", "3d", "4-"}, "+4"},
		{3, []string{"1", "2", "3d", "4"}, "-3"},
		{3, []string{"1d", "2", "3"}, "to 2"},
		{3, []string{"1d", "2d", "3z", "4-"}, "+4"},
		{3, []string{"1d", "2-"}, "+2"},
		{3, []string{"1d", "2"}, "to 2"},
		{3, []string{"2", "1d"}, "-1"},
		// Leaving: not even for want of others.
		{3, []string{"1", "2", "3l"}, "-3"},
		{3, []string{"1", "2", "3l", "4-"}, "+4"},
		{3, []string{"1", "2x", "3l"}, ""}, // no majority would be left
		{3, []string{"1l"}, ""},
		{3, []string{"1l", "2-l"}, ""},
		// Too many; never below a majority alive.
		{3, []string{"1", "2", "3", "4", "5"}, "-5"},
		{3, []string{"1", "2z", "3z", "4", "5"}, "-3"},
		{3, []string{"1", "2x", "3x", "4", "5"}, "-3"},
		{3, []string{"5", "4", "3", "2"}, "-4"}, // not the leader
		// Racks.
		{3, []string{"1:a", "2:a", "3:b", "4-:b"}, ""},
		{3, []string{"1:a", "2:a", "3:b", "4-:c", "5-:b"}, "+4"},
		{3, []string{"1:a", "2:a", "3:b", "4:c"}, "-2"},
		{3, []string{"1:a", "2:b", "3-:a", "4-:c"}, "+43"},
		{3, []string{"1:a", "2:a", "3:b", "4-d:c"}, ""},
	} {
		states := seatsOf(t, c.states...)
		if got := stepString(nextVoter(states[0].Member, c.want, states)); got != c.step {
			t.Errorf("%d of %v: %q, want %q", c.want, c.states, got, c.step)
		}
	}
}

// Invariants, from any group whose leader has a majority, while nobody comes or goes:
//   - every step gives or takes one vote, and leaves a majority of the voters alive; no leader loses its own;
//   - the steps end;
//   - then no member that is lost or leaving votes if without it a majority is left and somebody leads; as many good members
//     vote as are wanted and can be (an odd number); they are in as many racks as that many can be in; and a leader that is
//     drained has nobody to hand over to.
func TestNextVoterProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "want")
		states := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) memberState {
			s := memberState{voter: rapid.Bool().Draw(t, "votes"), alive: rapid.IntRange(0, 3).Draw(t, "alive") > 0, eligible: true}
			s.rack = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "rack")
			s.drained, s.leaving = rapid.IntRange(0, 4).Draw(t, "drained") == 0, rapid.IntRange(0, 5).Draw(t, "leaving") == 0
			if !s.alive {
				s.lost = time.Minute
			}
			return s
		}), 1, 9).Draw(t, "seats")
		for i := range states {
			states[i].Member = Member{Node: int32(i), Incarnation: 1}
		}
		states[0].voter, states[0].alive, states[0].lost = true, true, 0
		self := states[0].Member
		count := func() (voters, alive int) {
			for _, s := range states {
				if s.voter {
					voters++
					if s.alive {
						alive++
					}
				}
			}
			return voters, alive
		}
		if v, a := count(); a <= v/2 {
			return // no leader
		}
		at := func(m Member) *memberState {
			return &states[slices.IndexFunc(states, func(s memberState) bool { return s.Member == m })]
		}
		for steps := 0; ; steps++ {
			s := nextVoter(self, want, states)
			switch {
			case s.handOver != nil:
				if to := at(*s.handOver); !to.voter || !to.alive || to.drained && !at(self).leaving || to.leaving {
					t.Fatalf("handed over to %+v", *to)
				}
				self = *s.handOver
			case s.demote != nil:
				if *s.demote == self || !at(*s.demote).voter {
					t.Fatalf("took the vote of %v", s.demote)
				}
				at(*s.demote).voter = false
			case len(s.add) > 0 && (!s.pair || len(s.add) > 1):
				to := at(s.add[0])
				if to.voter || !to.alive || to.leaving {
					t.Fatalf("gave a vote to %+v", *to)
				}
				to.voter = true
			default:
				s = voterStep{}
			}
			if v, a := count(); a <= v/2 {
				t.Fatalf("%d of %d voters are alive after %s", a, v, stepString(s))
			}
			if stepString(s) == "" {
				break
			}
			if steps > 40 {
				t.Fatalf("it does not end: %+v", states)
			}
		}
		good, healthy, racks, soundRacks := 0, 0, map[string]bool{}, map[string]bool{}
		for _, s := range states {
			if !s.alive || s.drained || s.leaving {
				continue
			}
			good++
			racks[s.rack] = true
			if s.voter {
				healthy++
				soundRacks[s.rack] = true
			}
		}
		reach := min(want, good)
		if reach%2 == 0 {
			reach--
		}
		if healthy < reach {
			t.Fatalf("%d of %d good members vote: %+v", healthy, good, states)
		}
		voters, alive := count()
		if healthy == want && voters == want && len(soundRacks) != min(want, len(racks)) {
			t.Fatalf("in %d of %d racks: %+v", len(soundRacks), len(racks), states)
		}
		if me := at(self); (me.drained || me.leaving) && healthy > 0 {
			t.Fatalf("the leader stays: %+v", states)
		}
		for _, s := range states {
			left := alive
			if s.alive {
				left--
			}
			if s.voter && s.leaving && s.Member != self && left > (voters-1)/2 {
				t.Fatalf("%d is leaving and votes: %+v", s.Node, states)
			}
		}
	})
}

// A drained controller, and a voter whose disk hangs and which is alive all the same: the other one takes over, and what is proposed
// is decided.
func TestHandOverPassesAHangingDisk(t *testing.T) {
	t.Parallel()
	bs := startThree(t, nil)
	l := leaderOf(t, bs)
	for _, b := range bs {
		b.register()
	}
	l.propose(meta.FinalizeFeatures{Levels: map[string]int16{meta.FeatureMetadata: meta.MetadataLevel}})
	hangs, heir := others(bs, l)[0], others(bs, l)[1]
	hangs.store.recent.mu.Lock() // StoreLogs waits for this mutex, which would stop simulated time
	t.Cleanup(hangs.store.recent.mu.Unlock)
	l.propose(meta.DrainBroker{ID: l.self.Node, Drained: true})
	testkit.Until(t, "the healthy voter leads", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = l.Reconcile(ctx, members(1, 2, 3))
		return heir.IsLeader()
	})
	heir.propose(topic("t", heir.self.Node))
}

// A member that holds nothing has no configuration and grants no vote, however short the log is.
func TestEmptyMemberGetsNoVote(t *testing.T) {
	if caughtUp(0, 3) || !caughtUp(1, 3) || caughtUp(1, 10*maxVoterLag) {
		t.Error("who gets a vote")
	}
}
