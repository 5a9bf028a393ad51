// Package sleep decides which local replicas sleep, stand in for a leader, or wake (docs/design/sleep.md). It also
// announces the leaders on this broker, whether they are elected or asleep.
package sleep

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Options connects a Sleeper to its broker.
type Options struct {
	Self   int32
	Logger *slog.Logger
	Timing timing.Settings
	Now    func() time.Time // the wall clock
	Tasks  *sync.WaitGroup  // goroutines that the broker waits for when it stops

	// These limit how many replicas stay awake. MaxOpenFiles is the process's limit, or 0 if it is not known. A
	// MaxAwake of 0 selects a limit that follows from the number of cores.
	Memory       *memory.Budget
	MaxOpenFiles uint64
	MaxAwake     int

	Metadata *metaclient.Client
	Peers    *peers.View
	Locator  *locate.Locator
	Disk     *storage.Disk
	Store    *storage.Store
	Replicas *replica.Table

	Leaders   *leaders.Table
	Announcer *leaders.Announcer
	Failover  *failover.Driver
	Balancer  *moves.Balancer
	Mover     *replica.Queue // receives the sleeping replicas whose members must change; see moves.SleepMover

	// Campaign makes the local replica with the given ID start an election.
	Campaign func(id uint64) error
}

// Sleeper has one rule, Settle, which compares a replica with the leader table, the metadata and the state of the
// brokers. Whatever changes one of these inputs queues the replicas concerned, so sleeping replicas cost nothing while
// nothing changes. It is safe for concurrent use.
type Sleeper struct {
	self      int32
	timing    timing.Settings
	now       func() time.Time
	memory    *memory.Budget
	ctx       context.Context // ends when the broker stops
	metadata  *metaclient.Client
	peers     *peers.View
	locator   *locate.Locator
	publisher *Publisher
	disk      *storage.Disk
	store     *storage.Store
	replicas  *replica.Table
	leaders   *leaders.Table
	announce  *leaders.Announcer
	failover  *failover.Driver
	mover     *replica.Queue // see moves.SleepMover

	brokers offerTable
	starts  starter
	terms   termChecker

	serving  atomic.Bool // all replicas have been settled since the leader tables were compared
	started  atomic.Bool // the other brokers have been sent this broker's first offer
	loaded   atomic.Bool // the replicas that slept at the start have been loaded
	stopping atomic.Bool

	sleeps, wakes atomic.Uint64

	// These change only within replica.Table.Settle.
	leftBehind *replica.Notes[bool]        // the replica's group sleeps without it
	timers     *replica.Notes[*time.Timer] // see schedule

	queue *replica.Queue // to be settled
	all   atomic.Bool    // all replicas must be settled
}

const (
	// maxCompareWait is how long a starting broker waits for the leader tables of brokers that do not answer.
	maxCompareWait = 3 * time.Second
	// parallelLoads is below the threshold of storage.OpenSync, so that loading in the background does not sync the
	// whole file system.
	parallelLoads = 3
	// dueRechecks limits a replica's timer to this many retention check intervals, because the wall clock may jump.
	dueRechecks = 12
	// A pass over the replicas that are not loaded pauses for settlePause after each settleStep, so it takes two
	// seconds or more for 100,000.
	settleStep  = 250
	settlePause = 5 * time.Millisecond
)

// New returns a Sleeper whose waits end with ctx. The caller runs Run, Start, Watch and Publisher.Run concurrently.
func New(ctx context.Context, o Options) *Sleeper {
	s := &Sleeper{
		self: o.Self, timing: o.Timing, now: o.Now, memory: o.Memory, ctx: ctx,
		metadata: o.Metadata, peers: o.Peers, locator: o.Locator, disk: o.Disk, store: o.Store, replicas: o.Replicas,
		leaders: o.Leaders, announce: o.Announcer, failover: o.Failover, mover: o.Mover, queue: o.Replicas.Unsettled,
		brokers:    offerTable{offers: map[int32]locate.Offer{}},
		leftBehind: replica.NewNotes[bool](o.Replicas, nil),
		timers:     replica.NewNotes(o.Replicas, func(t *time.Timer) { t.Stop() }),
	}

	// The parts refer back to the Sleeper.
	s.starts.init(s, o.MaxAwake, o.MaxOpenFiles)
	s.starts.yielded = replica.NewNotes[time.Time](o.Replicas, nil)
	s.terms = termChecker{
		timing: o.Timing, ctx: ctx, metadata: o.Metadata, peers: o.Peers, store: o.Store, replicas: o.Replicas,
		starts: &s.starts, waiting: map[int32][]termQuestion{}, sending: map[int32]bool{},
	}
	s.publisher = &Publisher{
		self: o.Self, log: o.Logger, timing: o.Timing, ctx: ctx, tasks: o.Tasks,
		metadata: o.Metadata, peers: o.Peers, locator: o.Locator, starts: &s.starts, replicas: o.Replicas,
		leaders: o.Leaders, announce: o.Announcer, failover: o.Failover, campaign: o.Campaign, balancer: o.Balancer,
		repeating: replica.NewNotes[bool](o.Replicas, nil),
	}
	return s
}

