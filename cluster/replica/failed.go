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
