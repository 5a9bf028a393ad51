// Package failover finds leaders for partitions that have none. It decides which replica stands for election, and when.
package failover

import (
	"github.com/balsa-broker/balsa/partition"
)

// A round asks the other voters of groups that lost their leader, and decides for each group whether this broker's replica stands for
// election now (safety rule 17). The decision is a pure function. The same answers give the same verdict on every broker, so of two
// survivors one stands and the other waits.

// answer is what a broker says about one replica of a group.
type answer struct {
	state     replicaState
	voter     bool
	term      uint64
	lastTerm  uint64
	lastIndex uint64
	leader    partition.Replica // as its Raft knows it; zero: none
	lost      bool              // it knows no leader, or its broker holds the leader's for gone
}

type replicaState uint8

const (
	stateUnknown replicaState = iota // no such replica here, or it is not open: no answer
	stateFollower
	stateCandidate
	stateLeader
)

// verdict of a round for one group.
type verdict uint8

const (
	verdictRetry     verdict = iota // too few answers: ask again
	verdictCampaign                 // stand for election now
	verdictDefer                    // another replica is better: wait for it, then ask again
	verdictLed                      // there is a leader
	verdictRestart                  // this replica is a candidate that does not win: make it a follower again
	verdictCandidate                // a replica is a candidate, and has time to win
)

// decide returns the verdict for one group. voters has self among them, in the order that breaks ties. Voters that did not answer are
// missing in answers. grace says that a candidate still has time to win.
func decide(self partition.Replica, voters []partition.Replica, answers map[partition.Replica]answer, grace bool) verdict {
	me, ok := answers[self]
	if !ok || me.state == stateUnknown {
		return verdictRetry
	}
	if me.state == stateLeader {
		return verdictLed
	}
	if !me.voter {
		return verdictRetry // a learner waits for the voters
	}
	lost, candidate := 0, false
	for _, v := range voters {
		a, ok := answers[v]
		if !ok || a.state == stateUnknown {
			continue
		}
		if a.state == stateLeader && a.term >= me.term {
			return verdictLed
		}
		if a.state == stateCandidate && v != self {
			candidate = true
		}
		if a.state != stateLeader && (a.lost || isGone(a.leader, answers)) {
			lost++
		}
	}
	if lost < len(voters)/2+1 {
		return verdictRetry
	}
	if grace && (candidate || me.state == stateCandidate) {
		return verdictCandidate
	}
	best := self
	for _, v := range voters {
		a, ok := answers[v]
		if !ok || a.state == stateUnknown || !a.voter || v == best {
			continue
		}
		if b := answers[best]; better(a, b) || !better(b, a) && before(v, best, voters) {
			best = v
		}
	}
	switch {
	case best != self:
		return verdictDefer
	case me.state == stateCandidate:
		return verdictRestart
	}
	return verdictCampaign
}

// isGone says that the leader which a replica believes in does not lead: there is none, or it answered this round otherwise.
func isGone(leader partition.Replica, answers map[partition.Replica]answer) bool {
	if leader == (partition.Replica{}) {
		return true
	}
	a, ok := answers[leader]
	return ok && a.state != stateLeader // a broker that answers without having the replica open does not lead either
}

// better says that a's log is ahead of b's.
func better(a, b answer) bool {
	if a.lastTerm != b.lastTerm {
		return a.lastTerm > b.lastTerm
	}
	return a.lastIndex > b.lastIndex
}

func before(a, b partition.Replica, order []partition.Replica) bool {
	for _, v := range order {
		if v == a {
			return true
		}
		if v == b {
			return false
		}
	}
	return false
}
