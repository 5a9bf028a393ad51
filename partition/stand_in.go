package partition

import (
	"context"
	"fmt"
	"sync"
)

// A sleeping partition has no elected leader. One of its replicas, the stand-in, serves in the epoch of the last
// leader. It answers reads from its log, and holds proposals until it has won an election. If its log has not changed
// by then, its leadership continues in the new epoch, and the state machine notices nothing.

// Stand makes a sleeping replica begin or cease to serve as the stand-in. It has no effect while Raft runs or is
// being started, or while the replica writes a step of a VoterChange.
func (s *Sleep) Stand(on bool) {
	if s.phase.Load() != phaseAsleep || s.standsIn() == on {
		return
	}
	if !s.Changing() {
		s.transition.Lock()
	} else if !s.transition.TryLock() {
		return
	}
	defer s.transition.Unlock()
	at := s.Point()
	if at == nil || s.life.isClosing() || s.standsIn() == on {
		return
	}
	if !on || s.life.failed() != nil {
		s.replica.setLeaderTerm(0)
		return
	}
	s.followers.presumed.Store(&presumption{at: at})
	s.replica.leadAsStandIn(at.Term)
}

// verifyStandIn is VerifyLeader for a stand-in. While the replica sleeps, a majority must confirm its term (rule L2).
// The result again is true if the replica has changed its state meanwhile, so that the caller must start over.
func (s *Sleep) verifyStandIn(ctx context.Context) (again bool, err error) {
	changed := s.replica.Changed()
	if !s.standsIn() {
		return true, nil
	}
	var answer <-chan error
	at := s.Point()
	if at != nil {
		answer = s.o.Host.Confirm(at)
		s.o.Host.SendQuestions()
	}
	select {
	case err := <-answer:
		return s.confirmed(at, err)
	case <-changed:
		return true, nil
	case <-ctx.Done():
		return false, fmt.Errorf("%w: no majority confirmed the term: %w", ErrTimedOut, ctx.Err())
	}
}

// confirmed interprets the result of SleepHost.Confirm, like verifyStandIn.
func (s *Sleep) confirmed(at *SleepPoint, result error) (again bool, err error) {
	switch {
	case result == nil:
		return false, nil
	case !s.awaitChange(): // only an election can end a change of the voters that does not proceed
		s.requestWake()
		return false, fmt.Errorf("%w: %w", ErrNotLeader, result)
	case s.Point() != at: // this replica's own election, or a change of the voters, may have raised the terms
		return true, nil
	}
	return false, fmt.Errorf("%w: %w", ErrNotLeader, result)
}

// VerifyLeaders is VerifyLeader for many partitions of one broker. It returns one error for each partition. The
// sleeping partitions share one request to each other broker.
func VerifyLeaders(ctx context.Context, partitions []*Partition) []error {
	type check struct {
		i      int
		epoch  int32
		at     *SleepPoint
		answer <-chan error
	}
	errs := make([]error, len(partitions))
	var checks []check
	var others sync.WaitGroup
	verifyAlone := func(i int) { others.Go(func() { errs[i] = partitions[i].VerifyLeader(ctx) }) }
	for i, p := range partitions {
		epoch, leads := p.Leading()
		if at := p.sleep.Point(); leads && at != nil {
			checks = append(checks, check{i, epoch, at, p.o.Host.Confirm(at)})
		} else {
			verifyAlone(i)
		}
	}
	if len(checks) > 0 {
		partitions[checks[0].i].o.Host.SendQuestions()
	}
	for _, c := range checks {
		p := partitions[c.i]
		select {
		case result := <-c.answer:
			again, err := p.sleep.confirmed(c.at, result)
			switch {
			case again:
				verifyAlone(c.i)
			case err == nil && !p.LeadsSince(c.epoch):
				errs[c.i] = ErrNotLeader
			default:
				errs[c.i] = err
			}
		case <-ctx.Done():
			errs[c.i] = fmt.Errorf("%w: no majority confirmed the term: %w", ErrTimedOut, ctx.Err())
		}
	}
	others.Wait()
	return errs
}
