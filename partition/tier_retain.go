package partition

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment"
)

// A tiered partition has two kinds of retention. The leader moves the log start over the list of objects, as it moves
// it over the segments of any other partition. Each replica also deletes its own copies of uploaded segments, which
// changes no replicated state and wakes nothing.

// retainTiered is the leader's part of Retain while the list is not empty. Objects whose newest record is older than
// the time oldest (Unix ms) expire by age.
func (p *Partition) retainTiered(ctx context.Context, c *config.Topic, l *tierList, oldest int64) (more bool, _ error) {
	size, from := p.tieredSize(l), p.LogStart()
	to, gone := from, expired{}
	for i := range l.objects {
		o := &l.objects[i]
		tooOld := o.RetentionTime() < oldest
		tooMuch := c.RetentionBytes >= 0 && size-o.Size >= c.RetentionBytes
		if !tooOld && !tooMuch {
			break
		}
		if more = i == retainStep; more {
			break
		}
		size, to = size-o.Size, o.To
		gone.add(&segment.Segment{MaxTimestamp: o.RetentionTime()}, tooOld, tooMuch)
	}
	if gone.segments == 0 {
		return false, nil
	}
	err := p.proposeTier(ctx, encodeLogStart(to))
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	gone.log(p, from, to)
	return more || to == l.end(), nil // the local segments after the list may have expired too
}

// tieredSize returns the size of the whole log for retention.bytes. A segment that is partly uploaded counts only with
// that part, so that retention never deletes too much.
func (p *Partition) tieredSize(l *tierList) int64 {
	size := l.bytes
	for _, s := range p.log.Segments() {
		if s.BaseOffset >= l.end() {
			size += s.Size
		}
	}
	return size
}

// tieredRetentionDue returns when retainTiered will drop the first object, or zero.
func (p *Partition) tieredRetentionDue(c *config.Topic, l *tierList, now time.Time) time.Time {
	switch o := &l.objects[0]; {
	case c.RetentionBytes >= 0 && p.tieredSize(l)-o.Size >= c.RetentionBytes:
		return now
	case c.RetentionTime >= 0:
		return time.UnixMilli(o.RetentionTime()).Add(c.RetentionTime)
	}
	return time.Time{}
}

// mayCloseEarly reports whether the active segment may be closed only so that it can leave the disk. With a trickle of
// records that creates small objects, so it stops at half of the list's capacity.
func (p *Partition) mayCloseEarly(c *config.Topic) bool {
	return c.Tier.Enabled && !c.Tier.CopyDisabled && p.mayTier() && len(p.TieredObjects()) < maxTieredObjects/2
}

// closesEarly reports whether the active segment is closed when its records have outlived local.retention.ms.
func (p *Partition) closesEarly(c *config.Topic) bool {
	return c.Tier.LocalTime >= 0 && p.mayCloseEarly(c)
}

// CloseForSpace closes the active segment if nothing else is left to upload, and reports whether it did. It is called
// while a disk is full: without new records, the segment would never be closed, and its space never freed.
func (p *Partition) CloseForSpace() (closed bool, err error) {
	c := p.o.Config()
	if !p.mayCloseEarly(&c) || p.failed() != nil || p.isClosing() {
		return false, nil
	}
	segments := p.log.Segments()
	if len(segments) == 0 {
		return false, nil
	}
	active := &segments[len(segments)-1]
	if active.NextOffset == active.BaseOffset || active.BaseOffset > max(p.tier.list.Load().end(), p.LogStart()) {
		return false, nil
	}
	defer p.tidy()
	if err := p.roll(); err != nil {
		return false, err
	}
	p.captureIdle()
	return true, nil
}

// clockTolerance is how far a timestamp may lie in the future and still count for local retention.
const clockTolerance = time.Minute

// localTime returns the time in Unix ms from which the local retention and the copy lag of the first of the segments
// count. A timestamp in the future would keep it and all later segments on disk, so the time at which the segment was
// closed counts instead, or for the active segment that of its creation.
func (p *Partition) localTime(segments []segment.Segment) int64 {
	if newest := newestIn(&segments[0]); newest <= p.o.Now().Add(clockTolerance).UnixMilli() {
		return newest
	}
	return segments[min(1, len(segments)-1)].Created.UnixMilli()
}

// closingDue returns when the records of the active segment outlive local retention, or zero if it has none.
func (p *Partition) closingDue(c *config.Topic, segments []segment.Segment) time.Time {
	last := len(segments) - 1
	if last < 0 || segments[last].NextOffset == segments[last].BaseOffset {
		return time.Time{}
	}
	return time.UnixMilli(p.localTime(segments[last:])).Add(c.Tier.LocalTime)
}

// closeLocallyExpired closes the active segment if closesEarly asks for that.
func (p *Partition) closeLocallyExpired(c *config.Topic) error {
	if !p.closesEarly(c) {
		return nil
	}
	if due := p.closingDue(c, p.log.Segments()); due.IsZero() || !due.Before(p.o.Now()) {
		return nil
	}
	err := p.roll()
	if errors.Is(err, segment.ErrClosed) {
		return nil
	}
	return err
}

