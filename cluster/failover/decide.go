// Package failover elects leaders for partitions and for the controller group. It decides which replica starts an
// election, and when.
package failover

import (
	"github.com/balsa-broker/balsa/partition"
)

// When a partition's Raft group has lost its leader, a broker polls the group's other voters; one such poll is called a
// round. From the answers, the broker decides whether its own replica should start an election (safety rule 17). The
// same answers give the same decision on every broker, so if two replicas survive, one starts an election and the other
// waits.

// answer is the state that a broker reports for one replica.
type answer struct {
	state     replicaState
	voter     bool
	term      uint64
	lastTerm  uint64
	lastIndex uint64
	leader    partition.Replica // the leader that the replica knows; zero if it knows none
	lost      bool              // the replica knows no leader, or considers the leader's broker down
	busy      bool              // the replica is starting, or is saving a term or a vote
}

type replicaState uint8

const (
	stateUnknown replicaState = iota // the replica does not exist or is not open
	stateFollower
	stateCandidate
	stateLeader
)

// verdict is what a replica should do after polling the other voters of its group.
type verdict uint8

const (
	verdictRetry     verdict = iota // too few answers: ask again
	verdictCampaign                 // start an election now
	verdictDefer                    // another replica is better: wait for it, then ask again
	verdictLed                      // the group has a leader
	verdictRestart                  // this replica is a candidate that cannot win: start over if that persists
	verdictCandidate                // an election is in progress: give it time
)

// decide returns the verdict for one group. The slice voters includes self, and its order breaks ties. The map answers
// lacks the voters that did not respond. The argument grace is true while a candidate still has time to win.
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

// isSaving reports whether an election waits for the disk of a running replica.
func isSaving(answers map[partition.Replica]answer) bool {
	for _, a := range answers {
		if a.busy && a.state != stateUnknown {
			return true
		}
	}
	return false
}

// isElecting reports whether a majority of the voters has no leader, and takes part in an election or is starting to.
func isElecting(voters []partition.Replica, answers map[partition.Replica]answer) bool {
	count := 0
	for _, v := range voters {
		if a := answers[v]; a.lost || a.busy {
			count++
		}
	}
	return count > len(voters)/2
}

// isGone reports whether the leader that a replica knows can be ruled out. That is the case if the replica knows no
// leader, or if that leader itself answered that it does not lead.
func isGone(leader partition.Replica, answers map[partition.Replica]answer) bool {
	if leader == (partition.Replica{}) {
		return true
	}
	a, ok := answers[leader]
	return ok && a.state != stateLeader // includes a replica that is not open
}

// better reports whether a's log is more up to date than b's.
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