// Publisher returns the part that announces the elected leaders.
func (s *Sleeper) Publisher() *Publisher { return s.publisher }

// Sleeps returns how often a local replica has fallen asleep since the broker started.
func (s *Sleeper) Sleeps() uint64 { return s.sleeps.Load() }

// Wakes returns how often a local replica has woken since the broker started.
func (s *Sleeper) Wakes() uint64 { return s.wakes.Load() }

// Loaded reports whether the replicas that slept when the broker started have been loaded.
func (s *Sleeper) Loaded() bool { return s.loaded.Load() }

// Stopping reports whether HandOver has been called.
func (s *Sleeper) Stopping() bool { return s.stopping.Load() }

// AnyLeftBehind reports whether the group of a local replica sleeps without it.
func (s *Sleeper) AnyLeftBehind() bool { return s.leftBehind.Len() > 0 }

// IdleTime returns how long a partition must be idle before it sleeps, or 0 if partitions do not sleep.
func (s *Sleeper) IdleTime() time.Duration {
	// The metadata of a starting broker may not be loaded or migrated yet (rule L7).
	if s.metadata.Image().Feature(meta.FeatureBalsa) < meta.OldestLevel {
		return 0
	}
	return s.metadata.Config().ReplicaSleep()
}

// Changed queues a replica for Settle. It does not block.
func (s *Sleeper) Changed(r *replica.Local) { s.queue.Add(r) }

// ChangedAll queues all replicas for Settle. It does not block.
func (s *Sleeper) ChangedAll() {
	s.all.Store(true)
	work.Signal(s.queue.Pending)
}

// LeaderChanged is called when another broker's announcement has changed the leader table.
func (s *Sleeper) LeaderChanged(l *leaders.Leadership) {
	r, ok := s.replicas.Find(l.Key)
	if !ok {
		return
	}
	if l.Asleep == nil && !l.Resigned {
		s.starts.elected(r)
	}
	s.Changed(r)
}

// Run settles the queued replicas.
func (s *Sleeper) Run(ctx context.Context) {
	defer s.terms.stop()
	defer s.starts.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.queue.Pending:
			s.settleQueued(ctx)
		}
	}
}

// Watch follows the state of the brokers and the number of awake replicas. It never waits for the disk.
func (s *Sleeper) Watch(ctx context.Context) {
	for wasShort := false; retry.Sleep(ctx, s.timing.Ping) == nil; {
		// Idle producers expire earlier while memory is short, so the timers of sleeping replicas change.
		short := s.peers.CheckRoomEverywhere(memory.Short) != nil
		if short && !wasShort {
			s.ChangedAll()
		}
		wasShort = short

		s.Refresh()
		s.starts.reviewBackground()
		s.starts.limitAwake()
		s.starts.yieldToBacklog(time.Now())
	}
}

// settleQueued settles the queued replicas, or all replicas. During a pass over all, it also serves the queue.
//
// Such a pass follows the failure of a broker, when the CPU is needed for the elections of the busy partitions.
// Replicas that are not loaded have no timers, and a request settles them anyway. They come last, and take only part of
// the time.
func (s *Sleeper) settleQueued(ctx context.Context) {
	all := s.all.Swap(false)
	s.settleWaiting()
	if !all {
		return
	}
	var loaded, unloaded []*replica.Local
	for _, r := range s.replicas.All() {
		if r.Partition() != nil {
			loaded = append(loaded, r)
		} else {
			unloaded = append(unloaded, r)
		}
	}
	s.settleInSteps(ctx, loaded, 0)
	s.settleInSteps(ctx, unloaded, settlePause)
}

