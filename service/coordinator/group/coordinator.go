package group

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// Record of __consumer_offsets; a nil Value is a tombstone.
type Record = coordinator.Record

// Position of a record in the log.
type Position = coordinator.Position

// Topic is the internal topic.
const Topic = "__consumer_offsets"

// Options of a Coordinator. Its zero value works.
type Options struct {
	Config func() *config.Broker
	Now    func() time.Time
	Logger *slog.Logger
	// Transactions verifies transactional offset commits. If it is nil, they are rejected.
	Transactions Transactions
	// Shares reports the progress of share groups in their partitions. If it is nil, they have no offsets.
	Shares Shares
	// Registerer receives the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Coordinator coordinates the groups whose partition of __consumer_offsets this broker leads.
type Coordinator struct {
	config  func() *config.Broker
	clock   func() time.Time // this broker's clock; timestamps in records use c.now instead
	log     *slog.Logger
	runtime *coordinator.Runtime[*State]
	// lead returns a group's shard, or a Kafka error if this broker is not the group's coordinator. leads returns all
	// shards; its result complete is false while a shard is loading. Tests replace both functions.
	lead  func(id string) (*shard, error)
	leads func() (shards []*shard, complete bool)
	node  atomic.Pointer[coordinator.Node] // set by Attach

	imagePoll time.Duration // interval of the check for deleted topics

	transactions Transactions
	shares       Shares

	commits, rebalances, expired atomic.Int64 // counters for the metrics
}

// New returns a coordinator, which is a coordinator.Tenant.
func New(o Options) *Coordinator {
	if o.Config == nil {
		d := config.Default()
		o.Config = func() *config.Broker { return d }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Logger = loglevel.For(o.Logger, loglevel.Group)
	c := &Coordinator{
		config: o.Config, clock: o.Now, log: o.Logger, transactions: o.Transactions, shares: o.Shares, imagePoll: time.Second,
	}
	c.runtime = coordinator.New(coordinator.Options[*State]{
		Topic: Topic, NewState: NewState, Now: o.Now, Logger: o.Logger, Spec: c.spec,
		Begin: func(l *coordinator.Lead[*State]) {
			s := c.newShard(l)
			l.Local = s
			s.begin()
		},
		End: func(l *coordinator.Lead[*State]) { l.Local.(*shard).end() },
	})
	c.lead = func(id string) (*shard, error) {
		l, err := c.runtime.Lead(id)
		if err != nil {
			return nil, err
		}
		return l.Local.(*shard), nil
	}
	c.leads = func() (shards []*shard, complete bool) {
		leads, complete := c.runtime.Leads()
		for _, l := range leads {
			shards = append(shards, l.Local.(*shard))
		}
		return shards, complete
	}
	if o.Registerer != nil {
		o.Registerer.MustRegister(collector{c})
	}
	return c
}

var _ coordinator.Tenant = (*Coordinator)(nil)

// Topic, Machine and Attach implement coordinator.Tenant.
func (c *Coordinator) Topic() string { return Topic }

func (c *Coordinator) Machine(p int32) partition.StateMachine { return c.runtime.Machine(p) }

func (c *Coordinator) Attach(n coordinator.Node) {
	c.node.Store(&n)
	c.runtime.Attach(n)
}

// now returns the timestamp for logged records; see coordinator.Stamp.
func (c *Coordinator) now() time.Time {
	if n := c.node.Load(); n != nil {
		return coordinator.Stamp(c.clock(), (*n).Clock)
	}
	return c.clock()
}

// image returns the newest metadata, or an empty image if there is no metadata yet.
func (c *Coordinator) image() *meta.Image {
	if n := c.node.Load(); n != nil {
		if img := (*n).Image(); img != nil {
			return img
		}
	}
	return &meta.Image{}
}

// spec returns the settings with which the topic is created.
func (c *Coordinator) spec() admin.TopicSpec {
	b := c.config()
	return admin.TopicSpec{
		Partitions: b.OffsetsTopicPartitions(), ReplicationFactor: b.OffsetsTopicReplicationFactor(),
		Configs: map[string]string{
			"cleanup.policy": "compact", "compression.type": "producer",
			"segment.bytes": strconv.FormatInt(b.OffsetsTopicSegmentBytes(), 10),
			"flush.policy":  "fsync", // so that offsets are as durable as the records of any topic
		},
	}
}

// Find returns the broker that coordinates a group. The first call creates the topic.
func (c *Coordinator) Find(ctx context.Context, id string) (int32, error) {
	return c.runtime.Find(ctx, id)
}

// leadership is the part of *coordinator.Lead[*State] that a shard uses. Tests implement it in memory.
type leadership interface {
	View(f func(*State))
	Append(records ...Record) error
	Start(done func(error), records ...Record)
	Verify(ctx context.Context) error
	Context() context.Context
	Deposed() bool
	CheckRoom(from memory.Pressure) error
}

var _ leadership = (*coordinator.Lead[*State])(nil)

// shard holds the in-memory state of the groups in one partition. It exists only while this broker leads the partition.
// mu guards groups and heartbeats.
type shard struct {
	c    *Coordinator
	lead leadership

	mu         sync.Mutex
	groups     map[string]*group
	heartbeats map[string][]*heartbeat // queued for each group's next decision
}

func (c *Coordinator) newShard(l leadership) *shard {
	return &shard{c: c, lead: l, groups: map[string]*group{}, heartbeats: map[string][]*heartbeat{}}
}

// begin takes over the groups and starts a fresh session for each member.
func (s *shard) begin() {
	assigned := map[string]bool{} // whether a group leader assigned the current generation
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if g.Classic != nil && len(g.Classic.Members) > 0 {
				assigned[g.ID] = g.Classic.Leader != ""
			}
		})
	})
	size := s.c.config().GroupMaxSize()
	for id, assigned := range assigned {
		s.withExclusive(s.group(id), func(g *group) {
			for _, m := range g.classic.order {
				s.session(g, m, m.session)
			}
			switch {
			case len(g.classic.order) > size:
				s.prepare(g, "the group is larger than group.max.size")
			case !assigned:
				s.prepare(g, "it has become a classic group")
			}
		})
	}
	s.beginConsumers()
	s.beginShares()
	go s.janitor()
}

