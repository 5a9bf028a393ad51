package replica

import (
	"cmp"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the lists and counts of a Table. Periodic work walks only the sets of replicas that concern it.

// SetDue sets whether retention and compaction visit a replica although it sleeps.
func (rs *Table) SetDue(r *Local, due bool) {
	rs.mu.RLock()
	_, was := rs.due[r]
	rs.mu.RUnlock()
	if was != due {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.due.Set(r, due && r.Running.Load() != nil)
	}
}

// Open lists the replicas that run Raft, and the sleeping replicas that need a repair.
func (rs *Table) Open() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*Local, 0, len(rs.active)), maps.Keys(rs.active))
}

// Maintained lists the replicas of Open, and the sleeping replicas for which retention or compaction is due.
func (rs *Table) Maintained() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	out := slices.AppendSeq(make([]*Local, 0, len(rs.active)+len(rs.due)), maps.Keys(rs.active))
	for r := range rs.due {
		if _, listed := rs.active[r]; !listed {
			out = append(out, r)
		}
	}
	return out
}

// MaintenanceDone is called after retention or compaction has visited a replica, which may no longer be due.
func (rs *Table) MaintenanceDone(r *Local, p *partition.Partition) {
	if p.Sleep().Point() != nil {
		rs.Unsettled.Add(r)
	}
}

// All lists every replica. Periodic work must not call it.
func (rs *Table) All() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return slices.AppendSeq(make([]*Local, 0, len(rs.byID)), maps.Values(rs.byID))
}

// Stored lists the sleeping replicas whose files have not been read. Queues come first, because they may have timers.
func (rs *Table) Stored() []*Local {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	var queues, others []*Local
	for _, r := range rs.byID {
		if r.life.rest != RestStored {
			continue
		}
		if r.hasLedger {
			queues = append(queues, r)
		} else {
			others = append(others, r)
		}
	}
	return append(queues, others...)
}

func ByID(a, b *Local) int { return cmp.Compare(a.Self.ID, b.Self.ID) }

// UnwrittenPartition names a partition whose local replica is empty and has not been loaded.
type UnwrittenPartition struct {
	meta.PartitionKey
	Name string // of the topic
}

// UnwrittenQueues lists the partitions of queues for which this broker stands in, and which are unwritten.
func (rs *Table) UnwrittenQueues() (list []UnwrittenPartition) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		if r.hasLedger && r.life.rest == RestUnwritten && !r.life.unwanted && r.Stands.Load() {
			list = append(list, UnwrittenPartition{r.Key, r.Topic})
		}
	}
	return list
}

// Sleeping returns the number of replicas that sleep.
func (rs *Table) Sleeping() int { return int(rs.sleeping.Load()) }

// LoadedUnwritten returns the number of replicas that are loaded although they have never been written.
func (rs *Table) LoadedUnwritten() int { return int(rs.loadedUnwritten.Load()) }

// Awake returns the number of replicas that run Raft.
func (rs *Table) Awake() int { return int(rs.awake.Load()) }

// OpeningInternal counts the replicas of internal topics that are not open yet.
func (rs *Table) OpeningInternal() (notOpen int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for r := range rs.pending {
		if r.internal && !r.life.unwanted && r.life.err == nil && r.Running.Load() == nil {
			notOpen++
		}
	}
	return notOpen
}

// Counts returns the number of local replicas, how many of them are not open yet, and how many are damaged.
func (rs *Table) Counts() (total, notOpen, corrupt int) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	total, notOpen = len(rs.byID), len(rs.deferred)
	for r := range rs.pending {
		switch {
		case r.life.err != nil: // Failures lists these replicas
			if r.life.cause == damaged {
				corrupt++
			}
		case r.Running.Load() == nil && r.life.rest == RestNone:
			notOpen++
		}
	}
	return total, notOpen, corrupt
}
