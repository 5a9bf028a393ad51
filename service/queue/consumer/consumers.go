// Package consumer is the consuming side of a gateway. It polls the leaders for deliveries, buffers them for clients,
// and sends the clients' acknowledgements to the leaders.
package consumer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/wake"
)

const (
	// One consumer may buffer 1/bufferShare of what is free in the pool Deliveries, or one message.
	bufferShare = 128
	// creditBytes is how many bytes a consumer must receive before the gateway grants the leader new credit.
	creditBytes = rpc.WindowBytes / 2
	// gatherChanges is the minimum time between two checks for deleted queues.
	gatherChanges = 10 * time.Millisecond
)

// Consumers holds the consumers of all clients of this broker. Its methods may be called concurrently.
type Consumers struct {
	*host.Host
	rpc            *rpc.Client
	awaitPublishes func(context.Context, meta.PartitionKey)

	buffered  *memory.Pool // counts the deliveries that clients have not read yet
	mailboxes sync.Map     // *Mailbox by name
	names     clientNames
	streams   *streams

	mu       sync.Mutex // guards the four fields below
	sessions map[meta.PartitionKey]*session
	added    []*session // the sessions that watchQueues has not seen yet
	opened   uint64     // the highest session.opened among dropped sessions whose queues were still in the metadata
	pollers  map[int32]*deliveryPoller

	freshMu   sync.RWMutex       // guards lastPolls and stale
	lastPolls map[int32]lastPoll // by broker ID
	stale     map[*session]int32 // sessions that wait for their leader to answer a poll, with that leader's ID
}

// Replicas is what the consumers of streams need of this broker's replicas. leader.Leaders implements it.
type Replicas interface {
	// CountDelivered adds bytes to the traffic of a partition.
	CountDelivered(key meta.PartitionKey, bytes int)
	// ReadOwnReplica returns the answer to a read of a stream, or false if the leader must be asked.
	ReadOwnReplica(ctx context.Context, key meta.PartitionKey, offset int64, filter []byte) ([]byte, bool)
}

// New returns the consumers of a broker. awaitPublishes waits until this broker's pending publishes to a partition are
// stored.
func New(
	c *rpc.Client, waker *wake.Waker, awaitPublishes func(context.Context, meta.PartitionKey), replicas Replicas,
) *Consumers {
	return &Consumers{
		Host: c.Host, rpc: c, awaitPublishes: awaitPublishes, buffered: &c.Memory.Deliveries,
		sessions: map[meta.PartitionKey]*session{}, pollers: map[int32]*deliveryPoller{},
		lastPolls: map[int32]lastPoll{}, stale: map[*session]int32{},
		streams: newStreams(c, waker, replicas),
	}
}

// Start begins to accept direct replies, and to cancel the consumers of deleted queues.
func (s *Consumers) Start() {
	s.Node.OnCall(clusterwire.KindReply, s.serveReply)
	s.Go(s.watchQueues)
}

// Maintain starts and stops pollers as brokers join and leave the cluster. It is called periodically.
func (s *Consumers) Maintain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updatePollersLocked()
}

// window returns how many bytes may be buffered for one consumer. It shrinks as the broker's buffer fills. With 1, a
// client that reads gets one message at a time. With 0, all consumers wait for room.
func (s *Consumers) window() int { return windowIn(s.buffered, rpc.WindowBytes) }

// windowIn returns one consumer's share of the pool Deliveries, up to a limit.
func windowIn(buffered *memory.Pool, limit int) int {
	if buffered.Full() {
		return 0
	}
	return int(min(max(buffered.Free()/bufferShare, 1), int64(limit)))
}

// newNumberLocked returns a session number that is higher than all earlier ones for this partition, including those of
// earlier processes. Each partition counts for itself, because a common count would overflow rpc.SessionBits.
func (x *session) newNumberLocked() uint64 {
	x.opened++
	return x.s.Incarnation.Load()<<rpc.SessionBits + x.opened
}

// raiseIncarnation ensures that this process's incarnation (see host.Host.Incarnation) is not below the incarnation in
// the given session number. An earlier process can have a higher incarnation if the clock was set back before the
// restart.
func (s *Consumers) raiseIncarnation(session uint64) {
	for {
		run := s.Incarnation.Load()
		if rpc.IncarnationOf(session) <= run {
			return
		}
		if s.Incarnation.CompareAndSwap(run, rpc.IncarnationOf(session)+1) {
			s.Go(s.restartSessions)
			return
		}
	}
}

