package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// This file has the part of Table that rewrites the files of closed replicas, for a recovery or a restore.

// ErrNeedsRecovery means that the local replica lost power under flush.policy=replicated and is waiting for recovery
// (safety rule 13).
var ErrNeedsRecovery = errors.New("needs-recovery")

// SetRecoveryWait records why a replica has not been recovered yet.
func (rs *Table) SetRecoveryWait(r *Local, why string) {
	rs.mu.Lock()
	changed := r.life.cause == unclean && rs.applyLocked(r, explain(why))
	rs.mu.Unlock()
	if changed {
		rs.log.Warn("Replica is waiting for recovery after a power loss",
			"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "because", why)
	}
}

// Overruled reports whether the partition of r is being recovered, or has been recovered, from another replica's log.
// If the broker of that other replica hangs, lost replicas may return and elect r. As leader, r then accepts no records
// until it has cancelled the recovery (memberDrop). The controller applies either the cancellation or FinishRecovery
// first, and no record is lost in either case.
func Overruled(img *meta.Image, r *Local) bool {
	_, p, ok := img.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok {
		return false
	}
	self, _, ok := p.Find(r.Self.ID)
	_, _, other := img.OtherChosen(p, r.Self.ID)
	return other || !ok || self.Incarnation == 0
}

// Overrule updates the flag Local.Overruled of the given replicas, or of all replicas if none is given. It reads the
// image while holding the lock, so that an older image never overwrites the result of a newer image.
func (rs *Table) Overrule(newest func() *meta.Image, some ...*Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	img := newest()
	for _, r := range some {
		r.Overruled.Store(Overruled(img, r))
	}
	if len(some) == 0 {
		for _, r := range rs.byID {
			r.Overruled.Store(Overruled(img, r))
		}
	}
}

// ChangedBetween returns the local replicas whose partitions differ between two images.
func (rs *Table) ChangedBetween(old, next *meta.Image) (out []*Local) {
	for _, change := range next.TopicChanges(old) {
		for was, p := range change.Partitions() {
			for _, mr := range append(rs.own(was), rs.own(p)...) {
				if r, ok := rs.Get(mr.ID); ok {
					out = append(out, r)
				}
			}
		}
	}
	return out
}

// Unclean returns the replicas that are waiting for recovery after a power loss.
func (rs *Table) Unclean() (out []*Local) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for r := range rs.pending {
		if r.life.phase == failed && r.life.cause == unclean {
			out = append(out, r)
		}
	}
	return out
}

// StartChosen calls f in the background for each replica whose log was chosen as the source of a recovery. The replica
// stays closed until f calls EndRecovery. Before that, f must call rewrite, which makes it the only voter of its group.
func (rs *Table) StartChosen(img *meta.Image, f func(r *Local, c *meta.Recovery, rewrite func() error)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		return
	}
	for r := range rs.chosen {
		t, p, ok := img.Lookup(r.Key.Topic, r.Key.Partition)
		isChosen := ok && p.Recovery != nil && p.Recovery.Replica == r.Self.ID
		if !isChosen || !rs.applyLocked(r, startRecovery{term: p.Recovery.Term, now: time.Now()}) {
			continue
		}
		cfg := rs.configs.of(t)
		rewrite := func() error { return rs.rewriteChosen(r, t, p.Recovery, cfg) }
		rs.wg.Go(func() { f(r, p.Recovery, rewrite) })
	}
}

func (rs *Table) rewriteChosen(r *Local, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error {
	rs.slots <- struct{}{}
	defer func() { <-rs.slots }()
	if p := rs.take(r); p != nil { // the replica was asleep, or running without a quorum
		if err := p.Close(); err != nil {
			return err
		}
	}
	return rs.host.RecoverPartition(r, t, c, cfg)
}

// EndRecovery records the result of a recovery that StartChosen has started.
func (rs *Table) EndRecovery(r *Local, c *meta.Recovery, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.endLocked(r, endRecovery{term: c.Term, err: err, now: time.Now()})
}

// ErrNotPlaced means that Restore must be called again later, because the metadata is not current.
var ErrNotPlaced = errors.New("cluster: the replica is not ready to be restored")

// Restore calls write for a replica that waits for its log from a backup, and then opens it. img must be current.
func (rs *Table) Restore(
	img *meta.Image, key meta.PartitionKey, id uint64, write func(*Local, *meta.Topic, func() config.Topic) error,
) error {
	_, p, exists := img.Lookup(key.Topic, key.Partition)
	if !exists || !slices.ContainsFunc(rs.own(p), func(r meta.Replica) bool { return r.ID == id }) {
		return nil
	}
	r, ok := rs.Get(id)
	if !ok {
		return ErrNotPlaced
	}
	rs.mu.Lock()
	if r.life.classified && r.life.rest != RestRestoring {
		rs.mu.Unlock()
		return nil
	}
	t, _, exists := rs.seen.Lookup(r.Key.Topic, r.Key.Partition)
	if !exists || rs.closed || !rs.applyLocked(r, startRestore{current: rs.seenCurrent}) {
		rs.mu.Unlock()
		return ErrNotPlaced
	}
	cfg := rs.configs.of(t)
	rs.wg.Add(1)
	rs.mu.Unlock()

	err := write(r, t, cfg)

	rs.mu.Lock()
	rs.endLocked(r, endRestore{written: err == nil && !r.life.unwanted && !rs.closed})
	rs.tryOpenLocked(r, time.Now())
	if r.life.unwanted {
		rs.ReconcileSoon()
	}
	rs.mu.Unlock()
	rs.wg.Done()
	rs.Load(r) // lets the state machine set its timers (rule L5)
	return err
}
