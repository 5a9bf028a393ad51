package replica

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of Table that handles failed replicas and their directories.

// DamagedSuffix marks the directory of a replica that has been replaced. Such a quarantined directory is kept for
// inspection only. A partition's newest quarantined directory remains until the replacement becomes a voter.
const DamagedSuffix = ".damaged"

// quarantineKey is the part of a replica's directory name that all replicas of its partition share.
func quarantineKey(name string, id uint64) string {
	return strings.TrimSuffix(name, "-"+strconv.FormatUint(id, 10))
}

// foundQuarantined records a quarantined directory found at startup. If a partition has two, it deletes the older one.
func (rs *Table) foundQuarantined(name string) {
	base := strings.TrimSuffix(name, DamagedSuffix)
	id, err := strconv.ParseUint(base[strings.LastIndexByte(base, '-')+1:], 10, 64)
	if err != nil {
		return
	}
	key := quarantineKey(base, id)
	if old, ok := rs.quarantined[key]; ok {
		if len(old) > len(name) || len(old) == len(name) && old > name { // the names differ only in the replica ID
			old, name = name, old
		}
		rs.deleteInBackground(filepath.Join(rs.dir, old))
	}
	rs.quarantined[key] = name
}

// Quarantine renames the directory of a replica that has been replaced, and deletes its votes.
func (rs *Table) Quarantine(r *Local) {
	name := filepath.Base(r.Dir)
	switch err := rs.fs.Rename(r.Dir, r.Dir+DamagedSuffix); {
	case errors.Is(err, fs.ErrNotExist): // the directory was lost
		if err := rs.host.ReleaseLog(r.Dir); err != nil {
			rs.log.Warn("Releasing the log of a lost replica", "folder", r.Dir, "err", err)
		}
	case err != nil:
		rs.log.Warn("Quarantining a replica", "folder", r.Dir, "err", err)
		return
	default:
		if err = rs.fs.SyncDir(rs.dir); err == nil {
			err = rs.host.ReleaseLog(r.Dir)
		}
		if err != nil {
			rs.log.Warn("Quarantining a replica", "folder", r.Dir, "err", err)
		}
		rs.mu.Lock()
		key := quarantineKey(name, r.Self.ID)
		old := rs.quarantined[key]
		rs.quarantined[key] = name + DamagedSuffix
		rs.mu.Unlock()
		if old != "" {
			rs.deleteInBackground(filepath.Join(rs.dir, old))
		}
		rs.log.Info("Replica quarantined", "folder", r.Dir+DamagedSuffix)
	}
	if err := rs.host.DeleteVotes(r.Self.ID); err != nil {
		rs.log.Warn("Deleting the votes of a quarantined replica", "replica", r.Self.String(), "err", err)
	}
}

// Quarantined returns the number of quarantined directories.
func (rs *Table) Quarantined() int {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return len(rs.quarantined)
}

// ClearQuarantine deletes the quarantined directories of partitions whose local replica is rebuilt, or that no longer
// have a local replica.
func (rs *Table) ClearQuarantine(whole func(*Local) bool) {
	rs.mu.RLock()
	here := make(map[string]*Local, len(rs.quarantined))
	if len(rs.quarantined) > 0 {
		for _, r := range rs.byKey {
			here[quarantineKey(filepath.Base(r.Dir), r.Self.ID)] = r
		}
	}
	var gone []string
	for key := range rs.quarantined {
		if r, ok := here[key]; !ok || whole(r) {
			gone = append(gone, key)
		}
	}
	rs.mu.RUnlock()
	for _, key := range gone {
		rs.mu.Lock()
		name := rs.quarantined[key]
		delete(rs.quarantined, key)
		rs.mu.Unlock()
		rs.deleteInBackground(filepath.Join(rs.dir, name))
	}
}

// StopFailed closes a replica that has stopped after an error. A damaged replica stays closed until it is replaced.
// After a failed write, the replica is reopened with a backoff; opening rewrites and syncs everything that may not be
// durable (safety rule 8).
func (rs *Table) StopFailed(r *Local, p *partition.Partition) {
	rs.mu.Lock()
	if rs.closed || r.busy || r.Running.Load() != p {
		rs.mu.Unlock()
		return
	}
	r.busy = true
	rs.mu.Unlock()
	err := p.Err()
	rs.take(r)
	if cerr := p.Close(); cerr != nil {
		rs.log.Debug("Closing a replica that stopped", "topic", r.Topic, "partition", r.Key.Partition, "err", cerr)
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.busy = false
	rs.failedLocked(r, err)
	if !r.damaged {
		r.storeFailed(time.Now())
	}
	rs.Sleep.Changed(r)
}

// storeFailed schedules the reopening of the replica. The pause doubles with each failure, and is reset if the replica
// ran for a minute.
func (r *Local) storeFailed(now time.Time) {
	if now.Sub(r.Opened) > 2*maxReopenPause {
		r.failures = 0
	}
	r.retryAt = now.Add(min(RetryPause<<min(r.failures, 10), maxReopenPause))
	r.failures++
}

// failedLocked records why a replica is not open.
func (rs *Table) failedLocked(r *Local, err error) {
	if r.err == nil || r.err.Error() != err.Error() {
		rs.log.Error("Replica failed",
			"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "err", err)
	}
	r.err = err
	if partition.IsDamage(err) && !r.damaged {
		r.damaged = true
		rs.FoundDamaged.Add(1)
	}
}

// DueForRepair returns the damaged replicas that are due to be reported to their leaders, and schedules their next
// report.
func (rs *Table) DueForRepair(now time.Time) (out []*Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for r := range rs.pending {
		if r.damaged && !r.busy && !rs.closed && !now.Before(r.retryAt) {
			r.retryAt = now.Add(time.Second)
			out = append(out, r)
		}
	}
	return out
}

func (rs *Table) SetWaits(r *Local, waits string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if waits != r.waits && waits != "" {
		rs.log.Warn("Damaged replica is not rebuilt yet",
			"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "because", waits)
	}
	r.waits = waits
}

func (rs *Table) ErrOf(r *Local) error {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return r.err
}

// Failures returns the replicas that are damaged or failed to open, sorted by topic and partition.
func (rs *Table) Failures() []api.ReplicaFailure {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	var out []api.ReplicaFailure
	for r := range rs.pending {
		if r.err != nil {
			out = append(out, api.ReplicaFailure{
				Topic: r.Topic, Partition: r.Key.Partition, Replica: r.Self.ID, Damaged: r.damaged,
				NeedsRecovery: r.unclean != nil, Reason: r.err.Error(), Waits: r.waits,
			})
		}
	}
	slices.SortFunc(out, func(a, b api.ReplicaFailure) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Replica, b.Replica))
	})
	return out
}