// restartSessions restarts the sessions that were opened before the incarnation was raised. Leaders would otherwise
// treat them as sessions of a process that has ended.
func (s *Consumers) restartSessions() {
	s.mu.Lock()
	sessions := slices.Collect(maps.Values(s.sessions))
	s.mu.Unlock()
	for _, x := range sessions {
		x.mu.Lock()
		if x.number > 0 && rpc.IncarnationOf(x.number) < s.Incarnation.Load() {
			x.restartLocked(0)
			x.sendLocked(true)
		}
		x.mu.Unlock()
	}
}

// sessionOf returns this broker's session with a ledger.
func (s *Consumers) sessionOf(key meta.PartitionKey) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.sessions[key]
	if x == nil {
		x = newSession(s, key)
		if t := s.Node.Image().TopicByID(key.Topic); t != nil && t.Queue != nil {
			x.temporary, x.ordered = t.InMemory(), options.FlagsOf(t.Queue.Arguments).OrderByKey
		}
		x.opened = s.opened
		s.sessions[key] = x
		s.added = append(s.added, x)
		s.updatePollersLocked()
	}
	return x
}

func (s *Consumers) knownSession(key meta.PartitionKey) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[key]
}

// dropSession forgets the session with a deleted queue.
func (s *Consumers) dropSession(x *session) {
	x.mu.Lock()
	opened := x.opened
	x.mu.Unlock()
	s.mu.Lock()
	if s.Serving() && s.Node.Image().TopicByID(x.key.Topic) != nil {
		s.opened = max(s.opened, opened) // a client may still cause a new session, which must not reuse a number
	}
	if s.sessions[x.key] == x {
		delete(s.sessions, x.key)
	}
	s.mu.Unlock()
	s.freshMu.Lock()
	delete(s.stale, x)
	s.freshMu.Unlock()
}

// updatePollersLocked keeps one poller for each live broker while any queue exists. This broker polls even if it has no
// consumers, because a poll tells a leader that this broker has restarted. The leader then immediately requeues the
// unacknowledged messages of the previous process.
func (s *Consumers) updatePollersLocked() {
	img := s.Node.Image()
	for id := range img.Brokers {
		if s.pollers[id] == nil && img.QueueCount() > 0 && s.Node.Alive(id) {
			ctx, cancel := context.WithCancel(s.Ctx)
			k := &deliveryPoller{s: s, node: id, cancel: cancel}
			s.pollers[id] = k
			s.Go(func() { k.run(ctx) })
		}
	}
	for id, k := range s.pollers {
		if img.QueueCount() == 0 || !s.Node.Alive(id) {
			k.cancel()
			delete(s.pollers, id)
		}
	}
}

// watchQueues cancels the consumers of queues that were deleted, and attaches consumers to new partitions.
func (s *Consumers) watchQueues() {
	for seen := s.Node.Image(); ; {
		changed := s.Node.Changed()
		var gone, grown []*session
		gone, grown, seen = s.changedSince(seen)
		for _, x := range gone {
			x.end()
		}
		for _, x := range grown {
			x.followGrowth()
		}
		select {
		case <-changed:
		case <-s.Ctx.Done():
			return
		}
		if s.Sleep(gatherChanges) != nil {
			return
		}
	}
}

// changedSince returns the sessions whose queues were deleted after the given metadata, the first session of each queue
// that may have gained partitions, and the current metadata.
func (s *Consumers) changedSince(seen *meta.Image) (gone, grown []*session, img *meta.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	img = s.Node.Image() // read under the lock, so that no session belongs to a newer queue
	// A queue that was both declared and deleted between the two images is not among their differences.
	for _, x := range s.added {
		if img.TopicByID(x.key.Topic) == nil {
			gone = append(gone, x)
		}
	}
	s.added = nil
	for _, c := range img.TopicChanges(seen) {
		if c.New != nil {
			first := s.sessions[meta.PartitionKey{Topic: c.New.ID}]
			if first != nil && (c.Old == nil || len(c.Old.Partitions) < len(c.New.Partitions)) {
				grown = append(grown, first)
			}
			continue
		}
		for i := range c.Old.Partitions {
			if x := s.sessions[meta.PartitionKey{Topic: c.Old.ID, Partition: int32(i)}]; x != nil {
				gone = append(gone, x)
			}
		}
	}
	return gone, grown, img
}