// settleInSteps settles many replicas. Between two steps it pauses, and serves the queue.
func (s *Sleeper) settleInSteps(ctx context.Context, replicas []*replica.Local, pause time.Duration) {
	for len(replicas) > 0 && ctx.Err() == nil {
		step := min(len(replicas), settleStep)
		for _, r := range replicas[:step] {
			s.Settle(r)
		}
		if replicas = replicas[step:]; len(replicas) > 0 && pause > 0 {
			_ = retry.Sleep(ctx, pause) // the loop checks ctx
		}
		s.settleWaiting()
	}
}

// settleWaiting settles the replicas in the queue.
func (s *Sleeper) settleWaiting() {
	for _, r := range s.queue.Take() {
		s.Settle(r)
	}
}

// Start runs once. It compares the local replicas with the other brokers' leader tables, offers this broker as a
// stand-in, and then loads the replicas that slept when the broker stopped.
func (s *Sleeper) Start(ctx context.Context) {
	for !s.replicas.Current.Load() {
		if retry.Sleep(ctx, 10*time.Millisecond) != nil {
			return
		}
	}
	for begin := time.Now(); s.announce.Pulling() && time.Since(begin) < maxCompareWait; {
		if retry.Sleep(ctx, 5*time.Millisecond) != nil {
			return
		}
	}
	s.locator.MarkCompared()
	for _, r := range s.replicas.All() {
		s.Settle(r)
	}
	stored := s.replicas.Stored()
	s.loaded.Store(len(stored) == 0)
	s.offer()

	// Loading finds damage and missing files (rule L6), and lets the state machines set their timers (rule L5).
	var loads errgroup.Group
	loads.SetLimit(parallelLoads)
	for _, r := range stored {
		if ctx.Err() != nil {
			break
		}
		loads.Go(func() error {
			s.replicas.Load(r)
			return nil
		})
	}
	_ = loads.Wait()
	s.loaded.Store(true)
	s.Refresh()
}

// Starting returns an error until this broker can name the leaders of sleeping partitions.
func (s *Sleeper) Starting() error {
	if !s.started.Load() && s.IdleTime() > 0 {
		return errors.New("the sleeping replicas are being compared with those of the other brokers")
	}
	return nil
}

// KindOf decides whether a replica that is new to the table starts without being opened. It also returns the point at
// which a stored replica sleeps. The table's lock is held.
func (s *Sleeper) KindOf(
	img *meta.Image, r *replica.Local, t *meta.Topic, found bool,
) (replica.RestKind, *partition.SleepPoint) {
	votes, p := s.store.Votes(), &t.Partitions[r.Key.Partition]
	switch {
	case s.awaitsRestore(img, r):
		return replica.RestRestoring, nil
	case !locate.MaySleep(t):
	case found && votes.Has(r.Self.ID):
		if at := partition.SavedSleepPoint(votes.Replica(r.Self.ID)); at != nil {
			return replica.RestStored, at
		}
	case found || s.store.MayHaveVoted(r) || s.IdleTime() <= 0: // rule L4
	case !p.InitialReplica(r.Self.ID):
		return replica.RestJoining, nil
	case partition.UnwrittenPoint(replica.InitialVoters(p)) != nil:
		return replica.RestUnwritten, nil
	}
	return replica.RestNone, nil
}

// awaitsRestore reports whether a replica must get its log from a backup before it is opened.
func (s *Sleeper) awaitsRestore(img *meta.Image, r *replica.Local) bool {
	id := r.Self.ID
	return img.Restore.Fills(r.Key, id) && s.store.Votes().Term(id) == 0 && id >= s.store.Votes().ForgottenBelow()
}

// Settle brings one replica into line with what this broker knows about its partition.
func (s *Sleeper) Settle(r *replica.Local) { s.replicas.Settle(r, s.settle) }

