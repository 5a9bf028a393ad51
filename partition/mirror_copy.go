package partition

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// Copier appends the batches of a mirror's source at their own offsets. It belongs to one leadership of the replica,
// and is not safe for concurrent use.
//
// Its methods block only for back-pressure, and Wait reports the outcome. Nothing is stored after the first failure, so
// the caller then begins again with a new Copier.
type Copier struct {
	w           *mirrorWriter
	closed      bool  // the log is closed for clients
	next, start int64 // the end and the start of the log, once all submitted proposals are applied
	sourceEpoch int32 // in the latest note, which need not be that of the last batch
}

// NewCopier returns a Copier that continues at the end of the applied records, and the state at that offset. It does
// not wake a sleeping partition. An empty partition is closed for clients only when there is something to store.
//
// It fails with ErrHasRecords if the partition has records and was not closed by the mirror of this generation, and
// with ErrNotMirrored if that mirror has been promoted or replaced.
func (m *Mirror) NewCopier(generation uint64) (*Copier, MirrorStatus, error) {
	w, err := m.newWriter(generation, roleCopy)
	if err != nil {
		return nil, MirrorStatus{}, err
	}
	s := m.Status()
	switch {
	case s.Generation > generation, s.Generation == generation && !s.Copying:
		return nil, s, ErrNotMirrored
	case s.Generation < generation && s.End > 0:
		return nil, s, ErrHasRecords
	}
	c := &Copier{w: w, closed: s.Generation == generation, next: s.End, start: s.Start, sourceEpoch: -1}
	if c.closed {
		c.sourceEpoch = m.current().epoch
	}
	return c, s, m.o.DiskFull()
}

// Leads reports whether the leadership in which the Copier was created still lasts. It is safe for concurrent use.
func (c *Copier) Leads() bool { return c.w.m.replica.LeadsSince(c.w.epoch) }

// Next returns the offset at which the next batch is expected.
func (c *Copier) Next() int64 { return c.next }

// Wait returns nil when everything that was submitted is committed and applied. After an error, the bytes of the
// submitted batches must never be reused.
func (c *Copier) Wait(ctx context.Context) error { return c.w.wait(ctx) }

// Append submits a batch of the source, which may be a control batch. The caller must have verified its checksum. Only
// its leader epoch is overwritten, in place. Offsets between Next and the batch become a gap.
func (c *Copier) Append(ctx context.Context, b record.Batch) {
	switch {
	case len(b) > maxEntry:
		c.fail(record.ErrTooLarge)
		return
	case len(b) < record.HeaderSize || b.Size() != len(b) || b.Magic() != 2 || b.LastOffset() < b.BaseOffset() ||
		b.NextOffset() <= b.BaseOffset():
		c.fail(fmt.Errorf("%w: not a whole record batch", record.ErrCorrupt))
		return
	}
	if err := c.w.m.o.DiskFull(); err != nil {
		c.fail(err)
		return
	}
	// The note precedes the gap, because the previous epoch may end inside the gap.
	if epoch := b.LeaderEpoch(); epoch != c.sourceEpoch {
		c.note(ctx, noteSourceEpoch, int64(epoch), "")
		c.sourceEpoch = epoch
	}
	c.Skip(ctx, b.BaseOffset())
	c.next = b.NextOffset()
	c.submit(ctx, kindCopy, b)
}

// Skip submits a gap from Next up to the given offset, if that is higher.
func (c *Copier) Skip(ctx context.Context, to int64) {
	if to > c.next {
		c.submit(ctx, kindSkip, appendInt64s(nil, c.next, to))
		c.next = to
	}
}

// MoveStart moves the log start up to the given offset, but not beyond Next.
func (c *Copier) MoveStart(ctx context.Context, offset int64) {
	offset = min(offset, c.next)
	if offset > max(c.start, c.w.m.replica.LogStart()) {
		c.submit(ctx, kindCommand, encodeLogStart(offset))
		c.start = offset
	}
}

// NoteLost records that the source has deleted the offsets from Next up to the given offset before they were copied. It
// deletes the earlier records, as the source has done, and forgets all producers, because the markers of their
// transactions may be among the lost offsets (rule M5).
func (c *Copier) NoteLost(ctx context.Context, to int64) {
	c.MoveStart(ctx, c.next)
	c.note(ctx, noteLost, to, "")
	c.sourceEpoch = -1
}

// NoteComplete records a time at which the source had no records at or above Next (rule M6).
func (c *Copier) NoteComplete(ctx context.Context, at time.Time) {
	c.note(ctx, noteComplete, at.UnixMilli(), "")
}

// NoteIncomplete records that the source may have removed a tombstone at or above Next before it was copied (rule M6).
func (c *Copier) NoteIncomplete(ctx context.Context) { c.note(ctx, noteIncomplete, 0, "") }

// Stop records that the source no longer continues this log. Nothing more is copied in this generation, by any leader.
func (c *Copier) Stop(ctx context.Context, reason string) {
	c.note(ctx, noteStopped, 0, reason[:min(len(reason), maxStopReason)])
}

func (c *Copier) note(ctx context.Context, what byte, value int64, text string) {
	c.submit(ctx, kindCommand, append(appendInt64s([]byte{cmdMirrorNote, what}, c.next, value), text...))
}

func (c *Copier) submit(ctx context.Context, k kind, data []byte) {
	if !c.closed {
		c.closed = true
		begin := *c.w
		begin.role = roleBegin
		begin.submit(ctx, kindCommand, encodeMirrored(c.w.generation, c.w.m.o.Now()))
		if err := begin.wait(ctx); err != nil {
			c.fail(err)
		}
	}
	c.w.submit(ctx, k, data)
}

func (c *Copier) fail(err error) {
	if c.w.failure() == nil {
		c.w.last = failedPending(err)
	}
}

// misplaced reports whether the entry is a mirror's batch or gap that does not begin at the offset next (rule M1). The
// data of both begins with the first offset.
func misplaced(k kind, data []byte, next int64) bool {
	return (k == kindCopy || k == kindSkip) && int64(binary.BigEndian.Uint64(data)) != next
}

// skipGap returns the gap that a proposal of kindSkip stands for. Unlike the gaps of compaction, it is one entry, so
// Raft can truncate it.
func skipGap(l *raft.Log) segment.GapInfo {
	from, to := int64(binary.BigEndian.Uint64(l.Data)), int64(binary.BigEndian.Uint64(l.Data[8:]))
	return segment.GapInfo{
		First: l.Index, Last: l.Index, BaseOffset: from, NextOffset: to,
		Terms: []segment.TermStart{{Term: l.Term, Index: l.Index, Offset: from}},
	}
}
