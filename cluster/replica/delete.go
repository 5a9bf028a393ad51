package replica

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/partition"
)

// Discarding is a state machine that is notified before its replica is deleted from this broker.
type Discarding interface{ Discarding(*partition.Partition) }

// removeLocked starts removing an unwanted replica, unless it is busy. A replica that has neither a partition nor a
// directory is only dropped from the table.
func (rs *Table) removeLocked(r *Local) {
	switch {
	case r.busy:
	case r.rest == RestUnwritten || r.rest == RestJoining:
		delete(rs.byID, r.Self.ID)
		if rs.byKey[r.Key] == r {
			delete(rs.byKey, r.Key)
		}
		rs.trackLocked(r)
	default:
		r.busy = true
		rs.startLocked(func() { rs.remove(r) })
	}
}

// remove closes and deletes a replica that the metadata no longer assigns to this broker. If the replica is being
// rebuilt here, its directory is quarantined until the replacement becomes a voter.
func (rs *Table) remove(r *Local) {
	r.Settling.Lock()
	r.StopTimer()
	rs.Sleep.SetLeftBehind(r, false)
	r.Settling.Unlock()
	p := rs.take(r)
	rs.mu.Lock()
	rebuilt := r.damaged
	delete(rs.byID, r.Self.ID)
	if rs.byKey[r.Key] == r {
		delete(rs.byKey, r.Key)
		// The replica has a replacement on this broker. It is not quarantined after a power loss, because all replicas are
		// replaced then, and two copies of each may not fit on the disk.
	} else if r.unclean == nil {
		rebuilt = true
	}
	rs.trackLocked(r)
	rs.mu.Unlock()
	if rebuilt {
		if p != nil {
			if err := p.Close(); err != nil {
				rs.log.Warn("Closing a replaced replica", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
			}
		}
		rs.Quarantine(r)
	} else {
		if p != nil {
			if m, ok := p.Machine().(Discarding); ok {
				m.Discarding(p)
			}
			p.Discard()
		}
		rs.discard(r.Self.ID, r.Dir)
	}
	rs.ReconcileSoon()
}

// discard deletes a replica and its votes. It renames the directory before it returns, and deletes the files in the
// background.
func (rs *Table) discard(id uint64, dir string) {
	gone := dir + DeletedSuffix
	err := rs.fs.Rename(dir, gone)
	if err == nil {
		if err = rs.fs.SyncDir(rs.dir); err == nil {
			rs.deleteInBackground(gone)
		}
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(rs.host.DeleteVotes(id), rs.host.ReleaseLog(dir))
	}
	if err != nil {
		rs.log.Warn("Deleting a replica", "folder", dir, "err", err)
		return
	}
	rs.log.Debug("Replica deleted", "folder", dir)
}

// deleteInBackground deletes a directory file by file, which can take minutes. If the broker stops meanwhile, the
// deletion resumes after the next start.
func (rs *Table) deleteInBackground(gone string) {
	stopped := func() bool {
		rs.mu.RLock()
		defer rs.mu.RUnlock()
		return rs.closed
	}
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	if rs.closed {
		return
	}
	rs.wg.Go(func() {
		rs.deleting <- struct{}{}
		defer func() { <-rs.deleting }()
		files, err := rs.fs.ReadDir(gone)
		for _, f := range files {
			if stopped() {
				return
			}
			err = errors.Join(err, rs.fs.RemoveAll(filepath.Join(gone, f.Name())))
		}
		if err = errors.Join(err, rs.fs.RemoveAll(gone)); err != nil {
			rs.log.Warn("Removing a replica's files", "folder", gone, "err", err)
		}
	})
}
