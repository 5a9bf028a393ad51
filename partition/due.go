package partition

import (
	"math"
	"time"

	"github.com/balsa-broker/balsa/config"
)

// A sleeping replica has no loop, and the broker does not visit it periodically. Instead, the broker asks when work
// will be due, and calls Retain and the functions of compaction from then on (rule L5). Work on the local files does
// not wake the partition. A command does.

// earliest is the minimum of a set of times, or zero for the empty set.
type earliest struct{ time.Time }

func (e *earliest) add(t time.Time) {
	if !t.IsZero() && (e.IsZero() || t.Before(e.Time)) {
		e.Time = t
	}
}

// Due returns the time, by Options.Now, from which retention, compaction, tiering or the expiry of producers has work
// to do on a sleeping replica. It returns zero if there will be none. The answer holds until the log, the topic's
// settings or the replica's role change.
func (p *Partition) Due() time.Time {
	if p.Unwritten() || p.failed() != nil {
		return time.Time{}
	}
	c, now := p.o.Config(), p.o.Now()
	_, leads := p.Leading()
	var due earliest
	p.mu.Lock()
	if len(p.checkpoints.rolls) > 0 || p.checkpoints.unsaved != nil {
		due.add(now)
	}
	p.mu.Unlock()
	if c.CleanupDelete {
		due.add(p.retentionDue(c, now, leads))
	}
	if c.CleanupCompact {
		due.add(p.compactionDue(c, now, leads))
	}
	due.add(p.tierDue(&c, now, leads))
	if leads {
		due.add(p.producerExpiryDue())
	}
	return due.Time
}

// retentionDue returns when Retain will close the active segment or, on the leader, delete the oldest segment.
func (p *Partition) retentionDue(c config.Topic, now time.Time, leads bool) time.Time {
	segments, start, needed := p.log.Segments(), p.LogStart(), p.ledgerStart()
	size := int64(0)
	for _, s := range segments {
		if s.NextOffset > start && s.NextOffset <= needed {
			size += s.Size
		}
	}
	var due earliest
	if list := p.tier.list.Load(); leads && !list.empty() {
		due.add(p.tieredRetentionDue(&c, list, now))
		leads = false // the oldest segment expires only after the objects
	}
	for _, s := range segments {
		oldest := leads && !s.Active && s.BaseOffset <= start && start < s.NextOffset
		switch {
		case s.NextOffset == s.BaseOffset || s.NextOffset > needed || !(oldest || s.Active):
		case p.deletesSettled() || c.RetentionBytes == 0, p.emptiedBySource(&c),
			oldest && c.RetentionBytes > 0 && size-s.Size >= c.RetentionBytes:
			return now
		case c.RetentionTime >= 0:
			due.add(time.UnixMilli(newestIn(&s)).Add(c.RetentionTime))
		}
	}
	return due.Time
}

// compactionDue returns when Clean, RollForCompaction or, on the leader, Purge will have work to do.
func (p *Partition) compactionDue(c config.Topic, now time.Time, leads bool) time.Time {
	r := p.cleanable()
	if r.Due {
		return now
	}
	var due earliest
	for _, s := range p.log.Segments() {
		if s.NextOffset == s.BaseOffset || s.NextOffset <= r.was.End {
			continue
		}
		if c.MaxCompactionLag > 0 {
			due.add(s.Created.Add(c.MaxCompactionLag))
		}
		if c.MinCompactionLag > 0 && !s.Active && s.NextOffset > r.end {
			due.add(time.UnixMilli(s.MaxTimestamp).Add(c.MinCompactionLag))
		}
	}
	p.mu.Lock()
	purge := p.state.purge
	p.mu.Unlock()
	switch {
	case leads && purge.pending > purge.horizon:
		due.add(time.UnixMilli(purge.at).Add(c.DeleteRetention))
	case leads && r.was.Offset > purge.horizon:
		return now
	}
	return due.Time
}

// producerExpiryDue returns when expireProducers will find a producer that has been idle for too long.
func (p *Partition) producerExpiryDue() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle, oldest := 0, int64(math.MaxInt64)
	for _, st := range p.state.producers {
		if st.txnFirst < 0 {
			idle++
			oldest = min(oldest, max(st.used, p.leader.since))
		}
	}
	if idle <= p.o.MaxProducers/keptIdleShare {
		return time.Time{}
	}
	return time.UnixMilli(oldest).Add(p.o.ProducerExpiry())
}

// tidy does for a sleeping replica what the loop does for a running one, and closes the files that retention or
// compaction has opened.
func (p *Partition) tidy() {
	if p.Sleeping() == nil || p.Unwritten() {
		return
	}
	p.sleep.mu.Lock()
	defer p.sleep.mu.Unlock()
	if p.Sleeping() == nil || p.isClosing() || p.failed() != nil {
		return
	}
	p.retrySave(time.Now())
	p.captureIdle()
	if err := p.releaseFiles(); err != nil {
		p.failStop(err)
		return
	}
	if p.sleep.held.Load() {
		due, now := p.producerExpiryDue(), p.o.Now()
		if !due.IsZero() && due.Before(now) && p.o.ClockTrusted(now) == nil {
			p.requestWake()
		}
	}
}
