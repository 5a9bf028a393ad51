package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// errListFull stops the uploads of a partition until retention has shortened its list.
var errListFull = fmt.Errorf("the partition has reached the limit of %d objects: shorten its retention, "+
	"and raise segment.bytes or segment.ms", maxTieredObjects)

// pendingUpload is the part of a closed segment that the list does not cover.
type pendingUpload struct {
	list    *tierList
	from    int64
	segment segment.Segment
	due     time.Time // by the copy lag; zero if only further records can make it due
}

// nextUpload returns the next part of the log to upload, if there is one. The segment must be closed, and therefore
// synced, and all its transactions must have ended (rule T1).
func (p *Partition) nextUpload(c *config.Topic, segments []segment.Segment) (u pendingUpload, ok bool) {
	if !c.Tier.Enabled || c.Tier.CopyDisabled || !p.mayTier() {
		return u, false
	}
	u.list = p.tier.list.Load()
	if u.from = u.list.end(); u.list.empty() {
		u.from = p.LogStart()
	}
	for len(segments) > 0 && segments[0].NextOffset <= u.from {
		segments = segments[1:]
	}
	if len(segments) < 2 || segments[0].NextOffset > p.LastStableOffset() {
		return u, false
	}
	u.segment = segments[0]
	later := int64(0)
	for _, s := range segments[1:] {
		later += s.Size
	}
	switch t := &c.Tier; {
	case t.CopyLagTime == 0 || (t.CopyLagBytes >= 0 && later >= t.CopyLagBytes):
		u.due = segments[1].Created // when the segment was closed
		if now := p.o.Now(); u.due.After(now) {
			u.due = now // the clock has been set back
		}
	case t.CopyLagTime > 0:
		u.due = time.UnixMilli(p.localTime(segments)).Add(t.CopyLagTime)
	}
	return u, true
}

// dueBy reports whether the copy lag has passed.
func (u *pendingUpload) dueBy(now time.Time) bool { return !u.due.IsZero() && !u.due.After(now) }

// mustUntier reports whether the topic's settings ask to drop the list.
func (p *Partition) mustUntier(c *config.Topic) bool {
	return !c.Tier.Enabled && c.Tier.DeleteOnDisable && !p.tier.list.Load().empty()
}

// UploadDue reports whether this replica leads, and Upload has work to do. It does no I/O.
func (p *Partition) UploadDue(urgent bool) bool {
	if _, leads := p.Leading(); !leads || !p.mayTier() {
		return false
	}
	c := p.o.Config()
	if !c.Tier.Enabled {
		return p.mustUntier(&c)
	}
	u, ok := p.nextUpload(&c, p.log.Segments())
	return ok && (urgent || u.dueBy(p.o.Now()))
}

// Upload stores the next object under the given cluster ID, adds it to the list, and returns its size. If tiered
// storage was disabled, it drops the list instead. With urgent set, it ignores the topic's copy lag. Calls must not
// overlap.
//
// A stand-in uploads without waking its partition. Only the command that follows a successful upload wakes it.
func (p *Partition) Upload(ctx context.Context, store remote.Store, cluster string, urgent bool) (int64, error) {
	if _, err := p.serving(); err != nil || !p.mayTier() {
		return 0, err
	}
	// The sweep deletes an object that no list names when it is older than remote.Grace (rule T4).
	ctx, cancel := context.WithTimeout(ctx, remote.Grace/2)
	defer cancel()
	c := p.o.Config()
	if p.mustUntier(&c) {
		return 0, p.untier(ctx)
	}
	u, ok := p.nextUpload(&c, p.log.Segments())
	switch l := u.list; {
	case !ok || !(urgent || u.dueBy(p.o.Now())):
		return 0, nil
	case l.empty() && u.from > p.logStart.Load():
		// The files begin after the replicated log start, for example after a recovery. No replica could accept the
		// object.
		return 0, p.proposeTier(ctx, encodeLogStart(u.from))
	case u.from < u.segment.BaseOffset:
		return 0, fmt.Errorf("a recovery has lost the offsets %d to %d: delete the records below offset %d to continue",
			u.from, u.segment.BaseOffset-1, u.segment.BaseOffset+1)
	case !l.empty() && len(l.objects) >= maxTieredObjects:
		return 0, errListFull
	}
	origin := tiered.Origin{Cluster: cluster, Topic: p.o.TopicID, Partition: p.o.ID}
	up, err := tiered.Prepare(ctx, p.uploadSource(), origin, u.from, u.segment.NextOffset, u.segment.Created.UnixMilli())
	if err == nil {
		err = store.Put(ctx, up.Object.Key(), up.Body())
	}
	if err != nil && u.from < p.LogStart() && remote.CauseOf(err) == "" {
		return 0, nil // retention has deleted the records meanwhile
	}
	if err != nil {
		return 0, fmt.Errorf("upload from offset %d: %w", u.from, err)
	}
	return up.Object.Size, p.proposeTier(ctx, encodeUploaded(up.Object))
}

