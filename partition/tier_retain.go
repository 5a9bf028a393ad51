package partition

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// A tiered partition has two kinds of retention. The leader moves the log start over the list of objects, as it moves
// it over the segments of any other partition. Each replica also deletes its own copies of uploaded segments, which
// changes no replicated state and wakes nothing.

// retain is the leader's part of Retain while the list is not empty. Objects whose newest record is older than
// the time oldest (Unix ms) expire by age.
func (t *Tier) retain(ctx context.Context, c *config.Topic, l *tierList, oldest int64) (more bool, _ error) {
	size, from := t.size(l), t.replica.LogStart()
	to, gone := from, expired{}
	for i := range l.objects {
		o := &l.objects[i]
		tooOld := expiresFrom(c, asSegment(o)) < oldest
		tooMuch := c.RetentionBytes >= 0 && size-o.Size >= c.RetentionBytes
		if !tooOld && !tooMuch {
			break
		}
		if more = i == retainStep; more {
			break
		}
		size, to = size-o.Size, o.To
		gone.add(asSegment(o), tooOld, tooMuch)
	}
	if gone.segments == 0 {
		return false, nil
	}
	err := t.propose(ctx, encodeLogStart(to))
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	gone.report(t.env, from, to)
	return more || to == l.end(), nil // the local segments after the list may have expired too
}

// asSegment returns the times of an object in the form of its segment.
func asSegment(o *tiered.Object) *segment.Segment {
	return &segment.Segment{MaxTimestamp: o.RetentionTime(), FirstAppend: time.UnixMilli(o.Created)}
}

// size returns the size of the whole log for retention.bytes. A segment that is partly uploaded counts only with
// that part, so that retention never deletes too much.
func (t *Tier) size(l *tierList) int64 {
	size := l.bytes
	for _, s := range t.log.Segments() {
		if s.BaseOffset >= l.end() {
			size += s.Size
		}
	}
	return size
}

// retention.due returns when retain will drop the first object, or zero.
func (t *Tier) retentionDue(c *config.Topic, l *tierList, now time.Time) time.Time {
	switch o := &l.objects[0]; {
	case c.RetentionBytes >= 0 && t.size(l)-o.Size >= c.RetentionBytes:
		return now
	case c.RetentionTime >= 0:
		return time.UnixMilli(expiresFrom(c, asSegment(o))).Add(c.RetentionTime)
	}
	return time.Time{}
}

// mayCloseEarly reports whether the active segment may be closed only so that it can leave the disk. With a trickle of
// records that creates small objects, so it stops at half of the list's capacity.
func (t *Tier) mayCloseEarly(c *config.Topic) bool {
	return c.Tier.Enabled && !c.Tier.CopyDisabled && t.mayTier() && len(t.Objects()) < maxTieredObjects/2
}

// closesEarly reports whether the active segment is closed when its records have outlived local.retention.ms.
func (t *Tier) closesEarly(c *config.Topic) bool {
	return c.Tier.LocalTime >= 0 && t.mayCloseEarly(c)
}

// CloseForSpace closes the active segment if nothing else is left to upload, and reports whether it did. It is called
// while a disk is full: without new records, the segment would never be closed, and its space never freed.
func (t *Tier) CloseForSpace() (closed bool, err error) {
	c := t.o.Config()
	if !t.mayCloseEarly(&c) || t.life.failed() != nil || t.life.isClosing() {
		return false, nil
	}
	segments := t.log.Segments()
	if len(segments) == 0 {
		return false, nil
	}
	active := &segments[len(segments)-1]
	if active.NextOffset == active.BaseOffset || active.BaseOffset > max(t.list.Load().end(), t.replica.LogStart()) {
		return false, nil
	}
	defer t.replica.tidy()
	if err := t.store.roll(); err != nil {
		return false, err
	}
	t.replica.captureIdle()
	return true, nil
}

// clockTolerance is how far a timestamp may lie in the future and still count for local retention.
const clockTolerance = time.Minute

// localTime returns the time in Unix ms from which the local retention and the copy lag of the first of the segments
// count. A timestamp in the future would keep it and all later segments on disk, so the time at which the segment was
// closed counts instead, or for the active segment that of its creation.
func (t *Tier) localTime(segments []segment.Segment) int64 {
	if newest := newestIn(&segments[0]); newest <= t.o.Now().Add(clockTolerance).UnixMilli() {
		return newest
	}
	return segments[min(1, len(segments)-1)].Created.UnixMilli()
}

// closingDue returns when the records of the active segment outlive local retention, or zero if it has none.
func (t *Tier) closingDue(c *config.Topic, segments []segment.Segment) time.Time {
	last := len(segments) - 1
	if last < 0 || segments[last].NextOffset == segments[last].BaseOffset {
		return time.Time{}
	}
	return time.UnixMilli(t.localTime(segments[last:])).Add(c.Tier.LocalTime)
}

