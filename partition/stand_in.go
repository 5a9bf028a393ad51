package partition

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// A sleeping partition has no elected leader. One of its replicas, the stand-in, serves in the epoch of the last
// leader. It answers reads from its log, and holds proposals until it has won an election. If its log has not changed
// by then, its leadership continues in the new epoch, and the state machine notices nothing.

// Stand makes a sleeping replica begin or cease to serve as the stand-in. It has no effect while Raft runs or is
// being started.
func (p *Partition) Stand(on bool) {
	if p.Sleeping() == nil || p.sleep.held.Load() == on || p.sleep.starting.Load() {
		return
	}
	p.sleep.mu.Lock()
	defer p.sleep.mu.Unlock()
	at := p.Sleeping()
	if at == nil || p.isClosing() || p.sleep.held.Load() == on {
		return
	}
	if !on || p.failed() != nil {
		p.setLeaderTerm(0)
		return
	}
	p.sleep.presumed.Store(&presumption{at: at})
	p.mu.Lock()
	p.beginLeadership(at.Term)
	p.leader.ready = true // the whole log is applied (rule L3), so no barrier is needed
	p.sleep.held.Store(true)
	p.mu.Unlock()
	p.setLeaderTerm(at.Term)
}

// LeadsSince reports whether this replica is the serving leader, and has been without interruption since it had the
// given epoch. Sleeping and waking raise the epoch, but are no interruption. A replica that stands in twice at the
// same sleep point has the same epoch and the same log both times, and LeadsSince does not tell the two apart. It takes
// no lock.
func (p *Partition) LeadsSince(epoch int32) bool {
	now, ok := p.Leading()
	return ok && epoch >= 0 && p.continues(uint64(epoch), uint64(now))
}

// continues reports whether the leadership that is now in the given term includes the term earlier.
func (p *Partition) continues(earlier, term uint64) bool {
	if earlier == term {
		return true
	}
	first := p.firstTerm.Load()
	return first != 0 && first <= earlier && earlier < term
}

// CheckEpoch compares a client's leader epoch with that of the serving leader, which it returns. Epoch -1 matches any
// epoch, and so does an older epoch since which this replica has led (see LeadsSince). A stand-in also accepts the
// epoch of its appointment.
func (p *Partition) CheckEpoch(asked int32) (int32, error) {
	epoch, err := p.serving()
	if err != nil {
		return -1, err
	}
	if asked >= 0 && (p.continues(uint64(asked), uint64(epoch)) || p.appointedSince(epoch, asked)) {
		return epoch, nil
	}
	return epoch, checkEpoch(asked, epoch)
}

// presumption is what a leader assumes about followers that have not answered since the group slept.
type presumption struct {
	at    *SleepPoint
	until time.Time // when the sleep ended; zero while it lasts
}

// replicaLag is Options.ReplicaLag, extended to the time in which the followers of a sleeping group send nothing. A
// follower that was in sync counts as caught up until the end of the sleep, unless it is down or has failed.
func (p *Partition) replicaLag(r Replica) (lag time.Duration, match uint64, ok bool) {
	lag, match, ok = p.o.ReplicaLag(r)
	if ok {
		return lag, match, true
	}
	pr := p.sleep.presumed.Load()
	if pr == nil || !pr.at.IsInSync(r) || !p.o.Host.Alive(r) || p.o.Host.Failed(r) {
		return lag, match, false
	}
	if !pr.until.IsZero() {
		lag = time.Since(pr.until)
	}
	return lag, max(match, pr.at.Index), true
}

// PresumedInSync reports whether a follower that has not answered since the group slept is assumed to be in sync.
func (p *Partition) PresumedInSync(r Replica) bool {
	if p.sleep.presumed.Load() == nil {
		return false
	}
	if _, _, answered := p.o.ReplicaLag(r); answered {
		return false
	}
	lag, _, ok := p.replicaLag(r)
	return ok && lag <= p.o.ReplicaLagMax
}

// verifyStandIn is VerifyLeader for a stand-in. While the replica sleeps, a majority must confirm its term (rule L2).
// The result again is true if the replica has changed its state meanwhile, so that the caller must start over.
func (p *Partition) verifyStandIn(ctx context.Context) (again bool, err error) {
	changed := p.Changed()
	if !p.sleep.held.Load() {
		return true, nil
	}
	var answer <-chan error
	at := p.Sleeping()
	if at != nil {
		answer = p.o.Host.Confirm(at)
		p.o.Host.SendQuestions()
	}
	select {
	case err := <-answer:
		return p.confirmed(at, err)
	case <-changed:
		return true, nil
	case <-ctx.Done():
		return false, fmt.Errorf("%w: no majority confirmed the term: %w", ErrTimedOut, ctx.Err())
	}
}

// confirmed interprets the result of SleepHost.Confirm, like verifyStandIn.
func (p *Partition) confirmed(at *SleepPoint, result error) (again bool, err error) {
	switch {
	case result == nil:
		return false, nil
	case p.Sleeping() != at: // this replica's own election may have raised the terms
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
		if at := p.Sleeping(); leads && at != nil {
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
			again, err := p.confirmed(c.at, result)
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
