package locate

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// The leader of a sleeping partition, its stand-in, is not elected. Every broker computes it from the metadata, the
// point at which the partition sleeps, and the state of the brokers. Brokers may disagree for a moment. That is safe,
// because a stand-in changes nothing without an election, and asks a majority before any final answer (rule L2).

// Offer says how willing a broker is to stand in. It is the second byte of a ping.
type Offer uint8

const (
	OfferNone      Offer = iota // the broker is starting, or its replicas do not sleep
	OfferReluctant              // it is still loading its replicas, is stopping, or is sick
	OfferReady
	OfferUnresolved // it is ready, but clients may still have its old address
)

// brokerState is what the choice of a stand-in needs to know about a live broker.
type brokerState struct {
	incarnation    uint64
	offer          Offer
	draining, full bool
	unresolved     bool // it has sent OfferUnresolved, which the field offer has as OfferReady
	// A sick broker stands in only where no other can. An unreachable one does not count towards a majority either.
	sick, unreachable bool
}

// rank orders the brokers that can stand in. The lowest rank is preferred.
func (b brokerState) rank() int {
	switch {
	case b.sick:
		return 5
	case b.offer != OfferReady:
		return 4
	case b.draining:
		return 3
	case b.full:
		return 2
	case b.unresolved:
		return 1
	}
	return 0
}

// Brokers holds the live, registered brokers. It is immutable.
type Brokers map[int32]brokerState

// Usable reports whether a voter is on a live broker and on that broker's present disk. It also returns the voter's
// position in the metadata.
func (v Brokers) Usable(mp *meta.Partition, voter partition.Replica) (position int, ok bool) {
	b, alive := v[voter.Node]
	for _, set := range [2][]meta.Replica{mp.Replicas, mp.Removing} {
		for _, r := range set {
			if r.ID == voter.ID {
				return position, alive && r.Incarnation == b.incarnation
			}
			position++
		}
	}
	return 0, false
}

// StandIn returns the replica that leads a partition while it sleeps at a point: the first in-sync replica in the
// metadata, among the brokers of the best rank. There is none unless a majority of the voters could elect it.
func (v Brokers) StandIn(
	mp *meta.Partition, at *partition.SleepPoint, failed partition.VoterSet,
) (best partition.Replica, ok bool) {
	usable, bestRank, bestPosition := 0, 0, 0
	for i, voter := range at.Voters {
		position, isUsable := v.Usable(mp, voter)
		if !isUsable || failed.Has(i) || (v[voter.Node].unreachable && len(at.Voters) > 1) {
			continue
		}
		usable++
		b := v[voter.Node]
		if !at.InSync.Has(i) || b.offer == OfferNone {
			continue
		}
		if rank := b.rank(); !ok || rank < bestRank || (rank == bestRank && position < bestPosition) {
			best, bestRank, bestPosition, ok = voter, rank, position, true
		}
	}
	return best, ok && usable > len(at.Voters)/2
}

// inSync returns the brokers of a sleeping partition's in-sync replicas, in the order of the metadata. A broker that
// has restarted counts only when it has loaded its replicas, because a rolling restart relies on the result.
func (v Brokers) inSync(
	mp *meta.Partition, at *partition.SleepPoint, failed partition.VoterSet, standIn partition.Replica,
) []int32 {
	nodes := make([]int32, 0, len(at.Voters))
	for _, set := range [2][]meta.Replica{mp.Replicas, mp.Removing} {
		for _, r := range set {
			i, b := slices.Index(at.Voters, replica.InRaft(r)), v[r.Node]
			confirmed := b.offer == OfferReady && b.incarnation == r.Incarnation && at.InSync.Has(i) && !failed.Has(i)
			if confirmed || r.ID == standIn.ID {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// OfferOf returns a broker's offer. It is OfferNone if the broker is down, and never OfferUnresolved.
func (v Brokers) OfferOf(node int32) Offer { return v[node].offer }

// Brokers returns the brokers as of the last call of UpdateBrokers. Each change gives a new pointer. It takes no lock.
func (lc *Locator) Brokers() *Brokers { return lc.brokers.Load() }

// UpdateBrokers rebuilds the result of Brokers from the brokers' offers, and reports whether it has changed. Calls must
// not overlap. It does not block.
func (lc *Locator) UpdateBrokers(offers map[int32]Offer) (changed bool) {
	img := lc.metadata.Image()
	next, members := Brokers{}, lc.peers.KnownMembers()
	for _, id := range lc.peers.Liveness().List() {
		broker := img.Brokers[id]
		if broker == nil {
			continue
		}
		if m := members[id]; peers.RunsOnEmptyDisk(m) && m.Incarnation != broker.Incarnation {
			continue // the registered disk is gone, although the metadata cannot say so without a controller
		}
		state := brokerState{incarnation: broker.Incarnation, draining: img.Draining(id)}
		state.offer, state.unresolved = min(offers[id], OfferReady), offers[id] == OfferUnresolved
		state.sick, state.unreachable = lc.peers.Broker(id).Sick(), lc.peers.Broker(id).State == health.Unreachable
		if broker.Fenced || state.sick { // clients are not sent to it
			state.offer = min(state.offer, OfferReluctant)
		}
		state.full = lc.peers.FoundFull(id)
		next[id] = state
	}

	if maps.Equal(next, *lc.Brokers()) {
		return false
	}
	lc.brokers.Store(&next)
	return true
}

// Compared reports whether this broker has current metadata and the other brokers' leader tables. Until then, a missing
// entry in the leader table means nothing.
func (lc *Locator) Compared() bool { return lc.compared.Load() }

// MarkCompared makes Compared true.
func (lc *Locator) MarkCompared() { lc.compared.Store(true) }

// MaySleep reports whether a topic's partitions can sleep. The coordinators of internal topics rely on epochs that
// belong to one broker.
func MaySleep(t *meta.Topic) bool { return !t.Internal && !t.InMemory() }

// ListsInSync reports whether an entry of the leader table, which may be nil, counts a replica as in sync.
func ListsInSync(entry *leaders.Leadership, r partition.Replica) bool {
	switch {
	case entry == nil:
		return false
	case entry.Asleep == nil:
		return slices.Contains(entry.InSync, r.Node)
	}
	return entry.Asleep.IsInSync(r) && !entry.Failed.Has(slices.Index(entry.Asleep.Voters, r))
}