// settle reports whether the replica must be loaded.
func (s *Sleeper) settle(r *replica.Local) (load bool) {
	state, img := s.replicas.StateOf(r), s.metadata.Image()
	t, mp, ok := img.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok || state.Unwanted || !locate.MaySleep(t) {
		return false
	}
	p := r.Partition()
	entry, _ := s.leaders.Get(r.Key)
	s.leftBehind.Swap(r, entry != nil && entry.Asleep != nil && !canFollow(r, entry))
	at := state.Point
	switch {
	case p != nil:
		at = p.Sleep().Point()
	case state.Rest == replica.RestUnwritten:
		at = partition.UnwrittenPoint(replica.InitialVoters(mp))
	}
	stands := false
	switch {
	case state.Failed || (p != nil && p.Err() != nil):
		s.settleFailed(r, mp, entry, state.Found)
	case state.Rest == replica.RestRestoring:
	case state.Rest == replica.RestJoining:
		s.settleJoining(r, t, mp, entry)
	case at == nil:
		s.settleAwake(r, p, entry, state.Found)
	default:
		stands = s.settleAsleep(r, mp, entry, at)
	}
	if stood := r.Stands.Swap(stands); stood && !stands && p == nil {
		s.replicas.Track(r) // for the readers that wait in cluster.Node.WatchUnwritten
	}
	if p != nil && at != nil {
		p.Sleep().Stand(stands)
		s.schedule(r, p)
		return false
	}

	// The leader of a queue that may expire must set a timer, although the queue was never used (rule L5).
	return stands && state.Rest == replica.RestUnwritten && img.MayExpire(t)
}

// settleAsleep reports whether a replica that sleeps at a point is the stand-in. It wakes the replica if the others
// have moved on, and wakes the stand-in if the group has work to do.
func (s *Sleeper) settleAsleep(
	r *replica.Local, mp *meta.Partition, entry *leaders.Leadership, at *partition.SleepPoint,
) bool {
	own := sleepEntry(r.Key, at, 0)
	if entry == nil || own.After(entry) {
		entry = own
		if at.Term != partition.UnwrittenEpoch && s.locator.Compared() {
			s.announce.Announce(sleepEntry(r.Key, at, 0))
		}
	}
	held, p := r.Held(mp), r.Partition()
	switch {
	case entry.Asleep == nil: // there is a newer leader, or an election
		s.starts.request(r, startForPeer)
		return false
	case held && (entry.Asleep.Term != at.Term || !canFollow(r, entry)): // the replicas finish a change one by one
		return r.Stands.Load() && canFollow(r, entry)
	case !held && p != nil && p.Sleep().Changing(): // the change was abandoned
		s.starts.request(r, startForClient)
		return r.Stands.Load()
	case entry.Asleep.Term == at.Term && !at.IsInSync(r.Self) && s.disk.FoundFull() && s.IdleTime() > 0:
		return false // it could not store the records that it lacks
	case entry.Asleep.Term != at.Term || !canFollow(r, entry): // rule L6
		s.starts.request(r, startInBackground)
		return false
	}
	stands := s.isStandIn(r, mp, entry)
	switch {
	case s.IdleTime() <= 0 || (stands && entry.Failed != 0):
		s.starts.request(r, startInBackground)
	case stands && !held && moves.MembersChanging(mp, at.Voters):
		// The mover may have declined before, for example while the new broker was starting. It now decides again.
		s.starts.withdraw(r, startInBackground)
		r.Stands.Store(true) // the mover may come before the caller
		s.mover.Add(r)
	}
	return stands
}

// BeforeUse is called with a replica that was opened asleep, before anybody else can use it.
func (s *Sleeper) BeforeUse(r *replica.Local, p *partition.Partition) {
	_, mp, ok := s.metadata.Image().Lookup(r.Key.Topic, r.Key.Partition)
	if at := p.Sleep().Point(); ok && at != nil {
		entry, _ := s.leaders.Get(r.Key)
		p.Sleep().Stand(s.settleAsleep(r, mp, entry, at))
	}
}

func (s *Sleeper) isStandIn(r *replica.Local, mp *meta.Partition, entry *leaders.Leadership) bool {
	standIn, ok := s.locator.Brokers().StandIn(mp, entry.Asleep, entry.Failed)
	return ok && standIn == r.Self
}

// canFollow reports whether a sleeping group counts a replica as in sync.
func canFollow(r *replica.Local, entry *leaders.Leadership) bool {
	return locate.ListsInSync(entry, r.Self)
}

