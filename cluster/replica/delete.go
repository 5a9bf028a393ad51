package replica

import (
	"path/filepath"

	"github.com/balsa-broker/balsa/partition"
)

// Discarding is a state machine that is notified before its replica is deleted from this broker.
type Discarding interface{ Discarding(*partition.Partition) }

// removeLocked starts removing an unwanted replica, unless another operation runs. A replica that has neither a
// partition nor a directory is only dropped from the table.
func (rs *Table) removeLocked(r *Local) {
	switch {
	case !rs.applyLocked(r, startRemove{}):
	case r.life.rest == RestUnwritten || r.life.rest == RestJoining:
		rs.dropLocked(r)
	default:
		rs.startLocked(func() { rs.remove(r) })
	}
}

// dropLocked takes a replica out of the table, and reports whether its partition has a newer replica on this broker.
func (rs *Table) dropLocked(r *Local) (replaced bool) {
	rs.discardNotesLocked(r)
	delete(rs.byID, r.Self.ID)
	replaced = rs.byKey[r.Key] != r
	if !replaced {
		delete(rs.byKey, r.Key)
	}
	rs.trackLocked(r)
	return replaced
}

// remove closes and deletes a replica that the metadata no longer assigns to this broker. If the replica is being
// rebuilt here, its directory is quarantined until the replacement becomes a voter.
func (rs *Table) remove(r *Local) {
	p := rs.takeForGood(r)

	// A replaced replica is not quarantined after a power loss, because all replicas are replaced then, and two copies
	// of each may not fit on the disk.
	rs.mu.Lock()
	replaced := rs.dropLocked(r)
	rebuilt := r.life.cause == damaged || (replaced && r.life.cause != unclean)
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
		rs.dirs.discard(r.Self.ID, r.Dir)
	}
	rs.ReconcileSoon()
}

// Quarantine renames the directory of a replica that has been replaced, and deletes its votes.
func (rs *Table) Quarantine(r *Local) { rs.dirs.quarantine(r.Self.ID, r.Dir) }

// Quarantined returns the number of quarantined directories.
func (rs *Table) Quarantined() int { return len(rs.dirs.inQuarantine()) }

// ClearQuarantine deletes the quarantined directories of partitions whose local replica is rebuilt, or that no longer
// have a local replica.
func (rs *Table) ClearQuarantine(whole func(*Local) bool) {
	unneeded := rs.dirs.inQuarantine()
	if len(unneeded) == 0 {
		return
	}

	// A directory is kept while its replacement is incomplete.
	rs.mu.RLock()
	for _, r := range rs.byKey {
		name, _, _ := splitDirName(filepath.Base(r.Dir))
		if _, listed := unneeded[name]; listed && !whole(r) {
			delete(unneeded, name)
		}
	}
	rs.mu.RUnlock()

	for name, id := range unneeded {
		rs.dirs.release(name, id)
	}
}