// end stops all timers after this broker has stopped leading the partition.
func (s *shard) end() {
	s.mu.Lock()
	groups := slices.Collect(maps.Values(s.groups))
	s.mu.Unlock()
	for _, g := range groups {
		if g.sem.Acquire(context.Background(), exclusiveWeight) == nil {
			g.dead = true
			g.classic.stop()
			g.consumer.stopAll()
			g.share.stopAll()
			g.sem.Release(exclusiveWeight)
		}
	}
}

// group is the coordinator's in-memory state of one group.
//
// sem is the group's lock. Decisions hold it exclusively (decide, withExclusive). Reads and offset commits share it
// (withShared). A holder that appends records keeps the lock until they are applied, so each decision sees the effects
// of all earlier operations.
type group struct {
	id   string
	sem  *semaphore.Weighted
	dead bool       // the group was removed from shard.groups and must be looked up again
	mu   sync.Mutex // serializes the holders of the shared lock

	classic  *classic
	consumer consumerLeaderState
	share    shareLeaderState
}

// exclusiveWeight is the full weight of group.sem. A shared lock has weight 1.
const exclusiveWeight = 1 << 20

// group returns a group's in-memory state, creating it if needed. The group need not exist in the log.
func (s *shard) group(id string) *group {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[id]
	if g == nil {
		g = &group{id: id, sem: semaphore.NewWeighted(exclusiveWeight)}
		s.lead.View(func(st *State) {
			var c *Classic
			if r := st.Group(id); r != nil {
				c = r.Classic
			}
			g.classic = loadClassic(c)
		})
		s.groups[id] = g
	}
	return g
}

// exists reports whether the group exists in the log or in memory. It requires at least the shared lock.
func (s *shard) exists(g *group) bool {
	if !g.classic.idle() {
		return true
	}
	yes := false
	s.lead.View(func(st *State) { yes = st.Group(g.id) != nil })
	return yes
}

// lock acquires a group's lock with weight n, in FIFO order.
func (s *shard) lock(ctx context.Context, id string, n int64) (*group, error) {
	for {
		g := s.group(id)
		if err := g.sem.Acquire(ctx, n); err != nil {
			return nil, err
		}
		if !g.dead {
			return g, nil
		}
		g.sem.Release(n)
		if s.lead.Context().Err() != nil {
			return nil, coordinator.ErrNotCoordinator
		}
	}
}

// unlock releases the exclusive lock, and drops the in-memory state of a group that does not exist.
func (s *shard) unlock(g *group) {
	if !g.dead && !s.exists(g) {
		s.mu.Lock()
		g.dead = true
		delete(s.groups, g.id)
		s.mu.Unlock()
	}
	g.sem.Release(exclusiveWeight)
}