// settleAwake lets a follower follow its leader to sleep. p is nil while the replica is being opened.
func (s *Sleeper) settleAwake(r *replica.Local, p *partition.Partition, entry *leaders.Leadership, found bool) {
	switch {
	case s.IdleTime() <= 0:
	case entry == nil && found:
		s.announceWritten(r)
	case entry != nil && entry.Asleep != nil && p != nil && canFollow(r, entry):
		p.Sleep().Follow(entry.Asleep)
	case entry != nil && entry.Asleep != nil && p != nil && !slices.Contains(p.Group().Voters(), r.Self):
		s.announceFailed(r, entry) // a replica that has missed its promotion polls nobody (rule L6)
	}
}

// announceWritten tells the other brokers that a partition without an entry in the leader table has been written, and
// needs an election. After a restart of all brokers they would otherwise take it for a new partition.
func (s *Sleeper) announceWritten(r *replica.Local) {
	if s.locator.Compared() {
		s.announce.Announce(&leaders.Leadership{
			Key: r.Key, Node: s.self, Epoch: partition.UnwrittenEpoch, Resigned: true,
		})
	}
}

// settleFailed tells the other brokers that a replica of a sleeping group is damaged, lost or waits for recovery. The
// replica then cannot be the stand-in, and the group wakes to replace it (rule L6).
func (s *Sleeper) settleFailed(r *replica.Local, mp *meta.Partition, entry *leaders.Leadership, found bool) {
	if entry == nil {
		at := partition.UnwrittenPoint(replica.InitialVoters(mp))
		switch {
		case !s.locator.Compared() || s.IdleTime() <= 0:
			return
		case found || at == nil:
			s.announceWritten(r)
			return
		}
		entry = sleepEntry(r.Key, at, 0)
	}
	if entry.Asleep != nil {
		s.announceFailed(r, entry)
	}
}

// announceFailed makes a sleeping group wake for one of its voters.
func (s *Sleeper) announceFailed(r *replica.Local, entry *leaders.Leadership) {
	if i := slices.Index(entry.Asleep.Voters, r.Self); i >= 0 {
		s.announce.Announce(sleepEntry(r.Key, entry.Asleep, 1<<i))
	}
}

// settleJoining opens a replica that is being added, unless its group sleeps. A replaced disk gets all its replicas at
// once, and they must not all run Raft while they wait for their turn, or for a broker that is down.
func (s *Sleeper) settleJoining(r *replica.Local, t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership) {
	if !s.locator.Compared() && entry == nil {
		return
	}
	if at, _ := s.locator.SleepPointOf(t, mp, entry); at == nil || s.IdleTime() <= 0 {
		s.replicas.OpenJoining(r)
	}
}

func sleepEntry(k meta.PartitionKey, at *partition.SleepPoint, failed partition.VoterSet) *leaders.Leadership {
	return &leaders.Leadership{Key: k, Node: at.Leader, Epoch: int32(at.Term), Asleep: at, Failed: failed}
}

// schedule hands a sleeping replica to retention and compaction while they have work to do, and otherwise sets a timer
// for when they will (rule L5). The timers of all replicas share the runtime's heap.
func (s *Sleeper) schedule(r *replica.Local, p *partition.Partition) {
	due := p.Due()
	wait := due.Sub(s.now())
	s.replicas.SetDue(r, !due.IsZero() && wait <= 0)

	var timer *time.Timer
	if !due.IsZero() && wait > 0 {
		timer = time.AfterFunc(min(wait, dueRechecks*s.timing.Retention), func() { s.Changed(r) })
	}
	if previous := s.timers.Swap(r, timer); previous != nil {
		previous.Stop()
	}
}

// StandIfDue makes a sleeping replica stand in without waiting for its turn, if this broker already sends clients to
// it. After a failover, settling all replicas takes a while.
func (s *Sleeper) StandIfDue(r *replica.Local, p *partition.Partition) {
	if p.Sleep().Point() == nil || r.Stands.Load() {
		return
	}
	if _, leads := p.Leading(); !leads {
		s.SettleIfLeader(r)
	}
}

// SettleIfLeader is StandIfDue for a sleeping replica that need not be loaded.
func (s *Sleeper) SettleIfLeader(r *replica.Local) {
	if r.Stands.Load() {
		return
	}
	if l, ok := s.locator.Leader(r.Key.Topic, r.Key.Partition); ok && l.Node == s.self {
		s.Settle(r)
	}
}
