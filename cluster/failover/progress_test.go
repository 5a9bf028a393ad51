package failover

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/partition"
)

func TestRule23CandidateStartsOverOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, o := driver(&elections{}), &orphan{r: &Replica{Self: r1}}
		pollFor := func(d time.Duration, saving bool) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Until(o.next)) {
				f.conclude(&asked{o: o, voters: []partition.Replica{r1, r2}, answers: map[partition.Replica]answer{
					r1: {state: stateCandidate, term: 1, voter: true, lost: true},
					r2: {state: stateFollower, voter: true, lost: true, busy: saving},
				}})
			}
		}
		pollFor(time.Minute, true)
		if o.restarts != 0 {
			t.Errorf("%d restarts while a voter was saving its vote", o.restarts)
		}
		pollFor(10*time.Second, false)
		if o.restarts != 2 {
			t.Errorf("%d restarts in 10 s without progress, want one after 2 s and one after 6 s", o.restarts)
		}
	})
}

func TestCandidateStartsOverSoonAfterASplitVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, o := driver(&elections{}), &orphan{r: &Replica{Self: r1}, claims: true}
		for i, d := range []time.Duration{f.t.CandidateGrace, f.t.CandidateStuck / 2} {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Until(o.next)) {
				f.conclude(&asked{o: o, voters: []partition.Replica{r1, r2}, answers: map[partition.Replica]answer{
					r1: {state: stateCandidate, term: 1, voter: true, lost: true},
					r2: {state: stateFollower, term: 1, voter: true, lost: true},
				}})
			}
			if o.restarts != i {
				t.Errorf("%d restarts after another %v, want %d", o.restarts, d, i)
			}
		}
		if o.claims {
			t.Error("the stand-in still wins ties, so a second stand-in would split the next vote too")
		}
	})
}

func TestLateNewsOfALostLeaderEndsThePauseBetweenRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, o := driver(&elections{}), &orphan{r: &Replica{Self: r1}}
		f.orphans[r1.ID] = o
		for i, want := range []int{0, 1, 0} {
			o.busy, o.next = false, time.Now().Add(maxRetry)
			f.keepLate([]*asked{{o: o, term: 3}}, reply{r2.Node, []answer{follower(3, 10, i > 0, r3)}}, time.Now())
			if batch, _ := f.due(time.Now()); len(batch) != want {
				t.Errorf("%d groups are due after answer %d, want %d", len(batch), i, want)
			}
		}
	})
}

func TestRule23LateAnswersCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			age    time.Duration
			term   uint64
			stands bool
		}{
			"recent":            {maxRetry, 3, true},
			"old":               {time.Minute, 3, false},
			"before a new term": {0, 4, false},
		} {
			f, o := driver(&elections{}), &orphan{r: &Replica{Self: r1}}
			lost := follower(3, 10, true, r3)
			f.keepLate([]*asked{{o: o, term: 3}}, reply{r2.Node, []answer{lost}}, time.Now())
			time.Sleep(c.age)
			g := &asked{
				o: o, term: c.term, voters: []partition.Replica{r1, r2, r3}, answers: map[partition.Replica]answer{r1: lost},
			}
			if stands := f.conclude(g); stands != c.stands {
				t.Errorf("%s: the replica campaigns: %v", name, stands)
			}
		}
	})
}
