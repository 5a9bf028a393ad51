package partition

import (
	"errors"

	"github.com/balsa-broker/balsa/segment"
)

// This file has what the core of a replica does for Sleep.

// whileIdle returns false if the replica is busy, or does not have the given role in the term. Otherwise it returns the
// result of stop, during which no proposal, leadership check or change of the role can begin.
func (p *Partition) whileIdle(term uint64, leads bool, stop func() bool) bool {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.verify.mu.Lock()
	defer p.verify.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	role, busy := &p.leadership, p.pipeline.isBroken() || p.pipeline.hasUnanswered()
	switch {
	case p.life.isClosing() || p.group.restarting() || p.verify.running != nil:
		return false
	case leads && (role.currentTerm() != term || role.isPaused() || busy):
		return false
	case !leads && role.leads(), !stop():
		return false
	}
	p.pipeline.shrink()
	return true
}

// idle reports whether the replica sleeps, and is not being woken.
func (p *Partition) idle() bool { return p.sleep.phase.Load() == phaseAsleep }

// appendDurably appends an entry to the log of a sleeping replica, which syncs every append.
func (p *Partition) appendDurably(e segment.NewEntry) error {
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	return p.life.checkWriteError(p.log.Append([]segment.NewEntry{e}))
}

// rest applies the whole log, makes it durable, and then saves the point (rule L3). Raft must be stopped. A follower
// that lacks entries neither applies nor saves anything, because the end of its log may not be committed.
func (p *Partition) rest(at *SleepPoint) error {
	complete := p.endsAt(at)
	if complete {
		if err := p.applyUpTo(at.Index); err != nil {
			return err
		}
	}
	if err := p.releaseFiles(); err != nil {
		return err
	}
	if !p.sleep.Changing() { // no record was committed, and the point itself says how far the log is durable
		p.marks.save(false)
	}
	p.marks.syncing = false
	if complete {
		if err := p.o.Votes.Set([]byte(keyAsleep), at.Append([]byte{asleepVersion})); err != nil {
			return err
		}
	}
	p.reserve.rejected.Store(nil)
	p.store.stalledEntry.Store(nil)
	p.store.mu.Lock()
	p.store.scratch = nil
	p.store.mu.Unlock()
	p.verify.acks.forget()
	p.shrink()
	return nil
}

// applyUpTo applies the committed entries that Raft has not passed to the FSM. A follower learns of the last commit
// only with a delay. If a restart would have much to replay, applyUpTo also writes a checkpoint.
func (p *Partition) applyUpTo(index uint64) error {
	p.applier.lock()
	defer p.applier.unlock()
	if p.applied.Load() < index {
		if err := p.applier.replay(index); err != nil {
			return err
		}
	}
	if err := p.log.Sync(); err != nil {
		return err
	}
	p.applier.captureForSleep(index)
	if id, changed := p.integrity.dropEmptyOK(); changed {
		return writeIdentity(p.o.FS, p.o.Dir, id)
	}
	return nil
}

// releaseFiles deletes the segments below the log start, and closes the log's files.
func (p *Partition) releaseFiles() error {
	for start := int64(-1); start != p.fileStart.Load(); {
		start = p.fileStart.Load()
		p.retention.deleteSegments()
	}
	err := p.log.Suspend()
	if err != nil && !errors.Is(err, segment.ErrFailed) && p.log.Durable(p.log.LastIndex()) {
		// Only the record of a clean shutdown is missing, for example on a full disk.
		p.logger.Warn("cannot record that the log is complete", "error", err)
		return nil
	}
	return err
}

func (p *Partition) shrink() {
	for _, rider := range []any{p.o.Machine, p.o.Shares} {
		if s, ok := rider.(Shrinker); ok {
			s.Shrink()
		}
	}
}