// ConsumerTimeout returns how long the consumers of a queue may leave a message unacknowledged. This is the lower of
// the queue's x-consumer-timeout and its policy's consumer-timeout. If neither is set, the broker's setting applies.
func (s *Consumers) ConsumerTimeout(vhost, name string) time.Duration {
	img := s.Node.Image()
	var own, ofPolicy time.Duration
	if t := img.Queue(vhost, name); t != nil && t.Queue != nil {
		_, policy := img.PolicyOf(t)
		own, ofPolicy = options.TimeoutOf(t.Queue.Arguments[meta.ConsumerTimeout]), options.TimeoutOf(policy["consumer-timeout"])
	}
	return cmp.Or(min(own, ofPolicy), own, ofPolicy, s.Node.Config().AMQPConsumerTimeout(), options.NoTimeout)
}

// A ledger identifies a consumer only by its broker and a number. Each gateway keeps the client details of its most
// recent consumers in memory, so that message traces can show them.

type clientKey struct{}

// WithClient returns a context for Consume and Get that identifies the client in traces.
func WithClient(ctx context.Context, c api.ConsumerInfo) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

const (
	// A broker remembers between keptNames and 2*keptNames recent consumers, and the same number of recent gets.
	keptNames = 10_000
	// maxLabel bounds the stored length of a client's connection name.
	maxLabel = 100
)

// clientNames holds the most recent consumers of this broker. Gets are kept apart, so that a high rate of gets cannot
// evict the consumers.
type clientNames struct {
	mu              sync.Mutex // guards consumers and gets
	consumers, gets generations
}

// generations is a map of bounded size. When g.newer is full, it replaces g.older, and a new map is started.
type generations struct{ newer, older map[nameKey]namedClient }

// nameKey is unique within a process: a session never reuses a consumer ID, even after it is restarted.
type nameKey struct {
	meta.PartitionKey
	id uint64
}

type namedClient struct {
	api.ConsumerInfo
	incarnation uint64
}

func (g *generations) put(k nameKey, n namedClient) {
	if g.newer == nil || len(g.newer) == keptNames {
		g.newer, g.older = map[nameKey]namedClient{}, g.newer
	}
	g.newer[k] = n
}

// rememberClient records the client of a new consumer.
func (s *Consumers) rememberClient(p *partitionConsumer) {
	c := p.consumer.client
	c.Tag, c.Get = p.consumer.o.Tag, p.once
	if len(c.Label) > maxLabel {
		c.Label = strings.Clone(c.Label[:maxLabel])
	}
	x := &s.names
	x.mu.Lock()
	defer x.mu.Unlock()
	g := &x.consumers
	if p.once {
		g = &x.gets
	}
	g.put(nameKey{p.session.key, p.id}, namedClient{c, s.Incarnation.Load()})
}

// ClientsOf returns the clients of current or recent consumers of this broker.
func (s *Consumers) ClientsOf(key meta.PartitionKey, holders []api.TraceConsumer) []api.ConsumerInfo {
	clients := make([]api.ConsumerInfo, len(holders))
	// The details of a long-lived consumer may have been evicted from s.names, but its session still has the consumer
	// tag.
	if session := s.knownSession(key); session != nil {
		session.mu.Lock()
		for i, h := range holders {
			if p := session.parts[h.ID]; p != nil && h.Session == session.number {
				clients[i].Tag = p.consumer.o.Tag
			}
		}
		session.mu.Unlock()
	}
	x := &s.names
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, h := range holders {
		for _, m := range []map[nameKey]namedClient{x.consumers.newer, x.consumers.older, x.gets.newer, x.gets.older} {
			// An earlier process of this broker has used the same IDs for other consumers.
			if n, ok := m[nameKey{key, h.ID}]; ok && (rpc.IncarnationOf(h.Session) == n.incarnation ||
				rpc.IncarnationOf(h.Session) == s.Incarnation.Load()) {
				clients[i] = n.ConsumerInfo
			}
		}
	}
	return clients
}
