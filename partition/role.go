package partition

import "time"

// This file has the changes of the replica's role, and the checks that it is the serving leader.

// Leading reports whether this replica is the serving leader, and its epoch. It takes no lock.
func (p *Partition) Leading() (epoch int32, ok bool) {
	e := p.leading.Load()
	return e, e >= 0 && p.life.failed() == nil && !p.Deposed()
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
	if asked >= 0 && (p.continues(uint64(asked), uint64(epoch)) || p.sleep.appointedSince(epoch, asked)) {
		return epoch, nil
	}
	return epoch, checkEpoch(asked, epoch)
}

func checkEpoch(asked, epoch int32) error {
	switch {
	case asked < 0 || asked == epoch:
		return nil
	case asked < epoch:
		return ErrFencedEpoch
	default:
		return ErrUnknownEpoch
	}
}

// serving returns the leader epoch if this replica is the serving leader, and otherwise the reason why not.
func (p *Partition) serving() (int32, error) {
	if e, ok := p.Leading(); ok && !p.life.isClosing() {
		return e, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.servingLocked(); err != nil {
		return -1, err
	}
	return p.leading.Load(), nil
}

// servingLocked returns nil if this replica is the serving leader, and otherwise the reason. mu must be held.
func (p *Partition) servingLocked() error {
	switch {
	case p.life.isClosing():
		return ErrClosed
	case p.life.failed() != nil:
		return ErrStorage
	case !p.leadership.leads() || p.store.stalled() || p.Deposed():
		return ErrNotLeader
	case p.leading.Load() < 0:
		return ErrLeaderNotReady
	}
	return nil
}

// DeposedPoll is how often a waiting request checks Deposed. No event announces that state, because the replica's
// goroutines may all be blocked on the disk.
const DeposedPoll = time.Second

// Deposed reports whether the other replicas may have elected a new leader while this replica's disk was stalled. Raft
// does not notice such an election, because it is blocked on the disk. The replica counts as deposed until it commits
// an entry again.
func (p *Partition) Deposed() bool {
	return (p.store.stalled() || p.store.stalledEntry.Load() != nil || p.sleep.standInHangs()) && p.quorum.Load() > 1
}

// setLeaderTerm records the term in which this replica leads (0: none), and reports changes to OnLeader in order.
func (p *Partition) setLeaderTerm(term uint64) {
	if p.life.failed() != nil {
		term = 0
	}

	// A change from one term to another ends one leadership, and begins the next.
	p.mu.Lock()
	if p.leadership.leads() && p.leadership.currentTerm() != term {
		p.endLeadership()
	}
	if term != 0 && !p.leadership.leads() {
		p.beginLeadership(term)
	}
	serve := p.leadership.isReady()
	p.mu.Unlock()

	// Announce the changes without the lock. A leader serves only after its barrier (safety rule 16).
	if p.loop.announced && (!serve || uint64(p.loop.announcedEpoch) != term) {
		p.loop.announced = false
		p.notifyChanged()
		p.o.OnLeader(p, false, p.loop.announcedEpoch)
	}
	if serve && !p.loop.announced {
		p.loop.announced, p.loop.announcedEpoch = true, int32(term)
		p.leading.Store(int32(term))
		p.notifyChanged()
		p.o.OnLeader(p, true, int32(term))
	}
}

// endLeadership stops serving, and answers all proposals. mu must be held.
func (p *Partition) endLeadership() {
	p.leading.Store(-1)
	p.leadership.end()
	p.sleep.held.Store(false)
	p.followers.presumed.Store(nil)

	// The next leader may still commit what is in flight, so its outcome is unknown unless Raft never received it.
	cause := ErrNotLeader
	if p.life.failed() != nil { // the loop may get here before failStop has answered the proposals
		cause = ErrStorage
	}
	p.failInflight(0, cause)

	// Only a leader learns how many replicas have a committed proposal.
	for _, o := range p.pipeline.takeAwaitingISR() {
		o.result.Err, o.result.BaseOffset = ErrNotLeader, -1
		o.complete()
	}
	p.newEpoch()
}

// beginLeadership records that this replica leads in the given term. mu must be held.
func (p *Partition) beginLeadership(term uint64) {
	p.leadership.begin(term, p.o.Now())
	p.firstTerm.Store(term)
	p.newEpoch()
}

// leadAsStandIn begins the leadership of a sleeping replica.
func (p *Partition) leadAsStandIn(term uint64) {
	p.mu.Lock()
	p.beginLeadership(term)
	p.leadership.skipBarrier() // the whole log is applied (rule L3), so no barrier is needed
	p.sleep.held.Store(true)
	p.mu.Unlock()
	p.setLeaderTerm(term)
}

// standInAt continues a stand-in's leadership at a later point, before which only configurations were logged.
func (p *Partition) standInAt(at *SleepPoint) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.followers.presumed.Store(&presumption{at: at})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.life.failed() == nil {
		p.leadership.continueIn(at.Term)
		p.loop.announcedEpoch = int32(at.Term)
		p.leading.Store(int32(at.Term))
	}
}

// resume continues a stand-in's leadership in a new term, and submits the held proposals in order. It needs no barrier
// (safety rule 16), because all entries of earlier terms are applied.
func (p *Partition) resume(at *SleepPoint, term uint64) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	now := time.Now()
	p.followers.presumed.Store(&presumption{at: at, until: now})
	p.mu.Lock()
	p.leadership.continueIn(term)
	p.pipeline.renumber(term)
	p.wakeup.signal()
	held := p.pipeline.takeWaiting(now)
	p.leading.Store(int32(term))
	p.sleep.held.Store(false)
	p.mu.Unlock()
	p.loop.announcedEpoch = int32(term)
	p.submitRound(held)
	p.o.Host.Resumed(p, int32(term))
	p.notifyChanged()
}
