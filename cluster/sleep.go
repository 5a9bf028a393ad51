package cluster

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// sleeper decides which local replicas sleep, stand in for a leader, or wake (docs/design/sleep.md). It has one rule,
// settle, which compares a replica with the leader table, the metadata and the state of the brokers. Whatever changes
// one of these inputs queues the replicas concerned, so sleeping replicas cost nothing while nothing changes.
type sleeper struct {
	node *Node

	brokers standInBrokers
	starts  starter
	terms   termChecker

	// compared is set once this broker has current metadata and the other brokers' leader tables. Until then, a missing
	// entry in the leader table means nothing.
	compared atomic.Bool
	serving  atomic.Bool // all replicas have been settled since compared was set
	started  atomic.Bool // the other brokers have been sent this broker's first offer
	loaded   atomic.Bool // the replicas that slept at the start have been loaded
	stopping atomic.Bool

	sleeps, wakes atomic.Uint64
	leftBehind    atomic.Int64 // the local replicas whose groups sleep without them

	queue *replicaQueue // to be settled
	all   atomic.Bool   // all replicas must be settled
}

const (
	// maxCompareWait is how long a starting broker waits for the leader tables of brokers that do not answer.
	maxCompareWait = 3 * time.Second
	// parallelLoads is below batchThreshold, so that loading in the background does not sync the whole file system.
	parallelLoads = 3
	// dueRechecks limits a replica's timer to this many retention check intervals, because the wall clock may jump.
	dueRechecks = 12
	// A pass over the replicas that are not loaded pauses for settlePause after each settleStep, so it takes two seconds
	// or more for 100,000.
	settleStep  = 250
	settlePause = 5 * time.Millisecond
)

func newSleeper(n *Node) *sleeper {
	s := &sleeper{node: n, queue: newReplicaQueue()}
	s.brokers.init()
	s.starts.init(s)
	s.terms.init(n)
	return s
}

// supportsSleep reports whether all brokers understand sleeping partitions (rule L7).
func supportsSleep(img *meta.Image) bool { return img.Feature(meta.FeatureBalsa) >= meta.LightLevel }

// sleepAfter returns how long a partition must be idle before it sleeps, or 0 if partitions do not sleep.
func (s *sleeper) sleepAfter() time.Duration {
	if !supportsSleep(s.node.Image()) {
		return 0
	}
	return s.node.Config().ReplicaSleep()
}

// maySleep reports whether a topic's partitions can sleep. The coordinators of internal topics rely on epochs that
// belong to one broker.
func maySleep(t *meta.Topic) bool { return !t.Internal && !t.InMemory() }

// changed queues a replica for settle. It does not block.
func (s *sleeper) changed(r *replica) { s.queue.add(r) }

// changedAll queues all replicas for settle. It does not block.
func (s *sleeper) changedAll() {
	s.all.Store(true)
	signal(s.queue.pending)
}

// leaderChanged is called when another broker's announcement has changed the leader table.
func (s *sleeper) leaderChanged(l *leaders.Leadership) {
	r, ok := s.node.replicas.find(l.Key)
	if !ok {
		return
	}
	if l.Asleep == nil && !l.Resigned {
		s.starts.elected(r)
	}
	s.changed(r)
}

// run settles the queued replicas.
func (s *sleeper) run(ctx context.Context) {
	defer s.terms.stop()
	defer s.starts.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.queue.pending:
			s.settleQueued(ctx)
		}
	}
}

// watch follows the state of the brokers and the number of awake replicas. It never waits for the disk.
func (s *sleeper) watch(ctx context.Context) {
	for retry.Sleep(ctx, s.node.timing.Ping) == nil {
		s.refresh()
		s.starts.reviewBackground()
		s.starts.limitAwake()
		s.starts.yieldToBacklog(time.Now())
	}
}

