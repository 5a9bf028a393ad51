package partition

import (
	"context"
	"errors"
	"math"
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

// closeLocallyExpired closes the active segment if closesEarly asks for that.
func (p *Partition) closeLocallyExpired(c *config.Topic) error {
	if !p.closesEarly(c) {
		return nil
	}
	err := p.closeExpired(p.o.Now().Add(-c.Tier.LocalTime).UnixMilli())
	if errors.Is(err, segment.ErrClosed) {
		return nil
	}
	return err
}

// evictable returns the closed segments at the start of the log that the list covers, and the size of all segments. It
// omits those whose deletion has already been requested.
func (p *Partition) evictable(c *config.Topic) (uploaded []segment.Segment, size int64) {
	l := p.tier.list.Load()
	if !c.Tier.Enabled || l.empty() {
		return nil, 0
	}
	requested := p.tier.evictBelow.Load()
	for _, s := range p.log.Segments() {
		if !s.Active && s.NextOffset <= requested {
			continue
		}
		size += s.Size
		if !s.Active && s.NextOffset <= l.end() {
			uploaded = append(uploaded, s)
		}
	}
	return uploaded, size
}

// EvictableBytes returns how much disk space Evict could free. It does no I/O.
func (p *Partition) EvictableBytes() (bytes int64) {
	if p.tier.list.Load().empty() {
		return 0
	}
	c := p.o.Config()
	uploaded, _ := p.evictable(&c)
	for _, s := range uploaded {
		bytes += s.Size
	}
	return bytes
}

// Evict deletes the local segments that are uploaded and have outlived local retention. It deletes further uploaded
// segments, oldest first, until it has freed atLeast bytes. It returns the size of the chosen segments, whose files are
// deleted in the background. It may be called on any replica, and calls must not overlap.
func (p *Partition) Evict(atLeast int64) (freed int64, err error) {
	if p.tier.list.Load().empty() || p.failed() != nil || p.isClosing() {
		return 0, nil //nolint:nilerr // the failure of a replica is reported elsewhere
	}
	c := p.o.Config()
	oldest := int64(math.MinInt64)
	if c.Tier.LocalTime >= 0 {
		oldest = p.o.Now().Add(-c.Tier.LocalTime).UnixMilli()
	}
	uploaded, size := p.evictable(&c)
	below := int64(0)
	for _, s := range uploaded {
		tooMuch := c.Tier.LocalBytes >= 0 && size-freed-s.Size >= c.Tier.LocalBytes
		if !tooMuch && newestIn(&s) >= oldest && freed >= atLeast {
			break
		}
		below, freed = s.NextOffset, freed+s.Size
	}
	if freed == 0 {
		if p.evictionPending() {
			p.tidy()
		}
		return 0, nil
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
	if n := len(segments); n > 0 && segments[n-1].NextOffset > segments[n-1].BaseOffset && p.closesEarly(c) {
		due.add(time.UnixMilli(newestIn(&segments[n-1])).Add(c.Tier.LocalTime))
	}
	switch uploaded, size := p.evictable(c); {
	case len(uploaded) == 0:
	case c.Tier.LocalBytes >= 0 && size-uploaded[0].Size >= c.Tier.LocalBytes:
		return now
	case c.Tier.LocalTime >= 0:
		due.add(time.UnixMilli(newestIn(&uploaded[0])).Add(c.Tier.LocalTime))
	}
	return due.Time
}
