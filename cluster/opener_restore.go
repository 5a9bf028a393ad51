package cluster

import (
	"cmp"
	"errors"
	"math"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// This file fills replicas from a backup (docs/design/backup.md).

// maxStagedRestore is the size of a log up to which a restore shares its syncs with other replicas. A staging directory
// keeps all its files open.
const maxStagedRestore = 64 << 20

// ErrNotPlaced means that RestoreReplica must be called again later.
var ErrNotPlaced = replica.ErrNotPlaced

// RestoreReplica writes the files of a replica that the running restore fills, and opens the replica. It calls source
// only if the replica has not been restored before and is still wanted. The argument sizeBytes is the size of the log.
func (n *Node) RestoreReplica(
	key meta.PartitionKey, id uint64, sizeBytes int64, source func() (partition.Source, error),
) error {
	img, err := n.Metadata.CurrentImage()
	if err != nil {
		return ErrNotPlaced
	}
	return n.replicas.Restore(img, key, id, func(r *replica.Local, t *meta.Topic, cfg func() config.Topic) error {
		s, err := source()
		if err != nil {
			return err
		}
		return n.opener.writeRestored(r, t, s, sizeBytes <= maxStagedRestore, cfg)
	})
}

// AwaitsRestore reports whether this broker has a replica of a partition that still lacks its log from the backup.
func (n *Node) AwaitsRestore(key meta.PartitionKey) bool {
	r, ok := n.replicas.Find(key)
	return ok && n.replicas.StateOf(r).Rest == replica.RestRestoring
}

func (op *opener) writeRestored(
	r *replica.Local, t *meta.Topic, s partition.Source, staged bool, cfg func() config.Topic,
) error {
	fsys := op.opt.FS
	if err := fsys.RemoveAll(r.Dir); err != nil { // the remains of an earlier attempt
		return err
	}
	var dir *staging.Dir
	if staged {
		_, done := op.store.Opens().Begin()
		defer done()
		dir = op.store.Opens().Stage(r.Dir)
		if err := dir.Discard(); err != nil {
			return err
		}
		fsys = dir
	}
	o := op.partitionOptions(r, t, fsys, cfg)
	if _, ok := o.Machine.(partition.Ledger); ok {
		if err := op.store.Dir().MarkQueues(op.opt.FS); err != nil {
			return err
		}
	}
	frames := s.Frames
	s.Frames = func(f func(uint64, []byte) error) error {
		return frames(func(first uint64, b []byte) error {
			if err := cmp.Or(op.ctx.Err(), op.mayRestore(r)); err != nil {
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
		err = op.store.Opens().SyncNames()
	}
	if err != nil && staged {
		return errors.Join(err, dir.Discard())
	}
	if err != nil {
		return errors.Join(err, fsys.RemoveAll(r.Dir))
	}
	return partition.SaveRestored(o.Votes, at)
}

// mayRestore returns an error if a replica's download should end early.
func (op *opener) mayRestore(r *replica.Local) error {
	if op.replicas.StateOf(r).Unwanted {
		return ErrNotPlaced
	}
	return nil
}

// RoomForRestore returns how many bytes a restore may write before the disk nears the threshold at which it rejects
// produce requests. It returns math.MaxInt64 if the free space is unknown.
func (n *Node) RoomForRestore() int64 {
	_, free, err := n.disk.Check()
	if err != nil {
		return math.MaxInt64 // diskLoop reports the error
	}
	mark := max(n.disk.LastChecked().MarkBytes, 0)
	return max(int64(min(free, math.MaxInt64))-mark-mark/4, 0)
}
