package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// This file has what package backup needs of a Node (docs/design/backup.md).

// IsController reports whether this broker leads the controller group and serves as its leader.
func (n *Node) IsController() bool { return n.ctl.IsLeader() }

// AwaitVersion waits until this broker's metadata has reached a version.
func (n *Node) AwaitVersion(ctx context.Context, version uint64) error {
	return n.ctl.WaitVersion(ctx, version)
}

// LatestImage returns an image with every change that was committed before the call. It costs one commit, and needs
// meta.LightLevel.
func (n *Node) LatestImage(ctx context.Context) (*meta.Image, error) {
	if _, err := n.ctl.Propose(ctx, meta.Sequence{}); err != nil {
		return nil, err
	}
	return n.Image(), nil
}

// ConfirmUnwritten is partition.VerifyLeaders for replicas for which Unwritten has returned true, and does not load
// them. A nil error means that the partition was still empty at that time.
func (n *Node) ConfirmUnwritten(ctx context.Context, keys []meta.PartitionKey) []error {
	img := n.Image()
	answers := make([]<-chan error, len(keys))
	for i, k := range keys {
		r, found := n.replicas.find(k)
		if _, p, ok := img.Lookup(k.Topic, k.Partition); ok && found && len(p.Initial) > 0 {
			answers[i] = n.sleep.terms.confirm(r, partition.UnwrittenPoint(initialVoters(p)))
		}
	}
	n.sleep.terms.flush()
	errs := make([]error, len(keys))
	for i, k := range keys {
		if answers[i] == nil {
			errs[i] = errNotConfirmed
			continue
		}
		select {
		case errs[i] = <-answers[i]:
		case <-ctx.Done():
			errs[i] = ctx.Err()
		}
		if errs[i] == nil || n.Unwritten(k.Topic, k.Partition) {
			continue
		}
		// This replica may have been woken since, as the first leader of the partition.
		if p, ok := n.Partition(k.Topic, k.Partition); ok && p.VerifyLeader(ctx) == nil {
			if p.LeadsSince(partition.UnwrittenEpoch) {
				errs[i] = nil
			}
		}
	}
	return errs
}

// awaitsRestore reports whether a replica must get its log from a backup before it is opened.
func (n *Node) awaitsRestore(img *meta.Image, r *replica) bool {
	id := r.Self.ID
	return img.Restore.Fills(r.key, id) && n.store.votes.Term(id) == 0 && id >= n.store.votes.ForgottenBelow()
}

// maxStagedRestore is the size of a log up to which a restore shares its syncs with other replicas. A staging directory
// keeps all its files open.
const maxStagedRestore = 64 << 20

// ErrNotPlaced means that RestoreReplica must be called again later, because the metadata is not current.
var ErrNotPlaced = errors.New("cluster: the replica is not ready to be restored")

// RestoreReplica writes the files of a replica that the running restore fills, and opens the replica. It calls source
// only if the replica has not been restored before and is still wanted. The argument sizeBytes is the size of the log.
func (n *Node) RestoreReplica(
	key meta.PartitionKey, id uint64, sizeBytes int64, source func() (partition.Source, error),
) error {
	img, err := n.currentImage()
	if err != nil {
		return ErrNotPlaced
	}
	_, p, listed := img.Lookup(key.Topic, key.Partition)
	if !listed || !slices.ContainsFunc(n.replicas.own(p), func(r meta.Replica) bool { return r.ID == id }) {
		return nil
	}
	rs := n.replicas
	r, ok := rs.get(id)
	if !ok {
		return ErrNotPlaced
	}
	rs.mu.Lock()
	if r.classified && r.rest != restRestoring {
		rs.mu.Unlock()
		return nil
	}
	t, _, listed := rs.seen.Lookup(r.key.Topic, r.key.Partition)
	// Stale metadata may list a replica that has voted and was deleted since (safety rule 1).
	if !listed || !rs.seenCurrent || r.rest != restRestoring || r.busy || r.unwanted || rs.closed {
		rs.mu.Unlock()
		return ErrNotPlaced
	}
	r.busy = true
	cfg := rs.configLocked(t)
	rs.wg.Add(1)
	rs.mu.Unlock()

	s, err := source()
	if err == nil {
		err = n.writeRestored(r, t, s, sizeBytes <= maxStagedRestore, func() config.Topic { return *cfg.Load() })
	}

	rs.mu.Lock()
	r.busy = false
	if err == nil && !r.unwanted && !rs.closed {
		r.found, r.classified, r.rest = true, false, restNone
		rs.tryOpenLocked(r, time.Now())
	}
	rs.trackLocked(r)
	if r.unwanted {
		rs.reconcileSoon()
	}
	rs.mu.Unlock()
	rs.wg.Done()
	rs.load(r) // lets the state machine set its timers (rule L5)
	return err
}

func (n *Node) writeRestored(
	r *replica, t *meta.Topic, s partition.Source, staged bool, cfg func() config.Topic,
) error {
	fsys := n.opt.FS
	if err := fsys.RemoveAll(r.dir); err != nil { // the remains of an earlier attempt
		return err
	}
	var dir *staging.Dir
	if staged {
		_, done := n.store.opens.begin()
		defer done()
		dir = n.store.opens.stage(r.dir)
		if err := dir.Discard(); err != nil {
			return err
		}
		fsys = dir
	}
	o := n.partitionOptions(r, t, fsys, cfg)
	if _, ok := o.Machine.(partition.Ledger); ok {
		if err := n.store.folder.MarkQueues(n.opt.FS); err != nil {
			return err
		}
	}
	frames := s.Frames
	s.Frames = func(f func(uint64, []byte) error) error {
		return frames(func(first uint64, b []byte) error {
			if err := cmp.Or(n.ctx.Err(), n.mayRestore(r)); err != nil {
				return err
			}
			return f(first, b)
		})
	}
	at, err := partition.Restore(o, s)
	switch {
	case err == nil && staged:
		err = dir.Commit()
	case err == nil:
		err = n.store.opens.syncNames()
	}
	if err != nil && staged {
		return errors.Join(err, dir.Discard())
	}
	if err != nil {
		return errors.Join(err, fsys.RemoveAll(r.dir))
	}
	return partition.SaveRestored(o.Votes, at)
}

// mayRestore returns an error if a replica's download should end early.
func (n *Node) mayRestore(r *replica) error {
	if n.replicas.stateOf(r).unwanted {
		return ErrNotPlaced
	}
	return nil
}

// RoomForRestore returns how many bytes a restore may write before the disk nears the threshold at which it rejects
// produce requests. It returns math.MaxInt64 if the free space is unknown.
func (n *Node) RoomForRestore() int64 {
	_, free, err := n.disk.check()
	if err != nil {
		return math.MaxInt64 // diskLoop reports the error
	}
	mark := max(n.disk.mark.Load(), 0)
	return max(int64(min(free, math.MaxInt64))-mark-mark/4, 0)
}

// keepHold adds a topic's hold to the settings that replace all of its own, unless they name the hold. A tool that
// applies the desired settings knows nothing of a restore.
func keepHold(t *meta.Topic, set map[string]*string) map[string]*string {
	if !t.OnHold() {
		return set
	}
	kept := map[string]*string{config.RestoreHold: new(t.Configs[config.RestoreHold])}
	maps.Copy(kept, set)
	return kept
}