// settleQueued settles the queued replicas, or all replicas. During a pass over all, it also serves the queue.
//
// Such a pass follows the failure of a broker, when the CPU is needed for the elections of the busy partitions. Replicas
// that are not loaded have no timers, and a request settles them anyway. They come last, and take only part of the time.
func (s *sleeper) settleQueued(ctx context.Context) {
	all := s.all.Swap(false)
	s.settleWaiting()
	if !all {
		return
	}
	var loaded, unloaded []*replica
	for _, r := range s.node.replicas.all() {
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
func (s *sleeper) settleInSteps(ctx context.Context, replicas []*replica, pause time.Duration) {
	for len(replicas) > 0 && ctx.Err() == nil {
		step := min(len(replicas), settleStep)
		for _, r := range replicas[:step] {
			s.settle(r)
		}
		if replicas = replicas[step:]; len(replicas) > 0 && pause > 0 {
			_ = retry.Sleep(ctx, pause) // the loop checks ctx
		}
		s.settleWaiting()
	}
}

// settleWaiting settles the replicas in the queue.
func (s *sleeper) settleWaiting() {
	for _, r := range s.queue.take() {
		s.settle(r)
	}
}

// start runs once. It compares the local replicas with the other brokers' leader tables, offers this broker as a
// stand-in, and then loads the replicas that slept when the broker stopped.
func (s *sleeper) start(ctx context.Context) {
	n := s.node
	for !n.replicas.current.Load() {
		if retry.Sleep(ctx, 10*time.Millisecond) != nil {
			return
		}
	}
	for begin := time.Now(); n.announce.Pulling() && time.Since(begin) < maxCompareWait; {
		if retry.Sleep(ctx, 5*time.Millisecond) != nil {
			return
		}
	}
	s.compared.Store(true)
	for _, r := range n.replicas.all() {
		s.settle(r)
	}
	stored := n.replicas.stored()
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
			n.replicas.load(r)
			return nil
		})
	}
	_ = loads.Wait()
	s.loaded.Store(true)
	s.refresh()
}

// starting returns an error until this broker can name the leaders of sleeping partitions.
func (s *sleeper) starting() error {
	if !s.started.Load() && s.sleepAfter() > 0 {
		return errors.New("the sleeping replicas are being compared with those of the other brokers")
	}
	return nil
}

// kindOf decides whether a replica that is new to the table starts without being opened. It also returns the point at
// which a stored replica sleeps. replicaTable.mu must be held.
func (s *sleeper) kindOf(r *replica, t *meta.Topic, p *meta.Partition) (restKind, *partition.SleepPoint) {
	votes := s.node.store.votes
	switch {
	case s.node.awaitsRestore(s.node.replicas.seen, r):
		return restRestoring, nil
	case !maySleep(t):
	case r.found && votes.Has(r.Self.ID):
		if at := partition.SavedSleepPoint(votes.Replica(r.Self.ID)); at != nil {
			return restStored, at
		}
	case r.found || s.node.store.mayHaveVoted(r) || s.sleepAfter() <= 0: // rule L4
	case !p.InitialReplica(r.Self.ID):
		return restJoining, nil
	case partition.UnwrittenPoint(initialVoters(p)) != nil:
		return restUnwritten, nil
	}
	return restNone, nil
}

// settle brings one replica into line with what this broker knows about its partition.
func (s *sleeper) settle(r *replica) {
	r.settling.Lock()
	defer r.settling.Unlock()
	state, img := s.node.replicas.stateOf(r), s.node.Image()
	t, mp, ok := img.Lookup(r.key.Topic, r.key.Partition)
	if !ok || state.unwanted || !maySleep(t) || !supportsSleep(img) {
		return
	}
	p := r.Partition()
	entry, _ := s.node.leaders.Get(r.key)
	s.setLeftBehind(r, entry != nil && entry.Asleep != nil && !canFollow(r, entry))
	at := state.point
	switch {
	case p != nil:
		at = p.Sleep().Point()
	case state.rest == restUnwritten:
		at = partition.UnwrittenPoint(initialVoters(mp))
	}
	stands := false
	switch {
	case state.failed || (p != nil && p.Err() != nil):
		s.settleFailed(r, mp, entry, state.found)
	case state.rest == restRestoring:
	case state.rest == restJoining:
		s.settleJoining(r, t, mp, entry)
	case at == nil:
		s.settleAwake(r, p, entry, state.found)
	default:
		stands = s.settleAsleep(r, mp, entry, at)
	}
	r.stands.Store(stands)
	switch {
	case p != nil && at != nil:
		p.Sleep().Stand(stands)
		s.schedule(r, p)
	case stands && state.rest == restUnwritten && img.MayExpire(t):
		s.node.replicas.loadSettling(r) // its leader must set a timer, although the queue was never used (rule L5)
	}
}

