package group

import (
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

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/coordinator"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/partition"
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
	// Transactions is asked about offsets that are committed in one; nil: they are refused.
	Transactions Transactions
	// Shares is asked how share groups stand in their partitions; nil: they have begun none.
	Shares Shares
	// Registerer takes the metrics; nil: none are kept.
	Registerer prometheus.Registerer
}

// Coordinator coordinates the groups whose partition of __consumer_offsets this broker leads.
type Coordinator struct {
	config  func() *config.Broker
	clock   func() time.Time // this broker's; what is logged has now's time
	log     *slog.Logger
	runtime *coordinator.Runtime[*State]
	// lead is the shard of a group that this broker coordinates, else a Kafka error; leads are all of them, complete false
	// while another is being taken over. The runtime's, but in tests.
	lead  func(id string) (*shard, error)
	leads func() (shards []*shard, complete bool)
	node  atomic.Pointer[coordinator.Node] // set by Attach

	imagePoll time.Duration // between two looks for topics that were deleted

	transactions Transactions
	shares       Shares

	commits, rebalances, expired atomic.Int64 // offsets committed, generations assigned, offsets that retention took
}

// New makes a coordinator: a coordinator.Tenant for the cluster.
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

// Topic, Machine and Attach make it a coordinator.Tenant.
func (c *Coordinator) Topic() string { return Topic }

func (c *Coordinator) Machine(p int32) partition.StateMachine { return c.runtime.Machine(p) }

func (c *Coordinator) Attach(n coordinator.Node) {
	c.node.Store(&n)
	c.runtime.Attach(n)
}

// now is the time for what is logged.
func (c *Coordinator) now() time.Time {
	if n := c.node.Load(); n != nil {
		return coordinator.Stamp(c.clock(), (*n).Clock)
	}
	return c.clock()
}

// image is the newest metadata; empty before there is any.
func (c *Coordinator) image() *meta.Image {
	if n := c.node.Load(); n != nil {
		if img := (*n).Image(); img != nil {
			return img
		}
	}
	return &meta.Image{}
}

// spec is the topic when it is first needed.
func (c *Coordinator) spec() cluster.TopicSpec {
	b := c.config()
	return cluster.TopicSpec{
		Partitions: b.OffsetsTopicPartitions(), ReplicationFactor: b.OffsetsTopicReplicationFactor(),
		Configs: map[string]string{
			"cleanup.policy": "compact", "compression.type": "producer",
			"segment.bytes": strconv.FormatInt(b.OffsetsTopicSegmentBytes(), 10),
			"flush.policy":  "fsync", // whatever the default is: committed offsets survive what the records of any topic survive
		},
	}
}

// Find is the broker that coordinates a group; the first call makes the topic.
func (c *Coordinator) Find(ctx context.Context, id string) (int32, error) {
	return c.runtime.Find(ctx, id)
}

// leadership over a partition of __consumer_offsets: a *coordinator.Lead[*State], or one in memory in tests. See there.
type leadership interface {
	View(f func(*State))
	Append(records ...Record) error
	Start(done func(error), records ...Record)
	Verify(ctx context.Context) error
	Context() context.Context
}

var _ leadership = (*coordinator.Lead[*State])(nil)

// shard is what the leader of one partition keeps beside the replicated state: built when it begins to lead, dropped
// when it stops.
type shard struct {
	c    *Coordinator
	lead leadership

	mu     sync.Mutex
	groups map[string]*group
	beats  map[string][]*heartbeat // by group, for the next decision
}

func (c *Coordinator) newShard(l leadership) *shard {
	return &shard{c: c, lead: l, groups: map[string]*group{}, beats: map[string][]*heartbeat{}}
}

