package cluster

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// sleepHost implements partition.SleepHost for one replica.
type sleepHost struct {
	s      *sleeper
	r      *replica
	staged *staging.Dir // the directory of an unwritten replica; otherwise nil
}

func (h *sleepHost) SleepAfter() time.Duration { return h.s.sleepAfter() }

// MaySleep requires current metadata that asks for no change of the members. Every live broker of the group must offer
// to stand in: a broker that does not let its replicas sleep would wake the group again.
func (h *sleepHost) MaySleep(voters []partition.Replica) bool {
	n := h.s.node
	_, mp, ok := n.Image().Lookup(h.r.key.Topic, h.r.key.Partition)
	if !ok || !h.s.compared.Load() || membersChanging(mp, voters) {
		return false
	}
	view := h.s.brokers.view()
	return !slices.ContainsFunc(voters, func(v partition.Replica) bool {
		return n.replicates(v.Node) && view[v.Node].offer == offerNone
	})
}

func (h *sleepHost) Alive(r partition.Replica) bool { return h.s.node.replicates(r.Node) }

func (h *sleepHost) Failed(r partition.Replica) bool {
	entry, ok := h.s.node.leaders.Get(h.r.key)
	return ok && entry.Asleep != nil && entry.Failed.Has(slices.Index(entry.Asleep.Voters, r))
}

func (h *sleepHost) Wake() { h.s.starts.request(h.r, startForClient) }

func (h *sleepHost) Confirm(at *partition.SleepPoint) <-chan error { return h.s.terms.confirm(h.r, at) }

func (h *sleepHost) SendQuestions() { h.s.terms.flush() }

func (h *sleepHost) Create(build func() error) error {
	_, done := h.s.node.store.opens.begin()
	defer done()
	err := h.staged.Discard() // remains of an earlier attempt
	if err == nil {
		err = build()
	}
	if err == nil {
		err = h.staged.Commit()
	}
	if err != nil {
		return errors.Join(err, h.staged.Discard())
	}
	return nil
}

// Slept announces the point at once, so that the announcement precedes any new election by this replica.
func (h *sleepHost) Slept(at *partition.SleepPoint) {
	n := h.s.node
	h.s.sleeps.Add(1)
	h.r.endpoint.Store(nil)
	n.announce.Announce(sleepEntry(h.r.key, at, 0))
	n.replicas.track(h.r)
	h.s.changed(h.r)
}

// Started tells the failover driver first, because a scan would take the replica for one that has lost its leader.
func (h *sleepHost) Started() {
	h.s.wakes.Add(1)
	h.s.node.failover.Woken(&h.r.Replica, false, false)
	h.s.node.replicas.track(h.r)
}

func (h *sleepHost) Resumed(p *partition.Partition, epoch int32) {
	h.s.node.announceLeader(h.r, p, epoch)
}

func (h *sleepHost) Stopped() {
	h.s.node.replicas.track(h.r)
	h.s.changed(h.r)
}
