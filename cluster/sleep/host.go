package sleep

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
	"github.com/balsa-broker/balsa/partition"
)

// sleepHost implements partition.SleepHost for one replica.
type sleepHost struct {
	s      *Sleeper
	r      *replica.Local
	staged *staging.Dir // the directory of an unwritten replica; otherwise nil
}

// Host returns the partition.SleepHost of a replica. staged is the directory of an unwritten replica, or nil.
func (s *Sleeper) Host(r *replica.Local, staged *staging.Dir) partition.SleepHost {
	return &sleepHost{s: s, r: r, staged: staged}
}

func (h *sleepHost) SleepAfter() time.Duration { return h.s.IdleTime() }

// MaySleep requires current metadata that asks for no change of the members. Every live broker of the group must offer
// to stand in: a broker that does not let its replicas sleep would wake the group again.
func (h *sleepHost) MaySleep(voters []partition.Replica) bool {
	_, mp, ok := h.s.metadata.Image().Lookup(h.r.Key.Topic, h.r.Key.Partition)
	if !ok || !h.s.locator.Compared() || moves.MembersChanging(mp, voters) {
		return false
	}
	view := h.s.locator.Brokers()
	return !slices.ContainsFunc(voters, func(v partition.Replica) bool {
		return h.s.peers.Replicates(v.Node) && view.OfferOf(v.Node) == locate.OfferNone
	})
}

func (h *sleepHost) Alive(r partition.Replica) bool { return h.s.peers.Replicates(r.Node) }

func (h *sleepHost) Failed(r partition.Replica) bool {
	entry, ok := h.s.leaders.Get(h.r.Key)
	return ok && entry.Asleep != nil && entry.Failed.Has(slices.Index(entry.Asleep.Voters, r))
}

func (h *sleepHost) Wake() { h.s.starts.request(h.r, startForClient) }

func (h *sleepHost) Confirm(at *partition.SleepPoint) <-chan error { return h.s.terms.confirm(h.r, at) }

func (h *sleepHost) SendQuestions() { h.s.terms.flush() }

func (h *sleepHost) Create(build func() error) error {
	_, done := h.s.store.Opens().Begin()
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
	h.s.sleeps.Add(1)
	h.r.Endpoint.Store(nil)
	h.s.announce.Announce(sleepEntry(h.r.Key, at, 0))
	h.s.replicas.Track(h.r)
	h.s.Changed(h.r)
}

// Started tells the failover driver first, because a scan would take the replica for one that has lost its leader.
func (h *sleepHost) Started() {
	h.s.wakes.Add(1)
	h.s.failover.Woken(&h.r.Replica, false, false)
	h.s.replicas.Track(h.r)
}

func (h *sleepHost) Resumed(p *partition.Partition, epoch int32) {
	h.s.publisher.announceLeader(h.r, p, epoch)
}

func (h *sleepHost) Stopped() {
	h.s.replicas.Track(h.r)
	h.s.Changed(h.r)
}