// settleAsleep reports whether a replica that sleeps at a point is the stand-in. It wakes the replica if the others
// have moved on, and wakes the stand-in if the group has work to do.
func (s *sleeper) settleAsleep(
	r *replica, mp *meta.Partition, entry *leaders.Leadership, at *partition.SleepPoint,
) bool {
	own := sleepEntry(r.key, at, 0)
	if entry == nil || own.After(entry) {
		entry = own
		if at.Term != partition.UnwrittenEpoch && s.compared.Load() {
			s.node.announce.Announce(sleepEntry(r.key, at, 0))
		}
	}
	switch {
	case entry.Asleep == nil: // there is a newer leader, or an election
		s.starts.request(r, startForPeer)
		return false
	case entry.Asleep.Term == at.Term && !at.IsInSync(r.Self) && s.node.disk.full.Load() && s.sleepAfter() > 0:
		return false // it could not store the records that it lacks
	case entry.Asleep.Term != at.Term || !canFollow(r, entry): // rule L6
		s.starts.request(r, startInBackground)
		return false
	}
	stands := s.isStandIn(r, mp, entry)
	if s.sleepAfter() <= 0 || (stands && (entry.Failed != 0 || membersChanging(mp, at.Voters))) {
		s.starts.request(r, startInBackground)
	}
	return stands
}

// beforeUse is called with a replica that was opened asleep, before anybody else can use it. r.settling is held.
func (s *sleeper) beforeUse(r *replica, p *partition.Partition) {
	_, mp, ok := s.node.Image().Lookup(r.key.Topic, r.key.Partition)
	if at := p.Sleep().Point(); ok && at != nil {
		entry, _ := s.node.leaders.Get(r.key)
		p.Sleep().Stand(s.settleAsleep(r, mp, entry, at))
	}
}

func (s *sleeper) isStandIn(r *replica, mp *meta.Partition, entry *leaders.Leadership) bool {
	standIn, ok := s.brokers.view().standIn(mp, entry.Asleep, entry.Failed)
	return ok && standIn == r.Self
}

// canFollow reports whether a sleeping group counts a replica as in sync.
func canFollow(r *replica, entry *leaders.Leadership) bool { return listsInSync(entry, r.Self) }

// setLeftBehind records whether a replica's group sleeps without it. r.settling must be held.
func (s *sleeper) setLeftBehind(r *replica, behind bool) {
	if r.leftBehind != behind {
		r.leftBehind = behind
		s.leftBehind.Add(2*countOf(behind) - 1)
	}
}

// membersChanging reports whether the leader of a group with these voters must still change its configuration.
func membersChanging(mp *meta.Partition, voters []partition.Replica) bool {
	if mp.Reassign != nil || mp.Recovery != nil || len(mp.Removing) > 0 || len(mp.Replicas) != len(voters) {
		return true
	}
	isNew := func(r meta.Replica) bool { return !slices.Contains(voters, raftReplica(r)) }
	return slices.ContainsFunc(mp.Replicas, isNew)
}

// settleAwake lets a follower follow its leader to sleep. p is nil while the replica is being opened.
func (s *sleeper) settleAwake(r *replica, p *partition.Partition, entry *leaders.Leadership, found bool) {
	switch {
	case s.sleepAfter() <= 0:
	case entry == nil && found:
		s.announceWritten(r)
	case entry != nil && entry.Asleep != nil && p != nil && canFollow(r, entry):
		p.Sleep().Follow(entry.Asleep)
	}
}

// announceWritten tells the other brokers that a partition without an entry in the leader table has been written, and
// needs an election. After a restart of all brokers they would otherwise take it for a new partition.
func (s *sleeper) announceWritten(r *replica) {
	if s.compared.Load() {
		s.node.announce.Announce(&leaders.Leadership{
			Key: r.key, Node: s.node.self, Epoch: partition.UnwrittenEpoch, Resigned: true,
		})
	}
}

