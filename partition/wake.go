package partition

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Unwritten reports whether the replica has no directory yet.
func (s *Sleep) Unwritten() bool { return s.integrity.unwritten.Load() }

// ensureFiles must succeed before a sleeping replica votes. It writes the directory of an unwritten replica, with the
// initial configuration. transition must be held.
func (s *Sleep) ensureFiles() error {
	if !s.Unwritten() {
		return s.log.CheckSizes() // a replica that has lost entries must not vote (safety rule 12)
	}
	s.creating.Begin()
	defer s.creating.End()
	err := s.o.Host.Create(s.integrity.createFiles)
	if err == nil {
		s.group.hasConf.Store(true)
		s.integrity.unwritten.Store(false)
	}
	return err
}

// Start starts Raft on a sleeping replica, and reports whether it did. The replica begins as a follower without a
// leader. A failure stops the replica (see Err).
func (s *Sleep) Start() bool {
	if s.standsIn() {
		s.awaitChange()
	}
	s.transition.Lock()
	defer s.transition.Unlock()
	if s.Point() == nil || s.life.isClosing() || s.life.failed() != nil {
		return false
	}
	s.enter(phaseStarting)
	s.endBallot()
	err := s.ensureFiles()
	if err == nil {
		err = s.replica.startRaft()
	}
	if err != nil {
		s.life.failStop(fmt.Errorf("wake: %w", err))
		s.enter(phaseAsleep)
		return false
	}
	s.idleIndex = 0
	s.mu.Lock()
	s.polledTerm, s.polledAt = s.point.Load().Term, time.Now()
	s.electingAt = s.polledAt
	s.mu.Unlock()
	s.enter(phaseRunning)
	s.replica.notifyChanged()
	s.o.Host.Started()
	s.life.loop.Go(s.replica.run)
	return true
}

// standInHangs reports whether this replica is a stand-in whose disk hangs. The others replace it, but Stand has no
// effect while the replica is stuck in waking or in falling asleep.
func (s *Sleep) standInHangs() bool {
	if !s.standsIn() {
		return false
	}
	return (s.o.DiskHung != nil && s.o.DiskHung.Load()) || s.creating.Longer(s.o.Timing.StartLimit())
}

// requestWake asks the host to wake a stand-in, unless Raft already runs.
func (s *Sleep) requestWake() {
	if s.phase.Load() != phaseRunning {
		s.o.Host.Wake()
	}
}

// wakeForLaggards is called when an append is rejected for lack of replicas. It wakes a sleeping group in which a live
// voter lags, so that the voter need not wait for its turn to catch up.
func (s *Sleep) wakeForLaggards() {
	at := s.Point()
	if at == nil || !s.standsIn() {
		return
	}
	if slices.ContainsFunc(at.Voters, func(v Replica) bool { return !at.IsInSync(v) && s.o.Host.Alive(v) }) {
		s.requestWake()
	}
}

// Wake returns when this replica is the elected leader of the partition. It wakes the partition if necessary.
func (s *Sleep) Wake(ctx context.Context) error {
	for {
		changed := s.replica.Changed()
		if _, err := s.replica.serving(); err != nil || !s.standsIn() {
			return err
		}
		s.requestWake()
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the partition is being woken: %w", ErrTimedOut, ctx.Err())
		}
	}
}

// ElectionContinues records that a majority of the voters has answered, and has no leader. A stand-in then holds its
// proposals for another leader lease.
func (s *Sleep) ElectionContinues() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.electingAt = time.Now()
}

// awaitElection is called by the loop. It resumes the leadership of a stand-in that has won the election, and ends the
// leadership of one that has lost it or has not heard from a majority for a leader lease. While the election is open,
// it returns the remaining time. Otherwise it returns 0.
func (s *Sleep) awaitElection() time.Duration {
	if !s.standsIn() {
		return 0
	}
	r, at := s.group.Raft(), s.point.Load()
	_, leader := r.LeaderWithID()
	lost := s.log.LastIndex() > at.Index || (leader != "" && leader != s.o.Self.ServerID())
	term := leadingTerm(r) // read after the log, which this replica's own victory makes longer
	s.mu.Lock()
	left := s.o.Timing.Lease - time.Since(s.electingAt)
	s.mu.Unlock()
	switch {
	case s.life.failed() != nil:
	case term != 0 && s.unchangedUntil(at, term):
		s.replica.resume(at, term)
		return 0
	case term == 0 && !lost && left > 0:
		return left
	}
	s.replica.setLeaderTerm(0)
	return 0
}
