package partition

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// OpenUnwritten returns a sleeping replica of a new partition, without touching the disk. The replica creates its
// directory when it first wakes. o.Host must be set, and o.Bootstrap must be a list for which UnwrittenPoint is not
// nil. The caller must know that the replica has never had a directory or votes (rule L4).
func OpenUnwritten(o Options) *Partition {
	p := newPartition(o)
	p.identity = identity{topicID: o.TopicID, partition: o.ID, self: o.Self}
	p.loop.mark = &hwFile{fsys: o.FS, dir: o.Dir}
	p.log = segment.New(p.segmentOptions())
	p.log.OnRoll(p.rolled)
	p.quorum.Store(int32(len(o.Bootstrap)/2 + 1))
	p.sleep.point.Store(UnwrittenPoint(o.Bootstrap))
	p.sleep.unwritten.Store(true)
	p.sleep.phase.Store(phaseAsleep)
	return p
}

// Unwritten reports whether the replica has no directory yet.
func (p *Partition) Unwritten() bool { return p.sleep.unwritten.Load() }

// create writes the directory of an unwritten replica, with the initial configuration.
func (p *Partition) create() error {
	err := p.o.Host.Create(func() error {
		if err := vfs.MakeDir(p.o.FS, p.o.Dir); err != nil {
			return err
		}
		if err := writeIdentity(p.o.FS, p.o.Dir, p.identity); err != nil {
			return err
		}
		if err := p.bootstrap(); err != nil {
			return err
		}
		return p.log.Sync()
	})
	if err == nil {
		p.hasConf.Store(true)
		p.sleep.unwritten.Store(false)
	}
	return err
}

// Start starts Raft on a sleeping replica, and reports whether it did. The replica begins as a follower without a
// leader. A failure stops the replica (see Err).
func (p *Partition) Start() bool {
	p.sleep.mu.Lock()
	defer p.sleep.mu.Unlock()
	if p.Sleeping() == nil || p.isClosing() || p.failed() != nil {
		return false
	}
	p.sleep.starting.Store(true)
	defer p.sleep.starting.Store(false)
	var err error
	if p.Unwritten() {
		p.sleep.creating.Begin()
		err = p.create()
		p.sleep.creating.End()
	} else {
		err = p.log.CheckSizes() // a replica that has lost entries must not vote (safety rule 12)
	}
	if err == nil {
		err = p.startRaft()
	}
	if err != nil {
		p.failStop(fmt.Errorf("wake: %w", err))
		return false
	}
	p.sleep.idleIndex = 0
	p.mu.Lock()
	p.sleep.polledTerm, p.sleep.polledAt = p.sleep.point.Load().Term, time.Now()
	p.sleep.electingAt = p.sleep.polledAt
	p.mu.Unlock()
	p.setPhase(phaseRunning)
	p.o.Host.Started()
	p.life.loop.Go(p.run)
	return true
}

// StartLimit is the time after which the start of a sleeping replica is considered hung. A start can need ten syncs.
func (t Timing) StartLimit() time.Duration { return 3 * t.Heartbeat }

// standInHangs reports whether this replica is a stand-in whose disk hangs. The others replace it, but Stand has no
// effect while the replica is stuck in waking or in falling asleep.
func (p *Partition) standInHangs() bool {
	if !p.sleep.held.Load() {
		return false
	}
	return (p.o.DiskHung != nil && p.o.DiskHung.Load()) || p.sleep.creating.Longer(p.o.Timing.StartLimit())
}

// requestWake asks the host to wake a stand-in, unless Raft already runs.
func (p *Partition) requestWake() {
	if p.sleep.phase.Load() != phaseRunning {
		p.o.Host.Wake()
	}
}

// wakeForLaggards is called when an append is rejected for lack of replicas. It wakes a sleeping group in which a live
// voter lags, so that the voter need not wait for its turn to catch up.
func (p *Partition) wakeForLaggards() {
	at := p.Sleeping()
	if at == nil || !p.sleep.held.Load() {
		return
	}
	if slices.ContainsFunc(at.Voters, func(v Replica) bool { return !at.IsInSync(v) && p.o.Host.Alive(v) }) {
		p.requestWake()
	}
}

// Wake returns when this replica is the elected leader of the partition. It wakes the partition if necessary.
func (p *Partition) Wake(ctx context.Context) error {
	for {
		changed := p.Changed()
		if _, err := p.serving(); err != nil || !p.sleep.held.Load() {
			return err
		}
		p.requestWake()
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the partition is being woken: %w", ErrTimedOut, ctx.Err())
		}
	}
}

// ElectionContinues records that a majority of the voters has answered, and has no leader. A stand-in then holds its
// proposals for another leader lease.
func (p *Partition) ElectionContinues() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sleep.electingAt = time.Now()
}

// awaitElection is called by the loop. It resumes the leadership of a stand-in that has won the election, and ends the
// leadership of one that has lost it or has not heard from a majority for a leader lease. While the election is open,
// it returns the remaining time. Otherwise it returns 0.
func (p *Partition) awaitElection() time.Duration {
	if !p.sleep.held.Load() {
		return 0
	}
	r, at := p.Raft(), p.sleep.point.Load()
	_, leader := r.LeaderWithID()
	lost := p.log.LastIndex() > at.Index || (leader != "" && leader != p.o.Self.ServerID())
	term := leadingTerm(r) // read after the log, which this replica's own victory makes longer
	p.mu.Lock()
	left := p.o.Timing.Lease - time.Since(p.sleep.electingAt)
	p.mu.Unlock()
	switch {
	case p.failed() != nil:
	case term != 0 && p.unchangedUntil(at, term):
		p.resume(at, term)
		return 0
	case term == 0 && !lost && left > 0:
		return left
	}
	p.setLeaderTerm(0)
	return 0
}

// unchangedUntil reports whether the log still ended at a point when this replica won the election of the given term.
// A leader has all committed entries, so no other leader has committed anything since the point.
func (p *Partition) unchangedUntil(at *SleepPoint, term uint64) bool {
	if p.log.LastIndex() <= at.Index {
		return true
	}
	next, ok := p.log.Term(at.Index + 1)
	return ok && next == term
}

// resume continues a stand-in's leadership in a new term, and submits the held proposals in order. It needs no barrier
// (safety rule 16), because all entries of earlier terms are applied.
func (p *Partition) resume(at *SleepPoint, term uint64) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	now := time.Now()
	p.sleep.presumed.Store(&presumption{at: at, until: now})
	p.mu.Lock()
	p.leader.term = term
	p.newEpoch()
	for _, o := range p.leader.inflight {
		o.ticket.term, o.ticket.epoch, o.ticket.n = term, p.leader.epoch, p.leader.nextTicket
		p.leader.nextTicket++
	}
	held := p.leader.takeWaiting(now)
	p.leading.Store(int32(term))
	p.sleep.held.Store(false)
	p.mu.Unlock()
	p.loop.announcedEpoch = int32(term)
	p.submitRound(held)
	p.o.Host.Resumed(p, int32(term))
	p.notifyChanged()
}
