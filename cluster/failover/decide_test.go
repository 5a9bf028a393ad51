package failover

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/partition"
)

var (
	r1 = partition.Replica{Node: 1, ID: 11}
	r2 = partition.Replica{Node: 2, ID: 12}
	r3 = partition.Replica{Node: 3, ID: 13}
)

func follower(term, index uint64, lost bool, leader partition.Replica) answer {
	return answer{state: stateFollower, voter: true, term: term, lastTerm: term, lastIndex: index, lost: lost, leader: leader}
}

func TestDecide(t *testing.T) {
	voters := []partition.Replica{r1, r2, r3}
	lost := func(term, index uint64) answer { return follower(term, index, true, r1) }
	candidate := lost(3, 10)
	candidate.state, candidate.leader = stateCandidate, partition.Replica{}
	learner := lost(3, 10)
	learner.voter = false
	type ans = map[partition.Replica]answer
	for _, c := range []struct {
		name    string
		self    partition.Replica
		answers ans
		grace   bool
		want    verdict
	}{
		{"the leader's broker died, both survivors equal: the first goes", r2, ans{r2: lost(3, 10), r3: lost(3, 10)}, true, verdictCampaign},
		{"... and the second waits", r3, ans{r2: lost(3, 10), r3: lost(3, 10)}, true, verdictDefer},
		{"the longer log wins", r3, ans{r2: lost(3, 10), r3: lost(3, 11)}, true, verdictCampaign},
		{"the newer term beats the longer log", r2, ans{r2: lost(3, 99), r3: lost(4, 11)}, true, verdictDefer},
		{"alone is no majority", r2, ans{r2: lost(3, 10)}, true, verdictRetry},
		{"the other still hears the leader", r2, ans{r2: lost(3, 10), r3: follower(3, 10, false, r1)}, true, verdictRetry},
		{"the believed leader answers and does not lead", r2, ans{r1: follower(3, 10, true, partition.Replica{}), r2: follower(3, 10, false, r1), r3: follower(3, 10, false, r1)}, true, verdictDefer},
		{"... then the first in order goes", r1, ans{r1: follower(3, 10, true, partition.Replica{}), r2: follower(3, 10, false, r1), r3: follower(3, 10, false, r1)}, true, verdictCampaign},
		{"its broker answers without the replica: it does not lead", r2, ans{r1: {}, r2: follower(3, 10, false, r1), r3: follower(3, 10, false, r1)}, true, verdictCampaign},
		{"someone leads", r2, ans{r2: lost(3, 10), r3: {state: stateLeader, voter: true, term: 4, lastTerm: 4, lastIndex: 11}}, true, verdictLed},
		{"a leader of an older term does not count", r2, ans{r2: lost(4, 10), r3: {state: stateLeader, voter: true, term: 3, lastTerm: 3, lastIndex: 11}}, true, verdictRetry},
		{"a candidate is given its time", r2, ans{r2: lost(3, 10), r3: candidate}, true, verdictCandidate},
		{"... but not for ever", r2, ans{r2: lost(3, 10), r3: candidate}, false, verdictCampaign},
		{"this one is candidate and stuck", r2, ans{r2: candidate, r3: lost(3, 10)}, false, verdictRestart},
		{"this one is candidate and worse: the other goes", r2, ans{r2: candidate, r3: lost(3, 12)}, false, verdictDefer},
		{"a learner never stands", r2, ans{r2: learner, r3: lost(3, 1)}, true, verdictRetry},
		{"a learner that is ahead does not hold up a voter", r2, ans{r2: lost(3, 5), r3: learner, r1: lost(3, 1)}, true, verdictCampaign},
	} {
		if got := decide(c.self, voters, c.answers, c.grace); got != c.want {
			t.Errorf("%s: verdict %d, want %d", c.name, got, c.want)
		}
	}
}

