package partition

import "cmp"

// This file has the leader epochs that clients may name although they are not the current Raft term
// (docs/design/sleep.md).

// appointedSince reports whether the replica sleeps or has slept in a term, and a stand-in was then appointed with the
// given epoch. No record has such an epoch unless an election confirms it.
func (s *Sleep) appointedSince(term, epoch int32) bool {
	return epoch > term && s.SleptIn(term) && s.o.AppointedEpoch != nil && epoch <= s.o.AppointedEpoch()
}

// OnlyWokenSince reports whether every election from an earlier epoch up to the given term has continued this replica's
// log at a sleep point. A reader that names the earlier epoch has then missed no truncation (rule E4).
func (s *Sleep) OnlyWokenSince(earlier, term int32) bool {
	at := s.point.Load()
	if at == nil || earlier < 0 || uint64(earlier) < cmp.Or(s.firstSleep.Load(), at.Term) {
		return false
	}
	return uint64(term) == at.Term || s.unchangedUntil(at, uint64(term))
}

// noteSleep updates firstSleep. It must be called before the new point is stored.
func (s *Sleep) noteSleep(at *SleepPoint) {
	first := at.Term
	if before := s.point.Load(); before != nil && s.endsAt(at) && s.unchangedUntil(before, at.Term) {
		first = cmp.Or(s.firstSleep.Load(), before.Term)
	}
	s.firstSleep.Store(first)
}
