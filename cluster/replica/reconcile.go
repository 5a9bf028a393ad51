package replica

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file has the part of Table that follows the metadata.

// Reconcile starts opening and deleting replicas as img requires, and returns without waiting. The work runs in the
// background, and requests another call of Reconcile when it ends. A call costs as much as the metadata has changed,
// plus the replicas that are not open yet.
//
// The argument current is false if img may predate this broker's start. Such an image may list a replica that has since
// moved away, and whose log and votes are deleted. If that replica were recreated, it could vote twice in a term
// (safety rule 1). With a stale image, Reconcile therefore opens only replicas that exist on disk.
func (rs *Table) Reconcile(img *meta.Image, current bool) {
	if img.Version == 0 || img.ClusterID == "" {
		return // no cluster exists yet
	}
	now := time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		return
	}
	old := rs.seen
	if old != nil && old.Version > img.Version {
		img = old // see catchUp
	}
	rs.seen, rs.seenCurrent = img, current
	for _, change := range img.TopicChanges(old) {
		rs.followTopicLocked(change, now)
	}
	if old != nil && drainsDiffer(old, img) {
		for _, r := range rs.byID {
			if _, p, ok := img.Lookup(r.Key.Topic, r.Key.Partition); ok {
				r.Order.Store(new(preference(img, p)))
			}
		}
	}
	if current {
		for r := range rs.deferred {
			rs.tryOpenLocked(r, now)
			rs.trackLocked(r)
		}
	}
	for r := range rs.pending {
		if r.life.unwanted {
			rs.removeLocked(r)
		} else {
			rs.tryOpenLocked(r, now)
		}
	}

	// Replica IDs are assigned in order and never reused. If the image does not list an ID below NextReplicaID, that
	// replica was deleted. A higher ID comes from metadata that this broker has not received yet.
	for id, dir := range rs.dirs.claimBelow(img.NextReplicaID) {
		rs.startLocked(func() { rs.dirs.discard(id, dir) })
	}
}

// drainsDiffer reports whether a broker is drained in only one of two images.
func drainsDiffer(a, b *meta.Image) bool {
	for _, img := range [2]*meta.Image{a, b} {
		for id := range img.Brokers {
			if a.Draining(id) != b.Draining(id) {
				return true
			}
		}
	}
	return false
}

// own returns the replicas of a partition, which may be nil, that are on this broker and on this disk.
func (rs *Table) own(p *meta.Partition) (own []meta.Replica) {
	if p == nil {
		return nil
	}
	for _, set := range [2][]meta.Replica{p.Replicas, p.Removing} {
		for _, mr := range set {
			if mr.Node == rs.self && mr.Incarnation == rs.inc {
				own = append(own, mr)
			}
		}
	}
	return own
}

// followTopicLocked adds the new replicas of a topic to the table, and marks those that it no longer has.
func (rs *Table) followTopicLocked(change meta.TopicChange, now time.Time) {
	if change.New == nil {
		rs.configs.forget(change.ID())
	}
	if change.Old.InMemory() || change.New.InMemory() {
		return // package cluster keeps temporary queues in a table of their own
	}
	for was, p := range change.Partitions() {
		wanted := rs.own(p)
		for _, mr := range wanted {
			rs.wantLocked(change.New, p, mr, now)
		}
		for _, mr := range rs.own(was) {
			if r := rs.byID[mr.ID]; r != nil && !slices.Contains(wanted, mr) {
				rs.applyLocked(r, listed(false))
			}
		}
	}
}

func (rs *Table) wantLocked(t *meta.Topic, p *meta.Partition, mr meta.Replica, now time.Time) {
	r := rs.byID[mr.ID]
	if r == nil {
		r = &Local{
			Self: InRaft(mr),
			Key:  meta.PartitionKey{Topic: t.ID, Partition: p.ID}, Topic: t.Name,
			Dir: rs.dirs.path(DirName(t.Name, p.ID, mr.ID)), hasLedger: t.HasLedger(), internal: t.Internal,
		}
		r.life.found = rs.dirs.claim(mr.ID) // the directory is now deleted only after the replica has been closed
		rs.byID[mr.ID] = r
		rs.byKey[r.Key] = r
	}
	r.Order.Store(new(preference(rs.seen, p)))
	rs.chosen.Set(r, p.Recovery != nil && p.Recovery.Replica == mr.ID)
	rs.applyLocked(r, listed(true))
	rs.tryOpenLocked(r, now)
	rs.Unsettled.Add(r)
	if r.counted.awake {
		rs.Moved.Add(r)
	}
}
