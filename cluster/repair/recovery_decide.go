package repair

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// recoveryDecision is what to do about a partition whose replicas may have lost entries in a power loss. The same
// reports give the same decision on every broker.
type recoveryDecision struct {
	do      recoveryAction
	missing []meta.Replica // replicas that did not report and may return
	// best is the replica with the most recent log, by last term and then last index. It is zero if all logs are empty.
	best meta.Replica
	last meta.LogEnd // the end of the best replica's log
	term uint64      // higher than every reported term
	loss meta.Loss   // what a recovery from the best log would lose; At is not set
}

type recoveryAction uint8

const (
	recoveryWait    recoveryAction = iota // a missing replica may have a longer log
	recoveryElect                         // voters with intact logs can elect a leader, so wait for them
	recoveryReplace                       // a leader and a majority have intact logs, so replace the other replicas
	recoveryChoose                        // all replicas reported and none can be elected, so use the best log
)

// termMargin is added to the term if some replicas did not report, because they may have seen a higher term.
const termMargin = 1000

// present returns the replicas of a partition that may still respond. That includes a replica on a replaced disk,
// because the disk may return. All other replicas are lost permanently, and their IDs are never reused.
func present(img *meta.Image, p *meta.Partition) []meta.Replica {
	return slices.DeleteFunc(slices.Concat(p.Replicas, p.Removing), func(r meta.Replica) bool {
		return img.Brokers[r.Node] == nil || r.Incarnation == 0
	})
}

// decideRecovery decides how to recover a partition. The argument present lists the replicas that may still respond,
// and heard holds their reports by replica ID.
func decideRecovery(present []meta.Replica, heard map[uint64]replica.Report) recoveryDecision {
	j := recoveryDecision{do: recoveryChoose, loss: meta.Loss{Known: -1}}
	elect, lead := false, false
	for _, r := range present {
		s := heard[r.ID]
		if s.State == replica.ReportNone {
			j.missing = append(j.missing, r)
			continue
		}
		j.term = max(j.term, s.Term+1)
		j.loss.Known = max(j.loss.Known, s.Known)
		if b := heard[j.best.ID]; s.LastIndex > 0 &&
			(j.best.ID == 0 || b.End().Before(s.End()) || b.End() == s.End() && s.Clean() && !b.Clean()) {
			j.best = r
		}
		// Only a voter's configuration is used, because a learner that is catching up has an outdated one.
		votes := slices.ContainsFunc(s.Voters, func(v partition.Replica) bool { return v.ID == r.ID })
		if votes && s.Clean() && cleanMajority(s.Voters, heard) {
			elect = true
			lead = lead || s.State == replica.ReportLeader
		}
	}
	b := heard[j.best.ID]
	j.last = b.End()
	j.loss.Node, j.loss.Replica, j.loss.LogEnd, j.loss.Unheard = j.best.Node, j.best.ID, b.LogEnd, int32(len(j.missing))
	j.loss.Since = durableBefore(b.Voters, heard)
	if len(j.missing) > 0 {
		j.term += termMargin
	}
	switch {
	case lead:
		j.do = recoveryReplace
	case elect:
		j.do = recoveryElect
	case len(j.missing) > 0 || j.best.ID == 0:
		j.do = recoveryWait
	}
	return j
}

func cleanMajority(voters []partition.Replica, heard map[uint64]replica.Report) bool {
	n := 0
	for _, v := range voters {
		if heard[v.ID].Clean() {
			n++
		}
	}
	return n > len(voters)/2
}

// durableBefore returns a time, in Unix milliseconds, such that the best log contains every entry that was acknowledged
// earlier. It returns 0 if no such time is known.
//
// An acknowledged entry was stored by a majority, which includes a voter that has reported. That voter synced
// everything that it stored before its Flushed time, and the best log is at least as long as that voter's log.
func durableBefore(voters []partition.Replica, heard map[uint64]replica.Report) int64 {
	since, n := int64(0), 0
	for _, v := range voters {
		s, ok := heard[v.ID]
		if !ok || s.State == replica.ReportNone {
			continue
		}
		if s.Flushed.IsZero() {
			return 0
		}
		if ms := s.Flushed.UnixMilli(); n == 0 || ms < since {
			since = ms
		}
		n++
	}
	if n+len(voters)/2+1 <= len(voters) {
		return 0 // the voters that did not report could form a majority
	}
	return since
}
