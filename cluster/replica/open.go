package replica

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// This file has the part of Table that opens replicas.

// tryOpenLocked starts opening a replica, or lets it rest, unless it is open or must wait.
func (rs *Table) tryOpenLocked(r *Local, now time.Time) {
	if !r.life.mayOpen(now, rs.seenCurrent) {
		return
	}
	t, p, ok := rs.seen.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok {
		return
	}

	// The Recoverer must first make a chosen replica the only voter.
	if c := p.Recovery; c != nil && c.Replica == r.Self.ID && c.Term != r.life.refused {
		return
	}

	// Whether a replica rests is decided once.
	if !r.life.classified {
		rest, point := rs.host.KindOf(rs.seen, r, t, r.life.found)
		rs.applyLocked(r, classify{rest, point})
	}
	if rs.applyLocked(r, startOpen{now: now, current: rs.seenCurrent}) {
		rs.startLocked(rs.opener(r, t, p, rs.host.OpenPartition))
	} else {
		rs.Unsettled.Add(r)
	}
}

// opener returns the operation of the phase opening. It runs without the table's lock.
func (rs *Table) opener(r *Local, t *meta.Topic, mp *meta.Partition, open OpenFunc) func() {
	var bootstrap []partition.Replica
	if mp.InitialReplica(r.Self.ID) {
		bootstrap = InitialVoters(mp)
	}
	cfg := rs.configs.of(t)

	return func() {
		// The replica may have waited for a slot while the broker began to stop.
		rs.mu.Lock()
		closed := rs.closed
		r.Opened = time.Now()
		rs.mu.Unlock()
		if closed {
			rs.endOpen(r, partition.ErrClosed)
			return
		}

		p, err := open(r, t, bootstrap, cfg)
		if err == nil {
			if p.Sleep().Point() != nil {
				rs.host.BeforeUse(r, p)
			}
			r.Running.Store(p)
		}
		rs.endOpen(r, err)
	}
}

// endOpen records the result of opening a replica, and notifies the broker.
func (rs *Table) endOpen(r *Local, err error) {
	rs.mu.Lock()
	wasLoad := r.life.rest != RestNone && !r.life.unwanted && err == nil
	expected := errors.Is(err, partition.ErrChosen) || (rs.closed && errors.Is(err, partition.ErrClosed))
	if err != nil && !expected {
		rs.logFailureLocked(r, err)
	}
	rs.endLocked(r, endOpen{err: err, now: time.Now()})
	rs.mu.Unlock()

	if err == nil {
		rs.host.ReplicaOpened(r)
	}
	rs.Unsettled.Add(r)

	// Loading a resting replica leaves nothing to reconcile, and may happen thousands of times in a second.
	if !wasLoad {
		rs.ReconcileSoon()
	}
}