// evictable returns the segments whose deletion has not been requested yet, and their size. The first n of them are
// closed, and are covered by objects that have no known damage.
func (p *Partition) evictable(c *config.Topic, l *tierList) (segments []segment.Segment, n int, size int64) {
	if !c.Tier.Enabled || l.empty() {
		return nil, 0, 0
	}
	requested, end := p.tier.evictBelow.Load(), p.intactEnd(l)
	segments = slices.DeleteFunc(p.log.Segments(), func(s segment.Segment) bool {
		return !s.Active && s.NextOffset <= requested
	})
	for _, s := range segments {
		size += s.Size
		if !s.Active && s.NextOffset <= end {
			n++
		}
	}
	return segments, n, size
}

// chooseEviction returns the offset below which Evict deletes the segments, and their size.
func (p *Partition) chooseEviction(l *tierList, atLeast int64) (below, bytes int64) {
	if l.empty() || p.failed() != nil || p.isClosing() {
		return 0, 0
	}
	c := p.o.Config()
	oldest := int64(math.MinInt64)
	if c.Tier.LocalTime >= 0 {
		oldest = p.o.Now().Add(-c.Tier.LocalTime).UnixMilli()
	}
	segments, n, size := p.evictable(&c, l)
	for i, s := range segments[:n] {
		tooMuch := c.Tier.LocalBytes >= 0 && size-bytes-s.Size >= c.Tier.LocalBytes
		if !tooMuch && p.localTime(segments[i:]) >= oldest && bytes >= atLeast {
			break
		}
		below, bytes = s.NextOffset, bytes+s.Size
	}
	return below, bytes
}

// EvictableBytes returns how much disk space Evict would free with the same argument. It does no I/O.
func (p *Partition) EvictableBytes(atLeast int64) int64 {
	_, bytes := p.chooseEviction(p.tier.list.Load(), atLeast)
	return bytes
}

// EvictionDue reports whether Evict has work to do. It does no I/O.
func (p *Partition) EvictionDue(atLeast int64) bool {
	return p.evictionPending() || p.EvictableBytes(atLeast) > 0
}

// Evict deletes the local segments that are uploaded and have outlived local retention. It deletes further uploaded
// segments, oldest first, until it has freed atLeast bytes. It first waits for the store to confirm their objects (rule
// T3). It returns the size of the chosen segments, whose files are deleted in the background. It may be called on any
// replica, and calls must not overlap.
func (p *Partition) Evict(ctx context.Context, atLeast int64) (freed int64, err error) {
	l := p.tier.list.Load()
	below, freed := p.chooseEviction(l, atLeast)
	if freed == 0 {
		if p.evictionPending() && p.failed() == nil && !p.isClosing() {
			p.tidy()
		}
		return 0, nil
	}
	if err := p.confirmStored(ctx, l, below); err != nil {
		return 0, err
	}
	if still, _ := p.chooseEviction(p.tier.list.Load(), atLeast); still < below {
		return 0, nil // the settings have changed meanwhile, or damage was found
	}
	// A restart rebuilds the list from the first checkpoint and the commands after it, so these must be durable before
	// the records exist only in the store (rule T3).
	if err := p.log.Sync(); err != nil {
		return 0, p.checkWriteError(err)
	}
	p.tier.evictBelow.Store(below)
	p.wakeLoop()
	p.tidy()
	return freed, nil
}

// evictedBelow returns the offset below which deleteSegments may delete uploaded segments (rule T3).
func (p *Partition) evictedBelow() int64 {
	return min(p.tier.evictBelow.Load(), p.tier.list.Load().end())
}

// evictionPending reports whether segments that Evict has chosen still exist. A replica may fall asleep before it has
// deleted them.
func (p *Partition) evictionPending() bool { return p.evictedBelow() > p.fileStart.Load() }

// tierDue returns when Upload, Evict or closeLocallyExpired will have work to do on a sleeping replica, or zero.
func (p *Partition) tierDue(c *config.Topic, now time.Time, leads bool) time.Time {
	if (leads && p.mustUntier(c)) || p.evictionPending() {
		return now
	}
	if !c.Tier.Enabled || !p.mayTier() {
		return time.Time{}
	}
	var due earliest
	segments := p.log.Segments()
	if u, ok := p.nextUpload(c, segments); ok && leads {
		due.add(u.due)
	}
	if p.closesEarly(c) {
		due.add(p.closingDue(c, segments))
	}
	switch kept, n, size := p.evictable(c, p.tier.list.Load()); {
	case n == 0:
	case c.Tier.LocalBytes >= 0 && size-kept[0].Size >= c.Tier.LocalBytes:
		return now
	case c.Tier.LocalTime >= 0:
		due.add(time.UnixMilli(p.localTime(kept)).Add(c.Tier.LocalTime))
	}
	return due.Time
}
