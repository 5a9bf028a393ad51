package partition

import (
	"fmt"
	"slices"
	"time"
)

// This file has the way into sleep, and wake.go has the way out.

const (
	// minEarlyIdle is how long a leader must be idle before Early takes effect.
	minEarlyIdle = time.Second
	// minSleepRetry is the shortest pause after an idle leader could not fall asleep.
	minSleepRetry = 10 * time.Millisecond
	// maxSleepReplay is the amount of log, in bytes, above which a replica writes a checkpoint when it falls asleep. A
	// replay of less takes about as long as the syncs of a checkpoint.
	maxSleepReplay = 1 << 20
)

// SleptIn reports whether the replica has slept in the given epoch, so that the epoch has no elected leader any more.
func (s *Sleep) SleptIn(epoch int32) bool {
	at := s.point.Load()
	return at != nil && at.Term == uint64(epoch)
}

// IdleSince returns when the log of a running replica last grew. The time is up to a second late.
func (s *Sleep) IdleSince() time.Time { return time.Unix(0, s.idleSince.Load()) }

// Early makes an idle leader fall asleep without waiting for SleepHost.SleepAfter. The next append cancels it. The
// result is false if it was already requested.
func (s *Sleep) Early() bool {
	if s.early.Swap(true) {
		return false
	}
	s.wakeup.signal()
	return true
}

// Follow tells a running follower that the leader has fallen asleep at a point. The follower falls asleep too
// if its term matches the point, and its log does too or cannot for lack of disk space. It does not block.
func (s *Sleep) Follow(at *SleepPoint) {
	s.mu.Lock()
	s.told = at
	s.mu.Unlock()
	s.wakeup.signal()
}

// Polled tells the replica that another voter has asked for its state. If that voter is this replica's leader, or if
// there is no leader, a request for a vote may follow. For a while, the replica then does not fall asleep at the
// present end of its log, because a sleeping replica does not vote. The result is false if the replica already sleeps
// or is falling asleep.
func (s *Sleep) Polled(by Replica) (running bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.group.Raft()
	if r == nil || s.phase.Load() != phaseRunning {
		return false
	}
	if _, leader := r.LeaderWithID(); leader == "" || leader == by.ServerID() {
		s.polledTerm, _ = s.log.Term(s.log.LastIndex())
		if s.reserve.lacksRejected() {
			s.polledTerm = r.CurrentTerm()
		}
		s.polledAt = time.Now()
	}
	return true
}

// sleepIfDue is called by the loop, which must end if the replica has fallen asleep. Otherwise the result wait is the
// time until the next call.
func (s *Sleep) sleepIfDue() (wait time.Duration, asleep bool) {
	if s.o.Host == nil || s.life.failed() != nil {
		return reconcileEvery, false
	}
	now := time.Now()
	if last := s.log.LastIndex(); last != s.idleIndex {
		s.idleIndex = last
		s.idleSince.Store(now.UnixNano())
		s.early.Store(false)
	}
	if epoch, leads := s.replica.Leading(); leads {
		return s.sleepAsLeader(uint64(epoch), now.Sub(s.IdleSince()))
	}
	s.mu.Lock()
	if at := s.told; at != nil && (!s.maySleepAt(at) || s.group.Raft().CurrentTerm() != at.Term) {
		s.told = nil
	}
	at := s.told
	wait = s.pollWaitLocked(at)
	s.mu.Unlock()
	switch {
	case at == nil:
		return reconcileEvery, false
	case wait > 0:
		return wait, false
	}
	return fenceEvery, s.fallAsleep(at, false)
}

// maySleepAt reports whether the log allows this replica to sleep at a point. A follower that rejects records sleeps
// with a shorter log, if the point does not count it as in sync.
func (s *Sleep) maySleepAt(at *SleepPoint) bool {
	return s.endsAt(at) || (s.reserve.lacksRejected() && !at.IsInSync(s.o.Self))
}

// pollWaitLocked returns how long a poll still keeps this follower from falling asleep at a point, which may be nil.
func (s *Sleep) pollWaitLocked(at *SleepPoint) time.Duration {
	if at == nil || s.polledTerm < at.Term {
		return 0
	}
	return s.o.Timing.Lease - time.Since(s.polledAt)
}

func (s *Sleep) sleepAsLeader(term uint64, idle time.Duration) (wait time.Duration, asleep bool) {
	after := s.o.Host.SleepAfter()
	if after <= 0 || s.standsIn() {
		return reconcileEvery, false
	}
	if s.early.Load() {
		after = min(after, minEarlyIdle)
	}
	if idle < after {
		return after - idle, false
	}
	at := s.idlePoint(term)
	return max(idle/4, minSleepRetry), at != nil && s.fallAsleep(at, true)
}

// idlePoint returns the point at which this leader may fall asleep, or nil if the group still has work to do.
func (s *Sleep) idlePoint(term uint64) *SleepPoint {
	last := s.idleIndex
	voters, learners := s.replica.members()
	if s.group.Committed() < last || len(learners) > 0 || len(voters) > maxSleepVoters || !s.o.Host.MaySleep(voters) {
		return nil
	}
	at := &SleepPoint{Term: term, Index: last, Leader: s.o.Self.Node, Voters: slices.Clip(voters)}
	for i, v := range voters {
		_, match, _ := s.o.ReplicaLag(v)
		switch {
		case v == s.o.Self || match >= last:
			at.InSync |= 1 << i
		case s.followers.rejectsForSpace(v): // it wakes the group when it has space
		case s.o.Host.Alive(v):
			return nil // the follower is catching up, or has failed and must be replaced (rule L6)
		}
	}
	if s.life.proposing.Load() || (s.deletesSettled() && s.log.EndsWithin(s.replica.LogStart(), s.ledgerStart())) {
		return nil
	}
	for _, rider := range []any{s.o.Machine, s.o.Shares} {
		if sleeper, ok := rider.(Sleeper); ok && !sleeper.MaySleep() {
			return nil
		}
	}
	return at
}

// fallAsleep stops Raft at a point, and reports whether the replica now sleeps. A leader stays the serving leader, as a
// stand-in.
func (s *Sleep) fallAsleep(at *SleepPoint, leads bool) bool {
	s.transition.Lock()
	defer s.transition.Unlock()
	if !s.beginStopping(at, leads) {
		return false
	}
	// A Raft instance never resumes the leadership of an earlier instance, so the term is over now (rule L1).
	g := s.group.running.Load()
	g.stop()
	if g.raft.CurrentTerm() != at.Term || !s.maySleepAt(at) { // a vote or a change of members came first
		s.replica.setLeaderTerm(0)
		if err := s.replica.startRaft(); err != nil {
			s.life.failStop(err)
		}
		s.enter(phaseRunning)
		s.replica.notifyChanged()
		return false
	}
	s.noteSleep(at)
	s.point.Store(at)
	if leads {
		s.followers.presumed.Store(&presumption{at: at})
	}
	s.group.running.Store(nil)
	if err := s.replica.rest(at); err != nil {
		s.life.failStop(fmt.Errorf("fall asleep at entry %d: %w", at.Index, err))
	}
	s.enter(phaseAsleep)
	s.replica.notifyChanged()
	s.o.Host.Slept(at)
	return true
}

// beginStopping enters phaseStopping, unless the replica has become busy.
func (s *Sleep) beginStopping(at *SleepPoint, leads bool) bool {
	return s.replica.whileIdle(at.Term, leads, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.maySleepAt(at) || (!leads && s.pollWaitLocked(at) > 0) {
			return false
		}
		s.told = nil
		s.held.Store(leads)
		s.enter(phaseStopping)
		return true
	})
}
