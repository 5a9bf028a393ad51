package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of Table that handles failed replicas.

// StopFailed closes a replica that has stopped after an error. A damaged replica stays closed until it is replaced.
// After a failed write, the replica is reopened with a backoff; opening rewrites and syncs everything that may not be
// durable (safety rule 8).
func (rs *Table) StopFailed(r *Local, p *partition.Partition) {
	rs.mu.Lock()
	started := !rs.closed && r.Running.Load() == p && rs.applyLocked(r, startClose{})
	rs.mu.Unlock()
	if !started {
		return
	}

	err := p.Err()
	rs.take(r)
	if cerr := p.Close(); cerr != nil {
		rs.log.Debug("Closing a replica that stopped", "topic", r.Topic, "partition", r.Key.Partition, "err", cerr)
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.logFailureLocked(r, err)
	rs.endLocked(r, endClose{err: err, now: time.Now(), ran: time.Since(r.Opened)})
	rs.Unsettled.Add(r)
}

// logFailureLocked logs an error of a replica, unless it repeats the last one.
func (rs *Table) logFailureLocked(r *Local, err error) {
	if last := r.life.err; last == nil || last.Error() != err.Error() {
		rs.log.Error("Replica failed",
			"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "err", err)
	}
}

// DueForRepair returns the damaged replicas that are due to be reported to their leaders, and schedules their next
// report.
func (rs *Table) DueForRepair(now time.Time) (out []*Local) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for r := range rs.pending {
		if !rs.closed && r.life.cause == damaged && rs.applyLocked(r, report{now}) {
			out = append(out, r)
		}
	}
	return out
}

// SetWaits records why a damaged replica has not been rebuilt yet.
func (rs *Table) SetWaits(r *Local, waits string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.applyLocked(r, explain(waits)) && waits != "" {
		rs.log.Warn("Damaged replica is not rebuilt yet",
			"topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String(), "because", waits)
	}
}

// ErrOf returns why a replica has failed, or nil.
func (rs *Table) ErrOf(r *Local) error {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return r.life.err
}

// Failures returns the replicas that are damaged or failed to open, sorted by topic and partition.
func (rs *Table) Failures() []api.ReplicaFailure {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	var out []api.ReplicaFailure
	for r := range rs.pending {
		if f := r.life.failure; f.cause != noFailure {
			out = append(out, api.ReplicaFailure{
				Topic: r.Topic, Partition: r.Key.Partition, Replica: r.Self.ID, Damaged: f.cause == damaged,
				NeedsRecovery: f.cause == unclean, Reason: f.err.Error(), Waits: f.waits,
			})
		}
	}
	slices.SortFunc(out, func(a, b api.ReplicaFailure) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Replica, b.Replica))
	})
	return out
}