// untier drops the list. As in Kafka, the log then begins with the leader's first local record.
func (p *Partition) untier(ctx context.Context) error {
	from, to := p.LogStart(), p.LocalStart()
	err := p.proposeTier(ctx, appendInt64s([]byte{cmdUntiered}, to))
	if err == nil {
		p.logger.Info("Tiered storage is disabled, and its records are deleted", "old_start", from, "start", to)
	}
	return err
}

func (p *Partition) proposeTier(ctx context.Context, command []byte) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := p.propose(ctx, command)
	return err
}

// uploadSource adapts the Partition to tiered.Source.
type uploadSource struct {
	p        *Partition
	segments []segment.Segment
}

func (p *Partition) uploadSource() uploadSource { return uploadSource{p, p.log.Segments()} }

func (s uploadSource) ReadBatches(buf []byte, offset, end int64, maxBytes int) ([]byte, int64, error) {
	if s.p.isClosing() {
		return buf, offset, ErrClosed
	}
	// An object that another replica has uploaded may span several of this replica's segments.
	if i := slices.IndexFunc(s.segments, func(g segment.Segment) bool { return g.NextOffset > offset }); i >= 0 {
		end = min(end, s.segments[i].NextOffset)
	}
	buf, next, err := s.p.log.ReadBatches(buf, offset, end, maxBytes)
	if errors.Is(err, segment.ErrClosed) {
		err = ErrClosed
	}
	return buf, next, s.p.checkReadError(err)
}

func (s uploadSource) Aborted(from, to int64) ([]tiered.Txn, error) {
	aborted, err := s.p.AbortedTxns(from, to)
	out := make([]tiered.Txn, len(aborted))
	for i, t := range aborted {
		out[i] = tiered.Txn(t)
	}
	return out, err
}

// TierStatus describes the tiered part of a replica.
type TierStatus struct {
	Objects int
	Bytes   int64 // of the objects
	End     int64 // the offset after the last object, or 0
	// PendingBytes is the size of the closed segments that are waiting for their upload, and PendingSince is when the
	// first of them became due. That time is zero if none is due.
	PendingBytes int64
	PendingSince time.Time
	Damaged      []TierDamage // what this replica has found
}

// TierDamage describes offsets that cannot be read from the object store.
type TierDamage = tiered.Damage

// TierStatus does no I/O, and does not wake the partition.
func (p *Partition) TierStatus() (s TierStatus) {
	if !p.mayTier() {
		return s
	}
	if l := p.tier.list.Load(); !l.empty() {
		s.Objects, s.Bytes, s.End = len(l.objects), l.bytes, l.end()
		s.Damaged = p.TierDamage()
	}
	c := p.o.Config()
	if !c.Tier.Enabled || c.Tier.CopyDisabled {
		return s
	}
	segments, from := p.log.Segments(), max(s.End, p.LogStart())
	for _, g := range segments {
		if !g.Active && g.NextOffset > from {
			share := float64(g.NextOffset-max(from, g.BaseOffset)) / float64(max(g.NextOffset-g.BaseOffset, 1))
			s.PendingBytes += int64(share * float64(g.Size))
		}
	}
	if u, ok := p.nextUpload(&c, segments); ok && u.dueBy(p.o.Now()) {
		s.PendingSince = u.due
	}
	return s
}
