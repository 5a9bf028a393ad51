package partition

import "cmp"

// This file has the leader epochs that clients may name although they are not the current Raft term
// (docs/design/epochs.md).

// appointedSince reports whether the replica sleeps or has slept in a term, and a stand-in was then appointed with the
// given epoch. No record has such an epoch unless an election confirms it.
func (p *Partition) appointedSince(term, epoch int32) bool {
	return epoch > term && p.SleptIn(term) && p.o.AppointedEpoch != nil && epoch <= p.o.AppointedEpoch()
}

// OnlyWokenSince reports whether every election from an earlier epoch up to the given term has continued this replica's
// log at a sleep point. A reader that names the earlier epoch has then missed no truncation (rule E4).
func (p *Partition) OnlyWokenSince(earlier, term int32) bool {
	at := p.sleep.point.Load()
	if at == nil || earlier < 0 || uint64(earlier) < cmp.Or(p.sleep.firstSleep.Load(), at.Term) {
		return false
	}
	return uint64(term) == at.Term || p.unchangedUntil(at, uint64(term))
}

// noteSleep updates sleepState.firstSleep. It must be called before the new point is stored.
func (p *Partition) noteSleep(at *SleepPoint) {
	first := at.Term
	if before := p.sleep.point.Load(); before != nil && p.endsAt(at) && p.unchangedUntil(before, at.Term) {
		first = cmp.Or(p.sleep.firstSleep.Load(), before.Term)
	}
	p.sleep.firstSleep.Store(first)
}
