package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// DeleteRecords moves the log start to offset (-1: the high watermark) by a replicated command, and returns the new
// start. With a ledger, it first purges the records below offset. If one of them is unacknowledged, the others are
// still purged, but the log start does not move and the error is ErrUnsettled.
func (p *Partition) DeleteRecords(ctx context.Context, offset int64) (int64, error) {
	if _, err := p.serving(); err != nil {
		return -1, err
	}
	if err := p.ReadOnly(); err != nil {
		return -1, err
	}
	if offset == -1 {
		offset = p.HighWatermark()
	}
	if offset < 0 || offset > p.HighWatermark() {
		if err := p.VerifyLeader(ctx); err != nil {
			return -1, err
		}
		return -1, ErrOffsetOutOfRange
	}
	if offset > p.ledgerStart() {
		if purge := p.ledger.Purge(offset); purge != nil {
			if _, err := p.Propose(ctx, purge); err != nil {
				return -1, err
			}
		}
	}
	if needed := p.ledgerStart(); offset > needed {
		return -1, fmt.Errorf("%w: the first one is at offset %d", ErrUnsettled, needed)
	}
	if offset > p.LogStart() {
		if _, err := p.propose(ctx, encodeLogStart(offset)); err != nil {
			return -1, err
		}
	}
	start := p.LogStart()
	if start < offset { // a record below offset was requeued meanwhile
		return -1, fmt.Errorf("%w: the first one is at offset %d", ErrUnsettled, start)
	}
	return start, nil
}

// retainStep limits how many segments one call of Retain deletes (safety rule 19).
const retainStep = 32

// Retain applies retention by time and size. It is called periodically on every replica. The leader moves the log start
// past closed segments that are fully committed (safety rule 19). Each replica closes its active segment when all of
// its records have expired, or with retention.bytes=0, because an idle partition would otherwise keep them forever. The
// result more is true if another call may delete further segments.
//
// With a Ledger, only settled records (those that it no longer needs) are deleted, and only they count toward
// retention.bytes (rule Q13). With retention.ms=0 they are deleted regardless of the clock, but not before all in-sync
// replicas have them: a follower that lacked them would need a snapshot.
func (p *Partition) Retain(ctx context.Context) (more bool, err error) {
	if p.mem != nil {
		p.retainMemory()
		return false, nil
	}
	c := p.o.Config()
	if p.failed() != nil || p.isClosing() {
		return false, nil
	}
	defer p.tidy()
	if err := p.closeLocallyExpired(&c); err != nil {
		return false, err
	}
	if !c.CleanupDelete {
		// There is no retention, but segments below a DeleteRecords offset may be waiting for a checkpoint.
		if !c.CleanupCompact {
			p.captureIdle()
		}
		return false, nil
	}
	now := p.o.Now()
	byTime := c.RetentionTime >= 0 && p.o.ClockTrusted(now) == nil // the clock monitor logs the error
	oldest := now.Add(-c.RetentionTime).UnixMilli()
	if p.deletesSettled() {
		byTime, oldest = true, math.MaxInt64
	}
	closeBefore := oldest
	keepsNothing := c.RetentionBytes == 0 || p.emptiedBySource(&c)
	if keepsNothing {
		closeBefore = math.MaxInt64 // nothing is kept, however new it is
	}
	if byTime || keepsNothing {
		if err := p.closeExpired(closeBefore); errors.Is(err, segment.ErrClosed) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	// A closed segment cannot be deleted until its checkpoint is written, which an idle partition does not do by
	// itself.
	p.captureIdle()
	if _, ok := p.Leading(); !ok {
		return false, nil
	}
	if list := p.tier.list.Load(); !list.empty() {
		if !byTime {
			oldest = math.MinInt64
		}
		return p.retainTiered(ctx, &c, list, oldest)
	}
	segments, needed := p.log.Segments(), p.ledgerStart()
	size := int64(0)
	for _, s := range segments {
		if s.NextOffset <= needed {
			size += s.Size
		}
	}
	end, from := min(p.HighWatermark(), needed), p.LogStart()
	to, gone, steps := from, expired{}, 0
	for i := 0; i < len(segments)-1; i++ {
		s := segments[i]
		waits := s.NextOffset <= from // already below the log start, waiting for deleteSegments
		tooOld := byTime && newestIn(&s) < oldest
		tooMuch := c.RetentionBytes >= 0 && size-s.Size >= c.RetentionBytes
		if s.Active || s.NextOffset > end || !(waits || tooOld || tooMuch) ||
			(p.ledger != nil && p.replicasWith(s.LastIndex) < p.inSyncCount()) {
			break
		}
		if more = steps == retainStep; more {
			break
		}
		// With a large ledger, many segments below the log start may be waiting for a checkpoint. They do not count
		// toward retainStep.
		if !waits || p.ledger == nil {
			steps++
		}
		size -= s.Size
		if !waits {
			gone.add(&s, tooOld, tooMuch)
			to = s.NextOffset
		}
	}
	if p.deletesSettled() {
		more = false // OnSettled triggers the next call as soon as the new log start is applied
	}
	if to <= from {
		return more, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err = p.propose(ctx, encodeLogStart(to)); errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return false, nil
	}
	if err == nil && !p.deletesSettled() { // a queue deletes segments every second, too often to log
		gone.log(p, from, to)
	}
	return more, err
}

// ledgerStart returns the lowest offset that the ledger still needs, or MaxInt64 without a ledger.
func (p *Partition) ledgerStart() int64 {
	if p.ledger == nil {
		return math.MaxInt64
	}
	return p.ledger.Start()
}

// deletesSettled reports whether records are deleted as soon as the Ledger no longer needs them.
func (p *Partition) deletesSettled() bool {
	c := p.o.Config()
	return p.ledger != nil && c.CleanupDelete && c.RetentionTime == 0
}

// requestRetention calls OnSettled if this replica leads and a segment can be deleted immediately.
func (p *Partition) requestRetention() {
	if _, ok := p.Leading(); ok && p.deletesSettled() && p.log.EndsWithin(p.LogStart(), p.ledgerStart()) {
		p.o.OnSettled()
	}
}

// closeExpired closes the active segment if it is not empty, all of its records are older than the given time (Unix
// ms), and no Ledger needs them.
func (p *Partition) closeExpired(oldest int64) error {
	segments := p.log.Segments()
	if len(segments) == 0 {
		return nil
	}
	s := &segments[len(segments)-1]
	if s.NextOffset == s.BaseOffset || newestIn(s) >= oldest || s.NextOffset > p.ledgerStart() {
		return nil
	}
	return p.roll()
}

// newestIn returns the time in ms that retention uses for a segment.
func newestIn(s *segment.Segment) int64 {
	if s.MaxTimestamp < 0 {
		return s.Created.UnixMilli()
	}
	return s.MaxTimestamp
}
