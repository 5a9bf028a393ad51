package partition

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment"
)

// retention is the part of a replica that moves the log start past expired records, and deletes the segments below it.
type retention struct {
	*env
	replica interface {
		housekeeper
		deleteFilesBelow(offset int64, first uint64) error
	}
	checkpoints *checkpointSet
	followers   *Followers
	holds       *holdSet
	mirror      *Mirror
	store       *logStore
	tier        *Tier

	leaderStart atomic.Int64 // the leader's log start, from FollowStart
	kept        keptRecords
}

// retainStep limits how many segments one call of Retain deletes (safety rule 19).
const retainStep = 32

// retain implements Partition.Retain.
func (rt *retention) retain(ctx context.Context) (more bool, err error) {
	c := rt.o.Config()
	if rt.life.failed() != nil || rt.life.isClosing() {
		return false, nil
	}
	defer rt.replica.tidy()
	if err := rt.tier.closeLocallyExpired(&c); err != nil {
		return false, err
	}
	if rt.activeIsDeleted() {
		if err := rt.store.roll(); errors.Is(err, segment.ErrClosed) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	if !c.CleanupDelete {
		// There is no retention, but segments below a DeleteRecords offset may be waiting for a checkpoint.
		if !c.CleanupCompact {
			rt.replica.captureIdle()
		}
		return false, nil
	}
	now := rt.o.Now()
	byTime := c.RetentionTime >= 0 && rt.o.ClockTrusted(now) == nil // the clock monitor logs the error
	oldest := now.Add(-c.RetentionTime).UnixMilli()
	if rt.deletesSettled() {
		byTime, oldest = true, math.MaxInt64
	}
	closeBefore := oldest
	keepsNothing := c.RetentionBytes == 0 || rt.mirror.emptiedBySource(&c)
	if keepsNothing {
		closeBefore = math.MaxInt64 // nothing is kept, however new it is
	}
	if byTime || keepsNothing {
		if err := rt.closeExpired(&c, closeBefore); errors.Is(err, segment.ErrClosed) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	// A closed segment cannot be deleted until its checkpoint is written, which an idle partition does not do by
	// itself.
	rt.replica.captureIdle()
	if _, ok := rt.replica.Leading(); !ok {
		return false, nil
	}
	if list := rt.tier.list.Load(); !list.empty() {
		if !byTime {
			oldest = math.MinInt64
		}
		return rt.tier.retain(ctx, &c, list, oldest)
	}
	segments, needed := rt.log.Segments(), rt.needed()
	size := int64(0)
	for _, s := range segments {
		if s.NextOffset <= needed {
			size += s.Size
		}
	}
	end, from := min(rt.replica.HighWatermark(), needed), rt.replica.LogStart()
	to, gone, steps := from, expired{}, 0
	for i := 0; i < len(segments)-1; i++ {
		s := segments[i]
		waits := s.NextOffset <= from // already below the log start, waiting for deleteSegments
		tooOld := byTime && expiresFrom(&c, &s) < oldest
		tooMuch := c.RetentionBytes >= 0 && size-s.Size >= c.RetentionBytes
		if s.Active || s.NextOffset > end || !(waits || tooOld || tooMuch) ||
			(rt.ledger != nil && rt.followers.replicasWith(s.LastIndex) < rt.followers.recentCount()) {
			break
		}
		if more = steps == retainStep; more {
			break
		}
		// With a large ledger, many segments below the log start may be waiting for a checkpoint. They do not count
		// toward retainStep.
		if !waits || rt.ledger == nil {
			steps++
		}
		size -= s.Size
		if !waits {
			gone.add(&s, tooOld, tooMuch)
			to = s.NextOffset
		}
	}
	if rt.deletesSettled() {
		more = false // OnSettled triggers the next call as soon as the new log start is applied
	}
	if to <= from {
		return more, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err = rt.replica.propose(ctx, encodeLogStart(to)); errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return false, nil
	}
	if err == nil && !rt.deletesSettled() { // a queue deletes segments every second, too often to log
		gone.report(rt.env, from, to)
	}
	return more, err
}

// request calls OnSettled if this replica leads and a segment can be deleted immediately.
func (rt *retention) request() {
	_, leads := rt.replica.Leading()
	if leads && rt.deletesSettled() && rt.log.EndsWithin(rt.replica.LogStart(), rt.needed()) {
		rt.o.OnSettled()
	}
}

// closeExpired closes the active segment if it is not empty, all of its records are older than the given time (Unix
// ms), and no Ledger needs them.
func (rt *retention) closeExpired(c *config.Topic, oldest int64) error {
	segments := rt.log.Segments()
	if len(segments) == 0 {
		return nil
	}
	s := &segments[len(segments)-1]
	if s.NextOffset == s.BaseOffset || expiresFrom(c, s) >= oldest || s.NextOffset > rt.needed() {
		return nil
	}
	return rt.store.roll()
}

// activeIsDeleted reports whether the active segment has records, and all of them are below the log start. It must be
// closed then, because only closed segments are deleted, and no further record may come.
func (rt *retention) activeIsDeleted() bool {
	if rt.replica.LogStart() < rt.log.NextOffset() {
		return false
	}
	segments := rt.log.Segments()
	if len(segments) == 0 {
		return false
	}
	s := &segments[len(segments)-1]
	return s.BaseOffset < s.NextOffset && s.NextOffset <= rt.replica.LogStart()
}

// newestIn returns the largest timestamp of a segment in ms, or the time of its creation if it has none.
func newestIn(s *segment.Segment) int64 {
	if s.MaxTimestamp < 0 {
		return s.Created.UnixMilli()
	}
	return s.MaxTimestamp
}

// backfillMargin is how long records must have been expired at their arrival to count as a backfill. A replica that
// copies a log also receives records that have just expired, and must not keep those for another period.
const backfillMargin = time.Hour

// expiresFrom returns the time in ms from which a segment's retention.ms counts. That is its newest timestamp, as in
// Kafka. But a retention that nobody has set must not delete a backfill within minutes, so it counts from the arrival.
func expiresFrom(c *config.Topic, s *segment.Segment) int64 {
	newest := newestIn(s)
	if c.RetentionIsDefault && newest < s.FirstAppend.Add(-c.RetentionTime-backfillMargin).UnixMilli() {
		return s.FirstAppend.UnixMilli()
	}
	return newest
}

// due returns when Retain will close the active segment or, on the leader, delete the oldest segment.
func (rt *retention) due(c config.Topic, now time.Time, leads bool) time.Time {
	segments, start, needed := rt.log.Segments(), rt.replica.LogStart(), rt.needed()
	size := int64(0)
	for _, s := range segments {
		if s.NextOffset > start && s.NextOffset <= needed {
			size += s.Size
		}
	}
	var due earliest
	if needed < rt.ledgerStart() {
		due.add(now.Add(keptFor))
	}
	if list := rt.tier.list.Load(); leads && !list.empty() {
		due.add(rt.tier.retentionDue(&c, list, now))
		leads = false // the oldest segment expires only after the objects
	}
	for _, s := range segments {
		oldest := leads && !s.Active && s.BaseOffset <= start && start < s.NextOffset
		switch {
		case s.NextOffset == s.BaseOffset || s.NextOffset > needed || !(oldest || s.Active):
		case rt.deletesSettled() || c.RetentionBytes == 0, rt.mirror.emptiedBySource(&c),
			oldest && c.RetentionBytes > 0 && size-s.Size >= c.RetentionBytes:
			return now
		case c.RetentionTime >= 0:
			due.add(time.UnixMilli(expiresFrom(&c, &s)).Add(c.RetentionTime))
		}
	}
	return due.Time
}

// deleteSegments deletes a limited number of segments below the log start. The first remaining segment must have a
// durable checkpoint directly before it (safety rule 19).
func (rt *retention) deleteSegments() {
	if to, _ := rt.deletableUpTo(); to < 0 {
		return
	}
	rt.checkpoints.filesMu.Lock() // keeps the checkpoint for the new log start from being removed meanwhile
	defer rt.checkpoints.filesMu.Unlock()
	to, first := rt.deletableUpTo()
	if to < 0 || rt.holds.deletionHeld() {
		return
	}
	err := rt.replica.deleteFilesBelow(to, first)
	if errors.Is(err, segment.ErrFailed) {
		rt.life.failStop(err) // the files may still begin at the old start, so no checkpoint may be removed
	}
	if errors.Is(err, segment.ErrMoved) {
		return // a later step retries
	}
	if err != nil {
		rt.logger.Error("cannot delete segments below the log start", "offset", to, "error", err)
		return
	}
	rt.checkpoints.prune()
	rt.logger.Debug("segments deleted", "offset", to, "first", rt.log.FirstIndex())
	rt.wakeup.signal()
}

// deletableUpTo returns the offset below which segments may be deleted now, and the log's first index after that
// deletion. The offset is -1 if no segment may be deleted.
func (rt *retention) deletableUpTo() (to int64, first uint64) {
	start := max(rt.replica.replicatedStart(), rt.leaderStart.Load(), rt.tier.evictedBelow())
	const step = 16
	to = -1
	if start <= rt.replica.firstFileOffset() || !rt.log.Expired(start) {
		return to, 0
	}
	segments := rt.log.Segments()
	for i := 1; i < len(segments) && segments[i].BaseOffset <= start && (i <= step || to < 0); i++ {
		// Find the first segment that remains. A segment without records is deleted with its predecessor.
		k := i
		for k < len(segments)-1 && segments[k].NextOffset <= segments[i].BaseOffset {
			k++
		}
		if f := segments[k].FirstIndex; f > 0 && rt.checkpoints.has(f-1) {
			to, first = segments[i].BaseOffset, f
		}
	}
	return to, first
}