// closeLocallyExpired closes the active segment if closesEarly asks for that.
func (t *Tier) closeLocallyExpired(c *config.Topic) error {
	if !t.closesEarly(c) {
		return nil
	}
	if due := t.closingDue(c, t.log.Segments()); due.IsZero() || !due.Before(t.o.Now()) {
		return nil
	}
	err := t.store.roll()
	if errors.Is(err, segment.ErrClosed) {
		return nil
	}
	return err
}

// evictable returns the segments whose deletion has not been requested yet, and their size. The first n of them are
// closed, and are covered by objects that have no known damage.
func (t *Tier) evictable(c *config.Topic, l *tierList) (segments []segment.Segment, n int, size int64) {
	if !c.Tier.Enabled || l.empty() {
		return nil, 0, 0
	}
	requested, end := t.evictBelow.Load(), t.intactEnd(l)
	segments = slices.DeleteFunc(t.log.Segments(), func(s segment.Segment) bool {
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
func (t *Tier) chooseEviction(l *tierList, atLeast int64) (below, bytes int64) {
	if l.empty() || t.life.failed() != nil || t.life.isClosing() {
		return 0, 0
	}
	c := t.o.Config()
	oldest := int64(math.MinInt64)
	if c.Tier.LocalTime >= 0 {
		oldest = t.o.Now().Add(-c.Tier.LocalTime).UnixMilli()
	}
	segments, n, size := t.evictable(&c, l)
	for i, s := range segments[:n] {
		tooMuch := c.Tier.LocalBytes >= 0 && size-bytes-s.Size >= c.Tier.LocalBytes
		if !tooMuch && t.localTime(segments[i:]) >= oldest && bytes >= atLeast {
			break
		}
		below, bytes = s.NextOffset, bytes+s.Size
	}
	return below, bytes
}

// EvictableBytes returns how much disk space Evict would free with the same argument. It does no I/O.
func (t *Tier) EvictableBytes(atLeast int64) int64 {
	_, bytes := t.chooseEviction(t.list.Load(), atLeast)
	return bytes
}

// EvictionDue reports whether Evict has work to do. It does no I/O.
func (t *Tier) EvictionDue(atLeast int64) bool {
	return t.evictionPending() || t.EvictableBytes(atLeast) > 0
}

// Evict deletes the local segments that are uploaded and have outlived local retention. It deletes further uploaded
// segments, oldest first, until it has freed atLeast bytes. It first waits for the store to confirm their objects (rule
// T3). It returns the size of the chosen segments, whose files are deleted in the background. It may be called on any
// replica, and calls must not overlap.
func (t *Tier) Evict(ctx context.Context, atLeast int64) (freed int64, err error) {
	l := t.list.Load()
	below, freed := t.chooseEviction(l, atLeast)
	if freed == 0 {
		if t.evictionPending() && t.life.failed() == nil && !t.life.isClosing() {
			t.replica.tidy()
		}
		return 0, nil
	}
	if err := t.confirmStored(ctx, l, below); err != nil {
		return 0, err
	}
	if still, _ := t.chooseEviction(t.list.Load(), atLeast); still < below {
		return 0, nil // the settings have changed meanwhile, or damage was found
	}
	// A restart rebuilds the list from the first checkpoint and the commands after it, so these must be durable before
	// the records exist only in the store (rule T3).
	if err := t.log.Sync(); err != nil {
		return 0, t.life.checkWriteError(err)
	}
	t.evictBelow.Store(below)
	t.wakeup.signal()
	t.replica.tidy()
	return freed, nil
}

// evictedBelow returns the offset below which deleteSegments may delete uploaded segments (rule T3).
func (t *Tier) evictedBelow() int64 {
	return min(t.evictBelow.Load(), t.list.Load().end())
}

// evictionPending reports whether segments that Evict has chosen still exist. A replica may fall asleep before it has
// deleted them.
func (t *Tier) evictionPending() bool { return t.evictedBelow() > t.replica.firstFileOffset() }

// due returns when Upload, Evict or closeLocallyExpired will have work to do on a sleeping replica, or zero.
func (t *Tier) due(c *config.Topic, now time.Time, leads bool) time.Time {
	if (leads && t.mustUntier(c)) || t.evictionPending() {
		return now
	}
	if !c.Tier.Enabled || !t.mayTier() {
		return time.Time{}
	}
	var due earliest
	segments := t.log.Segments()
	if u, ok := t.nextUpload(c, segments); ok && leads {
		due.add(u.due)
	}
	if t.closesEarly(c) {
		due.add(t.closingDue(c, segments))
	}
	switch kept, n, size := t.evictable(c, t.list.Load()); {
	case n == 0:
	case c.Tier.LocalBytes >= 0 && size-kept[0].Size >= c.Tier.LocalBytes:
		return now
	case c.Tier.LocalTime >= 0:
		due.add(time.UnixMilli(t.localTime(kept)).Add(c.Tier.LocalTime))
	}
	return due.Time
}
