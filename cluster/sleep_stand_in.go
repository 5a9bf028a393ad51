package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// The leader of a sleeping partition, its stand-in, is not elected. Every broker computes it from the metadata, the
// point at which the partition sleeps, and the state of the brokers. Brokers may disagree for a moment. That is safe,
// because a stand-in changes nothing without an election, and asks a majority before any final answer (rule L2).

// offer says how willing a broker is to stand in. It is the second byte of a ping.
type offer uint8

const (
	offerNone      offer = iota // the broker is starting, or its replicas do not sleep
	offerReluctant              // it is still loading its replicas, is stopping, or is sick
	offerReady
	offerUnresolved // it is ready, but clients may still have its old address
)

// brokerState is what the choice of a stand-in needs to know about a live broker.
type brokerState struct {
	incarnation    uint64
	offer          offer
	draining, full bool
	unresolved     bool // it has sent offerUnresolved, which the field offer has as offerReady
	// A sick broker stands in only where no other can. An unreachable one does not count towards a majority either.
	sick, unreachable bool
}

// rank orders the brokers that can stand in. The lowest rank is preferred.
func (b brokerState) rank() int {
	switch {
	case b.sick:
		return 5
	case b.offer != offerReady:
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

// brokerView holds the live, registered brokers. It is immutable.
type brokerView map[int32]brokerState

// usable reports whether a voter is on a live broker and on that broker's present disk. It also returns the voter's
// position in the metadata.
func (v brokerView) usable(mp *meta.Partition, voter partition.Replica) (position int, ok bool) {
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

// standIn returns the replica that leads a partition while it sleeps at a point: the first in-sync replica in the
// metadata, among the brokers of the best rank. There is none unless a majority of the voters could elect it.
func (v brokerView) standIn(
	mp *meta.Partition, at *partition.SleepPoint, failed partition.VoterSet,
) (best partition.Replica, ok bool) {
	usable, bestRank, bestPosition := 0, 0, 0
	for i, voter := range at.Voters {
		position, isUsable := v.usable(mp, voter)
		if !isUsable || failed.Has(i) || (v[voter.Node].unreachable && len(at.Voters) > 1) {
			continue
		}
		usable++
		b := v[voter.Node]
		if !at.InSync.Has(i) || b.offer == offerNone {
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
func (v brokerView) inSync(
	mp *meta.Partition, at *partition.SleepPoint, failed partition.VoterSet, standIn partition.Replica,
) []int32 {
	nodes := make([]int32, 0, len(at.Voters))
	for _, set := range [2][]meta.Replica{mp.Replicas, mp.Removing} {
		for _, r := range set {
			i, b := slices.Index(at.Voters, replica.InRaft(r)), v[r.Node]
			confirmed := b.offer == offerReady && b.incarnation == r.Incarnation && at.InSync.Has(i) && !failed.Has(i)
			if confirmed || r.ID == standIn.ID {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// standInBrokers holds the brokers' offers, and the view that is made from them.
type standInBrokers struct {
	current atomic.Pointer[brokerView]

	mu      sync.Mutex // guards the fields below, and orders the writes of current and of the pings' offer
	offers  map[int32]offer
	enabled bool // whether replicas could sleep at the last refresh
}

func (b *standInBrokers) init() {
	b.offers = map[int32]offer{}
	b.current.Store(&brokerView{})
}

func (b *standInBrokers) view() brokerView { return *b.current.Load() }

// ownOffer returns what this broker should offer now.
func (s *sleeper) ownOffer(enabled bool) offer {
	switch {
	case !s.serving.Load(), !enabled && s.replicas.Sleeping() == 0:
		return offerNone
	case !enabled || !s.loaded.Load() || s.stopping.Load() || s.starts.stalled() || s.peers.Broker(s.self).Sick():
		return offerReluctant
	case s.peers.AvoidsOwnName():
		return offerUnresolved
	}
	return offerReady
}

// refresh rebuilds the view of the brokers. If the view has changed, all replicas are settled again. It does not block.
func (s *sleeper) refresh() {
	b := &s.brokers
	b.mu.Lock()
	defer b.mu.Unlock()
	img, enabled := s.metadata.Image(), s.sleepAfter() > 0
	own := s.ownOffer(enabled)
	b.offers[s.self] = own
	next, members := brokerView{}, s.peers.KnownMembers()
	for _, id := range s.peers.Liveness().List() {
		broker := img.Brokers[id]
		if broker == nil {
			continue
		}
		if m := members[id]; peers.RunsOnEmptyDisk(m) && m.Incarnation != broker.Incarnation {
			continue // the registered disk is gone, although the metadata cannot say so without a controller
		}
		state := brokerState{incarnation: broker.Incarnation, draining: img.Draining(id)}
		state.offer, state.unresolved = min(b.offers[id], offerReady), b.offers[id] == offerUnresolved
		state.sick, state.unreachable = s.peers.Broker(id).Sick(), s.peers.Broker(id).State == health.Unreachable
		if broker.Fenced || state.sick { // clients are not sent to it
			state.offer = min(state.offer, offerReluctant)
		}
		state.full = s.peers.FoundFull(id)
		next[id] = state
	}
	if !maps.Equal(next, b.view()) || enabled != b.enabled {
		b.current.Store(&next)
		b.enabled = enabled
		s.ChangedAll()
	}
	s.peers.SetOffer(uint8(own))
}

// offer makes this broker available as a stand-in, and ends its start.
func (s *sleeper) offer() {
	s.serving.Store(true)
	s.refresh()
	s.started.Store(true)
}

// recordOffer stores the offer of another broker.
func (s *sleeper) recordOffer(node int32, o offer) {
	b := &s.brokers
	b.mu.Lock()
	changed := b.offers[node] != o
	b.offers[node] = o
	b.mu.Unlock()
	if changed {
		s.refresh()
	}
}

// handOver makes the other brokers stand in for this one wherever they can, and waits until they know.
func (s *sleeper) handOver(ctx context.Context) {
	s.stopping.Store(true)
	s.refresh()
	if s.replicas.Sleeping() == 0 {
		return
	}
	pings := map[int32][]byte{}
	for _, id := range s.peers.Liveness().Peers() {
		pings[id] = s.peers.Ping()
	}
	s.peers.AskEach(ctx, s.timing.RoundTimeout, wire.KindPing, pings, func(int32, []byte) {})
}