// Given the same answers, at most one replica starts an election, and it has the best log of those that answered.
func TestAtMostOneStands(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		n := 1 + 2*rnd.IntN(3)
		voters := make([]partition.Replica, n)
		answers := make(map[partition.Replica]answer)
		for i := range voters {
			voters[i] = partition.Replica{Node: int32(i + 1), ID: uint64(i + 1)}
		}
		for _, v := range voters {
			if rnd.IntN(4) > 0 {
				leader := partition.Replica{}
				if rnd.IntN(2) == 0 {
					leader = voters[rnd.IntN(n)]
				}
				answers[v] = follower(uint64(1+rnd.IntN(3)), uint64(rnd.IntN(3)), rnd.IntN(3) > 0, leader)
			}
		}
		var stand []partition.Replica
		for _, v := range voters {
			if decide(v, voters, answers, rnd.IntN(2) == 0) == verdictCampaign {
				stand = append(stand, v)
			}
		}
		if len(stand) > 1 {
			t.Fatalf("%v stand: %+v", stand, answers)
		}
		if len(stand) == 1 {
			if len(answers) < n/2+1 {
				t.Fatalf("stands with %d of %d", len(answers), n)
			}
			for r, a := range answers {
				if better(a, answers[stand[0]]) {
					t.Fatalf("%v stands, %v is better", stand[0], r)
				}
			}
		}
	}
}

func TestRoundMessages(t *testing.T) {
	q := question{group: 7, asker: r2, term: 9, last: logPosition{8, 1 << 40}, before: true}
	qs, err := decodeQuestions(q.encode(q.encode(nil)))
	if err != nil || len(qs) != 2 || qs[1] != q {
		t.Fatalf("%+v, %v", qs, err)
	}
	s := answer{state: stateCandidate, voter: true, lost: true, busy: true, term: 3, lastTerm: 2, lastIndex: 5, leader: r3}
	ss, err := decodeAnswers(s.encode(nil))
	if err != nil || len(ss) != 1 || ss[0] != s {
		t.Fatalf("%+v, %v", ss, err)
	}
}

func TestOrderVoters(t *testing.T) {
	order := []partition.Replica{r3, r1}
	if got := OrderVoters([]partition.Replica{r1, r2, r3}, &order); !slices.Equal(got, []partition.Replica{r3, r1, r2}) {
		t.Fatal(got)
	}
}

// A replica that promised another to wait does not start an election before the promise expires, even if its own round
// allows it.
func TestPromiseToWaitIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New(nil, nil, nil, 2, timing.Settings{}.WithDefaults(), slog.New(slog.DiscardHandler))
		o := &orphan{r: &Replica{Self: r2}}
		stands := func() bool {
			lost := follower(3, 10, true, r1)
			return f.conclude(&asked{o: o, voters: []partition.Replica{r1, r2, r3}, answers: map[partition.Replica]answer{r2: lost, r3: lost}})
		}
		f.promiseLocked(r2.ID, r3, time.Now())
		if stands() {
			t.Fatal("it stands though it promised to wait")
		}
		time.Sleep(time.Until(o.next))
		if !stands() {
			t.Fatal("it does not stand after the promise has ended")
		}
	})
}

// A group that was found to be led a moment ago loses its leader's broker: the next round is at once, not when it was to be
// looked at again.
func TestLeaderLostAfterRound(t *testing.T) {
	f := New(nil, nil, nil, 1, timing.Settings{}.WithDefaults(), slog.New(slog.DiscardHandler))
	o := &orphan{r: &Replica{Self: r1}}
	round := func(other answer) {
		f.conclude(&asked{o: o, voters: []partition.Replica{r1, r2}, answers: map[partition.Replica]answer{r1: follower(2, 5, false, r2), r2: other}})
	}
	round(answer{state: stateLeader, voter: true, term: 2, leader: r2})
	now := time.Now()
	if o.leaderGone(now); o.next.After(now) {
		t.Errorf("the next round is in %v", o.next.Sub(now))
	}
	round(answer{}) // no replica answers
	if o.leaderGone(now); !o.next.After(now) {
		t.Error("a round that could not decide is repeated without a pause")
	}
}