// evictIfUnused drops the in-memory state of a group that does not exist, unless its lock is held.
func (s *shard) evictIfUnused(g *group) {
	if g.sem.TryAcquire(exclusiveWeight) {
		s.unlock(g)
	}
}

// decide runs f with the group's exclusive lock, so f sees all earlier decisions and commits. f may append records. If
// ctx ends or this broker is deposed first, decide returns, but f still runs to completion.
func (s *shard) decide(ctx context.Context, id string, f func(*group) error) error {
	done := make(chan error, 1)
	go func() {
		g, err := s.lock(s.lead.Context(), id, exclusiveWeight)
		if err != nil {
			done <- coordinator.ErrNotCoordinator
			return
		}
		defer s.unlock(g)
		done <- f(g)
	}()
	return s.await(ctx, done)
}

// await returns the result of an operation, unless ctx ends or this broker is deposed first.
func (s *shard) await(ctx context.Context, done <-chan error) error {
	result, err := coordinator.Await(ctx, s.lead, nil, done)
	return cmp.Or(err, result)
}

// withExclusive is like decide, but synchronous. It is for background work on a known group.
func (s *shard) withExclusive(g *group, f func(*group)) {
	if g.sem.Acquire(s.lead.Context(), exclusiveWeight) != nil {
		return
	}
	defer s.unlock(g)
	if !g.dead {
		f(g)
	}
}

// withShared runs f with the group's shared lock, and appends the records that f returns. f must not block. The append
// starts while g.mu is held, so records are logged in the order in which they were validated. The shared lock is held
// until the records are applied or the append fails.
func (s *shard) withShared(ctx context.Context, id string, f func(*group) ([]Record, error)) error {
	return s.withSharedAppend(ctx, id, func(g *group) (func(func(error)), error) {
		records, err := f(g)
		if err != nil || len(records) == 0 {
			return nil, err
		}
		return func(done func(error)) { s.lead.Start(done, records...) }, nil
	})
}

// withSharedAppend is like withShared, but the caller performs the append. f returns nil or a function that starts the
// append. That function must call done once the append is applied or has failed.
func (s *shard) withSharedAppend(ctx context.Context, id string, f func(*group) (start func(done func(error)), err error)) error {
	waiting, stop := retry.CancelWhen(ctx, partition.DeposedPoll, s.lead.Deposed)
	g, err := s.lock(waiting, id, 1)
	deposed := stop()
	switch {
	case deposed || s.lead.Context().Err() != nil:
		err = coordinator.ErrNotCoordinator
	case err != nil:
		err = kerr.RequestTimedOut
	}
	if err != nil {
		if g != nil {
			g.sem.Release(1)
		}
		return err
	}
	g.mu.Lock()
	start, err := f(g)
	if err != nil || start == nil {
		g.mu.Unlock()
		g.sem.Release(1)
		s.evictIfUnused(g)
		return err
	}
	done := make(chan error, 1)
	start(func(err error) {
		g.sem.Release(1)
		done <- err
	})
	g.mu.Unlock()
	return s.await(ctx, done)
}

// alarm is a timer of a group. The group's exclusive lock guards it.
type alarm struct {
	t *time.Timer
	n int // incremented by arm and stop, so that a stale callback does nothing
}

// maxCatchUp limits how long a late timer waits for delayed heartbeats.
const maxCatchUp = 10 * time.Second

// arm runs f with the group's exclusive lock after the duration d, unless the alarm is rearmed or stopped first. If the
// alarm fires late, the broker was paused or the group was blocked on an append. Heartbeats may then be waiting, so f
// is delayed until they have had time to be handled.
func (s *shard) arm(g *group, a *alarm, d time.Duration, f func()) {
	a.stop()
	n, due := a.n, time.Now().Add(d)
	a.t = time.AfterFunc(d, func() {
		for waited, again := false, true; again; {
			if late := time.Since(due); late > time.Second {
				waited = true
				if retry.Sleep(s.lead.Context(), min(late, maxCatchUp)) != nil {
					return
				}
			}
			again = false
			s.withExclusive(g, func(*group) {
				switch {
				case a.n != n:
				case !waited && time.Since(due) > time.Second:
					again = true
				default:
					f()
				}
			})
		}
	})
}

func (a *alarm) stop() {
	a.n++
	if a.t != nil {
		a.t.Stop()
		a.t = nil
	}
}
