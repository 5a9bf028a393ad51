// Package leader runs on the leader of a partition. It appends the batches of producers, logs ledger commands, and sends
// assigned messages to gateways. It also makes every decision that needs a clock, a policy or the content of a message.
//
// Only Replica, the Raft state machine that holds the ledger, also runs on followers.
package leader

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

// Publisher publishes the messages that a leader creates: dead-lettered and forwarded messages, and the check requests
// of half queues. It is this broker's producer.Producers.
type Publisher interface {
	Route(vhost string, m *message.Message, without func(queue string) bool, c message.Confirmer, tag uint64) (bool,
		error)
	Send(to []router.Target, m *message.Message, c message.Confirmer, tag uint64)
	SendToPartition(t *meta.Topic, partition int32, key []byte, m *message.Message, c message.Confirmer)
	Check(ctx context.Context, to *router.Target, m *message.Message, exempt rules.Exemptions) error
}

// Counters are the metrics of the queues that this broker has led since it started.
type Counters struct {
	DeadLettersStored, Forwarded, Relocated   atomic.Int64
	Committed, RolledBack, Unanswered, Checks atomic.Int64 // metrics of half queues
	MemoryRefusals                            atomic.Int64
}

// Leaders manages the queue partitions that this broker leads, and serves the requests of gateways. Its methods may be
// called concurrently.
type Leaders struct {
	*host.Host
	Counters Counters

	rpc           *rpc.Client
	publisher     Publisher
	topology      *topology.Topology
	waker         *wake.Waker
	closedTimeout time.Duration

	pauses          pauseDetector
	policiesApplied atomic.Pointer[meta.Policies] // see applyPolicies
	caches          messageCaches
	rooms           appendRooms
	partialBatches  partialBatches
	volumes         volumes

	// policiesBeforeKept has the last policies that Maintain has seen below meta.KeptLevel; see predateKeptLevel.
	policiesBeforeKept atomic.Pointer[meta.Policies]

	visits   visits
	sleepers sleepers

	mu          sync.Mutex // guards the maps
	leaderships map[meta.PartitionKey]*Leadership
	feeds       map[int32]*deliveryFeed // by the gateway's broker ID
	contacts    map[int32]contact       // by the gateway's broker ID

	feedList atomic.Pointer[[]*deliveryFeed] // the values of s.feeds, readable without the lock
}

// New returns the Leaders of a broker. Its method Machine may be called before Start. The argument reopenAfter is how
// long a queue stays closed if its deletion is never finished; 0 selects the default.
func New(c *rpc.Client, p Publisher, t *topology.Topology, w *wake.Waker, reopenAfter time.Duration) *Leaders {
	h := c.Host
	s := &Leaders{
		Host: h, rpc: c, publisher: p, topology: t, waker: w, closedTimeout: cmp.Or(reopenAfter, closedTimeout),
		leaderships: map[meta.PartitionKey]*Leadership{}, feeds: map[int32]*deliveryFeed{}, contacts: map[int32]contact{},
	}
	s.rooms.pool = &h.Memory.Forwarded
	s.caches = messageCaches{memory: &h.Memory.Caches, filled: map[*messageCache]struct{}{}}
	s.partialBatches.memory = &h.Memory.Caches
	s.feedList.Store(new([]*deliveryFeed))
	s.visits.busy, s.visits.holding = map[*Leadership]struct{}{}, map[*Leadership]struct{}{}
	s.visits.gateways = map[int32]gatewayState{}
	s.sleepers.reads = make(chan struct{}, sleepingReads)
	return s
}

// Machine returns the state machine for a partition of a queue that is being opened.
func (s *Leaders) Machine(t *meta.Topic, p int32) partition.StateMachine { return NewReplica(s, t, p) }

// Start begins to serve gateways.
func (s *Leaders) Start() {
	s.pauses.tick()
	s.Node.OnCall(clusterwire.KindAppend, s.serveAppend)
	s.Node.OnCall(clusterwire.KindAppendMany, s.serveAppendMany)
	s.Node.OnCall(clusterwire.KindLedger, s.serveLedger)
	s.Node.OnCall(clusterwire.KindDeliver, s.serveDeliver)
	s.Node.OnCall(clusterwire.KindStream, s.serveStream)
	s.Node.Lease.OnChange(s.applyPolicies)
	s.Go(s.detectPauses)
}

func (s *Leaders) all() []*Leadership {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.leaderships))
}

// register adds a new leadership to s.leaderships.
func (s *Leaders) register(l *Leadership) {
	s.mu.Lock()
	s.leaderships[l.key] = l
	s.mu.Unlock()
	l.touch()
	l.notifyFeeds()
}

// unregister removes a leadership that has ended.
func (s *Leaders) unregister(l *Leadership) {
	s.mu.Lock()
	if s.leaderships[l.key] == l {
		delete(s.leaderships, l.key)
	}
	s.mu.Unlock()
	s.visits.remove(l)
}

// LeadershipOf returns nil unless this broker leads the partition, which may be asleep.
func (s *Leaders) LeadershipOf(key meta.PartitionKey) *Leadership {
	if l := s.registered(key); l != nil || !s.Serving() {
		return l
	}
	// A sleeping replica is loaded when it is first needed, and begins its leadership then.
	if leader, ok := s.Node.Leader(key.Topic, key.Partition); ok && leader.Node == s.Self {
		s.Node.Partition(key.Topic, key.Partition)
	}
	return s.registered(key)
}

func (s *Leaders) registered(key meta.PartitionKey) *Leadership {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaderships[key]
}
