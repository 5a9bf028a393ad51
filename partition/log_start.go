package partition

import (
	"context"
	"fmt"
)

// Retain applies retention by time and size. It is called periodically on every replica. The leader moves the log start
// past closed segments that are fully committed (safety rule 19). Each replica closes its active segment when all of
// its records have expired, or with retention.bytes=0, because an idle partition would otherwise keep them forever. The
// result more is true if another call may delete further segments.
//
// With a Ledger, only settled records (those that it no longer needs) are deleted, and only they count toward
// retention.bytes (rule Q13). With retention.ms=0 they are deleted regardless of the clock, but not before all in-sync
// replicas have them: a follower that lacked them would need a snapshot.
func (p *Partition) Retain(ctx context.Context) (more bool, err error) { return p.engine.retain(ctx) }

// DeleteRecords moves the log start to offset (-1: the high watermark) by a replicated command, and returns the new
// start. With a ledger, it first purges the records below offset. If one of them is unacknowledged, the others are
// still purged, but the log start does not move and the error is ErrUnsettled.
func (p *Partition) DeleteRecords(ctx context.Context, offset int64) (int64, error) {
	if _, err := p.serving(); err != nil {
		return -1, err
	}
	if err := p.mirror.ReadOnly(); err != nil {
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

// DropSettled moves the log start to the first record that the Ledger needs, unless the topic retains settled records.
// Retention would do so only later, and only for whole segments.
func (p *Partition) DropSettled(ctx context.Context) error {
	start := min(p.ledgerStart(), p.HighWatermark())
	if !p.deletesSettled() || start <= p.LogStart() {
		return nil
	}
	_, err := p.propose(ctx, encodeLogStart(start))
	return err
}

// FollowStart allows deleting segments below the leader's log start. A follower that rejects records for lack of disk
// space (Options.DiskReserved) may never receive the command that moves the log start, because the command follows
// those records. The offset is capped at the end of the applied records, because a recovery that chooses this log
// assigns the later offsets to new records.
func (p *Partition) FollowStart(offset int64) {
	p.mu.Lock()
	offset = min(offset, p.state.next)
	p.mu.Unlock()
	if offset > p.retention.leaderStart.Load() {
		p.retention.leaderStart.Store(offset)
		p.wakeup.signal()
	}
}

// deleteFilesBelow deletes the segments below an offset, so that the log begins with the entry first.
func (p *Partition) deleteFilesBelow(offset int64, first uint64) error {
	p.store.mu.Lock()
	err := p.life.failed()
	if err == nil {
		err = p.log.AdvanceStart(offset, first)
	}
	p.store.mu.Unlock()
	p.fileStart.Store(p.log.StartOffset())
	p.watches.mark()
	return err
}
