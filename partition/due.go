package partition

import "time"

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
	if p.sleep.Unwritten() || p.life.failed() != nil {
		return time.Time{}
	}
	c, now := p.o.Config(), p.o.Now()
	_, leads := p.Leading()
	var due earliest
	if p.checkpoints.pending() || p.retention.activeIsDeleted() {
		due.add(now)
	}
	if c.CleanupDelete {
		due.add(p.retention.due(c, now, leads))
	}
	if c.CleanupCompact {
		due.add(p.compactor.due(c, now, leads))
	}
	due.add(p.tier.due(&c, now, leads))
	if leads {
		due.add(p.producerExpiryDue())
	}
	return due.Time
}

// tidy does for a sleeping replica what the loop does for a running one, and closes the files that retention or
// compaction has opened.
func (p *Partition) tidy() {
	if p.sleep.Point() == nil || p.sleep.Unwritten() {
		return
	}
	p.sleep.whileAsleep(func() {
		if p.life.isClosing() || p.life.failed() != nil {
			return
		}
		p.checkpoints.retrySave(time.Now())
		p.applier.captureIdle()
		if err := p.releaseFiles(); err != nil {
			p.life.failStop(err)
			return
		}
		if p.sleep.standsIn() {
			due, now := p.producerExpiryDue(), p.o.Now()
			if !due.IsZero() && due.Before(now) && p.o.ClockTrusted(now) == nil {
				p.sleep.requestWake()
			}
		}
	})
}