// begin takes the groups over: their members have as long as if they had just been heard of.
func (s *shard) begin() {
	assigned := map[string]bool{} // by group: by a leader of its members
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if g.Classic != nil && len(g.Classic.Members) > 0 {
				assigned[g.ID] = g.Classic.Leader != ""
			}
		})
	})
	size := s.c.config().GroupMaxSize()
	for id, assigned := range assigned {
		s.alone(s.group(id), func(g *group) {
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

// end drops what was kept. The leadership is over: nothing is appended any more.
func (s *shard) end() {
	s.mu.Lock()
	groups := slices.Collect(maps.Values(s.groups))
	s.mu.Unlock()
	for _, g := range groups {
		if g.turn.Acquire(context.Background(), whole) == nil {
			g.dead = true
			g.classic.stop()
			g.consumer.stopAll()
			g.share.stopAll()
			g.turn.Release(whole)
		}
	}
}

// group is the leader's side of one group.
//
// Its lock is taken whole for decisions (decide, alone) and in shares for what only looks, or commits offsets (share).
// Whoever appends records keeps what it took until they are applied, so a decision sees the state that all before it has
// left.
type group struct {
	id   string
	turn *semaphore.Weighted
	dead bool       // no longer in the shard's map: look it up again
	mu   sync.Mutex // among shares

	classic  *classic
	consumer consumerSide
	share    shareSide
}

// whole of the shares of a group.
const whole = 1 << 20

// group finds the leader's side of a group, or makes it: the group need not exist.
func (s *shard) group(id string) *group {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[id]
	if g == nil {
		g = &group{id: id, turn: semaphore.NewWeighted(whole)}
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

// exists says whether there is such a group, in the log or only here. With a share of its lock at least.
func (s *shard) exists(g *group) bool {
	if !g.classic.idle() {
		return true
	}
	yes := false
	s.lead.View(func(st *State) { yes = st.Group(g.id) != nil })
	return yes
}

// lock takes n shares of a group's lock, in the order of the calls.
func (s *shard) lock(ctx context.Context, id string, n int64) (*group, error) {
	for {
		g := s.group(id)
		if err := g.turn.Acquire(ctx, n); err != nil {
			return nil, err
		}
		if !g.dead {
			return g, nil
		}
		g.turn.Release(n)
		if s.lead.Context().Err() != nil {
			return nil, coordinator.ErrNotCoordinator
		}
	}
}

// unlock gives the whole of a group's lock back, and forgets a group that does not exist.
func (s *shard) unlock(g *group) {
	if !g.dead && !s.exists(g) {
		s.mu.Lock()
		g.dead = true
		delete(s.groups, g.id)
		s.mu.Unlock()
	}
	g.turn.Release(whole)
}

// tidy forgets a group that does not exist, unless somebody is busy with it.
func (s *shard) tidy(g *group) {
	if g.turn.TryAcquire(whole) {
		s.unlock(g)
	}
}

// decide runs f alone on the group: on the state that all decisions and commits before have left. f may append, and runs
// to its end even when ctx ends before, of which the caller is told at once.
func (s *shard) decide(ctx context.Context, id string, f func(*group) error) error {
	done := make(chan error, 1)
	go func() {
		g, err := s.lock(s.lead.Context(), id, whole)
		if err != nil {
			done <- coordinator.ErrNotCoordinator
			return
		}
		defer s.unlock(g)
		done <- f(g)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}

// alone is decide for what no client asked for, on a group that is known.
func (s *shard) alone(g *group, f func(*group)) {
	if g.turn.Acquire(s.lead.Context(), whole) != nil {
		return
	}
	defer s.unlock(g)
	if !g.dead {
		f(g)
	}
}

// share runs f on the group while no decision is being taken, beside other shares. What f wants logged is started while no
// other share of the group is at work, so that the log has it in the order in which it was allowed; share returns when
// it is applied, or the error, and the group is open for decisions again only then. f must not block.
func (s *shard) share(ctx context.Context, id string, f func(*group) ([]Record, error)) error {
	return s.shareStart(ctx, id, func(g *group) (func(func(error)), error) {
		records, err := f(g)
		if err != nil || len(records) == 0 {
			return nil, err
		}
		return func(done func(error)) { s.lead.Start(done, records...) }, nil
	})
}

// shareStart is share for what is logged in another way: f gives what starts it (nil: nothing), which must call done once
// it is applied or has failed.
func (s *shard) shareStart(ctx context.Context, id string, f func(*group) (start func(done func(error)), err error)) error {
	g, err := s.lock(ctx, id, 1)
	switch {
	case s.lead.Context().Err() != nil:
		err = coordinator.ErrNotCoordinator
	case err != nil:
		err = kerr.RequestTimedOut
	}
	if err != nil {
		if g != nil {
			g.turn.Release(1)
		}
		return err
	}
	g.mu.Lock()
	start, err := f(g)
	if err != nil || start == nil {
		g.mu.Unlock()
		g.turn.Release(1)
		s.tidy(g)
		return err
	}
	done := make(chan error, 1)
	start(func(err error) {
		g.turn.Release(1)
		done <- err
	})
	g.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}

// alarm is a timer of a group. Guarded by the whole of the group's lock.
type alarm struct {
	t *time.Timer
	n int // of times it was set or stopped: an older one that went off meanwhile is not for us
}

// maxCatchUp bounds how long a timer that is late waits for requests that are, too.
const maxCatchUp = 10 * time.Second

// arm lets f run alone on the group d from now, unless the alarm is set anew or stopped before. When it goes off late the broker
// stood still, or the group waited for the log, and heartbeats wait in the sockets or behind this: they are heard first.
func (s *shard) arm(g *group, a *alarm, d time.Duration, f func()) {
	a.stop()
	n, due := a.n, time.Now().Add(d)
	a.t = time.AfterFunc(d, func() {
		for heard, again := false, true; again; {
			if late := time.Since(due); late > time.Second {
				heard = true
				select {
				case <-time.After(min(late, maxCatchUp)):
				case <-s.lead.Context().Done():
					return
				}
			}
			again = false
			s.alone(g, func(*group) {
				switch {
				case a.n != n:
				case !heard && time.Since(due) > time.Second:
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
