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
func (t *Tier) nextUpload(c *config.Topic, segments []segment.Segment) (u pendingUpload, ok bool) {
	if !c.Tier.Enabled || c.Tier.CopyDisabled || !t.mayTier() {
		return u, false
	}
	u.list = t.list.Load()
	if u.from = u.list.end(); u.list.empty() {
		u.from = t.replica.LogStart()
	}
	for len(segments) > 0 && segments[0].NextOffset <= u.from {
		segments = segments[1:]
	}
	if len(segments) < 2 || segments[0].NextOffset > t.replica.LastStableOffset() {
		return u, false
	}
	u.segment = segments[0]
	later := int64(0)
	for _, s := range segments[1:] {
		later += s.Size
	}
	switch lag := &c.Tier; {
	case lag.CopyLagTime == 0 || (lag.CopyLagBytes >= 0 && later >= lag.CopyLagBytes):
		u.due = segments[1].Created // when the segment was closed
		if now := t.o.Now(); u.due.After(now) {
			u.due = now // the clock has been set back
		}
	case lag.CopyLagTime > 0:
		u.due = time.UnixMilli(t.localTime(segments)).Add(lag.CopyLagTime)
	}
	return u, true
}

// dueBy reports whether the copy lag has passed.
func (u *pendingUpload) dueBy(now time.Time) bool { return !u.due.IsZero() && !u.due.After(now) }

// mustUntier reports whether the topic's settings ask to drop the list.
func (t *Tier) mustUntier(c *config.Topic) bool {
	return !c.Tier.Enabled && c.Tier.DeleteOnDisable && !t.list.Load().empty()
}

// UploadDue reports whether this replica leads, and Upload has work to do. It does no I/O.
func (t *Tier) UploadDue(urgent bool) bool {
	if _, leads := t.replica.Leading(); !leads || !t.mayTier() {
		return false
	}
	c := t.o.Config()
	if !c.Tier.Enabled {
		return t.mustUntier(&c)
	}
	u, ok := t.nextUpload(&c, t.log.Segments())
	return ok && (urgent || u.dueBy(t.o.Now()))
}

// Upload stores the next object under the given cluster ID, adds it to the list, and returns its size. If tiered
// storage was disabled, it drops the list instead. With urgent set, it ignores the topic's copy lag. Calls must not
// overlap.
//
// A stand-in uploads without waking its partition. Only the command that follows a successful upload wakes it.
func (t *Tier) Upload(ctx context.Context, store remote.Store, cluster string, urgent bool) (int64, error) {
	if _, err := t.replica.serving(); err != nil || !t.mayTier() {
		return 0, err
	}
	// The sweep deletes an object that no list names when it is older than remote.Grace (rule T4).
	ctx, cancel := context.WithTimeout(ctx, remote.Grace/2)
	defer cancel()
	c := t.o.Config()
	if t.mustUntier(&c) {
		return 0, t.untier(ctx)
	}
	u, ok := t.nextUpload(&c, t.log.Segments())
	switch l := u.list; {
	case !ok || !(urgent || u.dueBy(t.o.Now())):
		return 0, nil
	case l.empty() && u.from > t.replica.replicatedStart():
		// The files begin after the replicated log start, for example after a recovery. No replica could accept the
		// object.
		return 0, t.propose(ctx, encodeLogStart(u.from))
	case u.from < u.segment.BaseOffset:
		return 0, fmt.Errorf("a recovery has lost the offsets %d to %d: delete the records below offset %d to continue",
			u.from, u.segment.BaseOffset-1, u.segment.BaseOffset+1)
	case !l.empty() && len(l.objects) >= maxTieredObjects:
		return 0, errListFull
	}
	origin := tiered.Origin{Cluster: cluster, Topic: t.o.TopicID, Partition: t.o.ID}
	arrived := u.segment.FirstAppend.UnixMilli()
	up, err := tiered.Prepare(ctx, t.uploadSource(), origin, u.from, u.segment.NextOffset, arrived)
	if err == nil {
		err = store.Put(ctx, up.Object.Key(), up.Body())
	}
	if err != nil && u.from < t.replica.LogStart() && remote.CauseOf(err) == "" {
		return 0, nil // retention has deleted the records meanwhile
	}
	if err != nil {
		return 0, fmt.Errorf("upload from offset %d: %w", u.from, err)
	}
	return up.Object.Size, t.propose(ctx, encodeUploaded(up.Object))
}

// untier drops the list. As in Kafka, the log then begins with the leader's first local record.
func (t *Tier) untier(ctx context.Context) error {
	from, to := t.replica.LogStart(), t.replica.LocalStart()
	err := t.propose(ctx, appendInt64s([]byte{cmdUntiered}, to))
	if err == nil {
		t.logger.Info("Tiered storage is disabled, and its records are deleted", "old_start", from, "start", to)
	}
	return err
}

func (t *Tier) propose(ctx context.Context, command []byte) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_, err := t.replica.propose(ctx, command)
	return err
}

// uploadSource adapts the local log to tiered.Source.
type uploadSource struct {
	*env
	replica  tierReplica
	segments []segment.Segment
}

func (t *Tier) uploadSource() uploadSource { return uploadSource{t.env, t.replica, t.log.Segments()} }

func (s uploadSource) ReadBatches(buf []byte, offset, end int64, maxBytes int) ([]byte, int64, error) {
	if s.life.isClosing() {
		return buf, offset, ErrClosed
	}
	// An object that another replica has uploaded may span several of this replica's segments.
	if i := slices.IndexFunc(s.segments, func(g segment.Segment) bool { return g.NextOffset > offset }); i >= 0 {
		end = min(end, s.segments[i].NextOffset)
	}
	buf, next, err := s.log.ReadBatches(buf, offset, end, maxBytes)
	if errors.Is(err, segment.ErrClosed) {
		err = ErrClosed
	}
	return buf, next, s.life.checkReadError(err)
}

func (s uploadSource) Aborted(from, to int64) ([]tiered.Txn, error) {
	aborted, err := s.replica.AbortedTxns(from, to)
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

// Status does no I/O, and does not wake the partition.
func (t *Tier) Status() (s TierStatus) {
	if !t.mayTier() {
		return s
	}
	if l := t.list.Load(); !l.empty() {
		s.Objects, s.Bytes, s.End = len(l.objects), l.bytes, l.end()
		s.Damaged = t.Damage()
	}
	c := t.o.Config()
	if !c.Tier.Enabled || c.Tier.CopyDisabled {
		return s
	}
	segments, from := t.log.Segments(), max(s.End, t.replica.LogStart())
	for _, g := range segments {
		if !g.Active && g.NextOffset > from {
			share := float64(g.NextOffset-max(from, g.BaseOffset)) / float64(max(g.NextOffset-g.BaseOffset, 1))
			s.PendingBytes += int64(share * float64(g.Size))
		}
	}
	if u, ok := t.nextUpload(&c, segments); ok && u.dueBy(t.o.Now()) {
		s.PendingSince = u.due
	}
	return s
}