// settleFailed tells the other brokers that a replica of a sleeping group is damaged, lost or waits for recovery. The
// replica then cannot be the stand-in, and the group wakes to replace it (rule L6).
func (s *sleeper) settleFailed(r *replica, mp *meta.Partition, entry *leaders.Leadership, found bool) {
	if entry == nil {
		at := partition.UnwrittenPoint(initialVoters(mp))
		switch {
		case !s.compared.Load() || s.sleepAfter() <= 0:
			return
		case found || at == nil:
			s.announceWritten(r)
			return
		}
		entry = sleepEntry(r.key, at, 0)
	}
	if entry.Asleep == nil {
		return
	}
	if i := slices.Index(entry.Asleep.Voters, r.Self); i >= 0 {
		s.node.announce.Announce(sleepEntry(r.key, entry.Asleep, 1<<i))
	}
}

// settleJoining opens a replica that is being added, unless its group sleeps. A replaced disk gets all its replicas at
// once, and they must not all run Raft while they wait for their turn, or for a broker that is down.
func (s *sleeper) settleJoining(r *replica, t *meta.Topic, mp *meta.Partition, entry *leaders.Leadership) {
	if !s.compared.Load() && entry == nil {
		return
	}
	if at, _ := s.node.sleepPointOf(t, mp, entry); at == nil || s.sleepAfter() <= 0 {
		s.node.replicas.openJoining(r)
	}
}

func sleepEntry(k meta.PartitionKey, at *partition.SleepPoint, failed partition.VoterSet) *leaders.Leadership {
	return &leaders.Leadership{Key: k, Node: at.Leader, Epoch: int32(at.Term), Asleep: at, Failed: failed}
}

// schedule hands a sleeping replica to retention and compaction while they have work to do, and otherwise sets a timer
// for when they will (rule L5). The timers of all replicas share the runtime's heap. r.settling must be held.
func (s *sleeper) schedule(r *replica, p *partition.Partition) {
	due := p.Due()
	wait := due.Sub(s.node.opt.Now())
	s.node.replicas.setDue(r, !due.IsZero() && wait <= 0)
	switch {
	case due.IsZero() || wait <= 0:
		r.stopTimer()
	case r.timer == nil:
		r.timer = time.AfterFunc(min(wait, dueRechecks*s.node.timing.Retention), func() { s.changed(r) })
	default:
		r.timer.Reset(min(wait, dueRechecks*s.node.timing.Retention))
	}
}

// standIfDue makes a sleeping replica stand in without waiting for its turn, if this broker already sends clients to it.
// After a failover, settling all replicas takes a while.
func (s *sleeper) standIfDue(r *replica, p *partition.Partition) {
	if p.Sleep().Point() == nil || r.stands.Load() {
		return
	}
	if _, leads := p.Leading(); leads {
		return
	}
	if l, ok := s.node.Leader(r.key.Topic, r.key.Partition); ok && l.Node == s.node.self {
		s.settle(r)
	}
}

// Unwritten reports whether this broker has a replica of a partition that is empty and has not been loaded. Callers
// that walk all partitions can use it to avoid Partition, which would load the replica.
func (n *Node) Unwritten(t meta.TopicID, p int32) bool {
	r, ok := n.replicas.find(meta.PartitionKey{Topic: t, Partition: p})
	return ok && r.Partition() == nil && n.replicas.stateOf(r).rest == restUnwritten
}

// UnwrittenPartition names a partition whose local replica is empty and has not been loaded.
type UnwrittenPartition struct {
	meta.PartitionKey
	Name string // of the topic
}

// UnwrittenQueues lists the partitions of queues for which this broker stands in, and which Unwritten reports.
func (n *Node) UnwrittenQueues() (list []UnwrittenPartition) {
	rs := n.replicas
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		if r.hasLedger && r.rest == restUnwritten && !r.unwanted && r.stands.Load() {
			list = append(list, UnwrittenPartition{r.key, r.topic})
		}
	}
	return list
}

// Sleeping returns the number of local replicas that sleep.
func (n *Node) Sleeping() int { return int(n.replicas.sleeping.Load()) }

// Awake returns how many replicas on this broker run Raft.
func (n *Node) Awake() int { return int(n.replicas.awake.Load()) }

// Wakes returns how often a local replica has woken since the broker started.
func (n *Node) Wakes() uint64 { return n.sleep.wakes.Load() }

// TermChecks returns the number of requests with which this broker has verified the leaders of sleeping partitions.
func (n *Node) TermChecks() uint64 { return n.sleep.terms.calls.Load() }
