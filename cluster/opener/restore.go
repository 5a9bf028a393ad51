package opener

import (
	"cmp"
	"errors"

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

// WriteRestored writes the files of a closed replica from a log of the given size.
func (op *Opener) WriteRestored(
	r *replica.Local, t *meta.Topic, s partition.Source, sizeBytes int64, cfg func() config.Topic,
) error {
	fsys, staged := op.opt.FS, sizeBytes <= maxStagedRestore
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
func (op *Opener) mayRestore(r *replica.Local) error {
	if op.replicas.StateOf(r).Unwanted {
		return replica.ErrNotPlaced
	}
	return nil
}
