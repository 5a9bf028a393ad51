package moves

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// ParallelSteps limits the concurrent steps of a broker. They share syncs and entries of the controller's log.
const ParallelSteps = 256

// Reassigner changes the Raft configuration of the partitions that this broker leads until it matches the metadata.
// A group takes its next step when its metadata changes, when it has elected a leader, when a step has succeeded, and
// when a follower has caught up. Failed steps are repeated periodically. After a crash, the next leader continues.
type Reassigner struct {
	Env
	tasks    *sync.WaitGroup // counts the steps, which may outlast Run
	probe    replica.Prober
	reports  *commandBatcher
	announce func(*replica.Local) // announces a leader's in-sync set if it has changed
	idle     func(*replica.Local) // called for a replica that has no step to take

	steps      *replica.Notes[stepState]
	handedOver *replica.Notes[time.Time] // the last attempt to transfer the leadership of a replica
}

// stepState says whether a group is taking a step. It takes one at a time, and an event during a step causes another.
type stepState uint8

const (
	noStep stepState = iota
	stepping
	stepAgain // an event has arrived during the step
)

// NewReassigner returns a Reassigner whose proposals end with ctx. The other arguments set the fields of their names.
func NewReassigner(
	ctx context.Context, env Env, tasks *sync.WaitGroup, announce, idle func(*replica.Local),
) *Reassigner {
	return &Reassigner{
		Env: env, tasks: tasks, probe: replica.Prober{Replicas: env.Replicas, Peers: env.Peers},
		reports: &commandBatcher{ctx: ctx, change: env.Metadata.Change}, announce: announce, idle: idle,
		steps:      replica.NewNotes[stepState](env.Replicas, nil),
		handedOver: replica.NewNotes[time.Time](env.Replicas, nil),
	}
}

// Run takes steps until ctx ends.
func (m *Reassigner) Run(ctx context.Context) {
	pool := work.NewPool(ParallelSteps, timing.ChangeTimeout)
	defer pool.Wait()
	tick := time.NewTicker(m.Timing.Members)
	defer tick.Stop()
	for retry.Sleep(ctx, m.Timing.MemberPause) == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
			m.StartSteps(ctx, pool, m.Replicas.Open())
		case <-m.Replicas.Moved.Pending:
			m.StartSteps(ctx, pool, m.Replicas.Moved.Take())
		}
	}
}

// StartSteps starts the next step for each of the given replicas that is a leader.
func (m *Reassigner) StartSteps(ctx context.Context, pool *work.Pool, replicas []*replica.Local) {
	for _, r := range replicas {
		// Skip a group that has a pending membership change, which can last forever without a quorum. Check this before
		// reading the Raft configuration, because the configuration includes a pending change even if the change later
		// fails. If the pending step fails, it must see that this event was skipped.
		if m.steps.Swap(r, stepAgain) != noStep {
			continue
		}
		if _, step, _ := m.plan(r); step.do == memberNothing {
			m.steps.Swap(r, noStep)
			m.idle(r)
			continue
		}

		m.steps.Swap(r, stepping)
		pool.Run(m.tasks, func() {
			err := m.Advance(ctx, r)
			skipped := m.steps.Swap(r, noStep) == stepAgain
			if err != nil && ctx.Err() == nil {
				m.Log.Debug("Changing a group's members", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
			}
			if skipped || err == nil {
				m.Replicas.Moved.Add(r)
			}
		})
	}
}

// plan returns a replica's next step, and the index of the configuration on which the step is based. It requires
// current metadata, because an image from before the start may list replicas that have been deleted.
func (m *Reassigner) plan(r *replica.Local) (p *partition.Partition, step memberStep, index uint64) {
	p, leads := r.Led()
	if !leads {
		return nil, memberStep{}, 0
	}
	img, err := m.Metadata.CurrentImage()
	if err != nil {
		return nil, memberStep{}, 0
	}
	_, mp, ok := img.Lookup(r.Key.Topic, r.Key.Partition)
	if !ok || hasInitialMembers(mp) {
		return nil, memberStep{}, 0
	}
	ra, index := p.Group().Raft(), p.ConfigurationIndex()
	if ra == nil {
		return nil, memberStep{}, 0 // it sleeps, and the sleeper wakes it
	}
	f := ra.GetConfiguration()
	if f.Error() != nil || ra.State() != raft.Leader {
		return nil, memberStep{}, 0 // a follower's configuration may never be committed
	}
	return p, nextStep(img, r.Self, mp, f.Configuration().Servers), index
}

// hasInitialMembers reports whether a partition's replicas have not changed since it was created.
func hasInitialMembers(p *meta.Partition) bool {
	return p.Created && len(p.Removing) == 0 && p.Recovery == nil
}

// Advance takes one step. It plans the step again, because the metadata may have changed during the waits.
func (m *Reassigner) Advance(ctx context.Context, r *replica.Local) error {
	// The last leader may have acted on metadata that this broker lacks. Undoing its steps could make the quorum depend
	// on a replica that is about to be deleted. An empty report returns when this broker has caught up.
	won := r.Elected.Load()
	if won != nil && !m.reports.committedAfter(won.At) {
		if err := m.reports.propose(meta.ReplicasRemoved{Topic: r.Key.Topic, Partition: r.Key.Partition}); err != nil {
			return err
		}
	}
	p, step, index := m.plan(r)
	if step.do == memberNothing {
		return nil
	}
	if epoch, _ := p.Leading(); won == nil || won.Epoch != epoch {
		return partition.ErrNotLeader // the announcement of the new election queues the group again
	}
	if step.do == memberPromote || step.do == memberTransfer || step.do == memberRemove {
		m.watchLagging(r, p)
	}
	return m.takeStep(ctx, r, p, step, index)
}

// watchLagging queues a group again when one of its lagging followers has caught up.
func (m *Reassigner) watchLagging(r *replica.Local, p *partition.Partition) {
	e := r.Endpoint.Load()
	if e == nil {
		return
	}
	for _, s := range p.Configuration().Servers {
		follower := partition.ReplicaOf(s.ID)
		if _, whole, _ := e.Progress(follower.ID); follower != r.Self && time.Since(whole) > catchUpTime {
			e.AfterCatchUp(follower.ID, func() { m.Replicas.Moved.Add(r) })
		}
	}
}

var (
	errBehind         = errors.New("cluster: the learner has not caught up")
	errTooSoon        = errors.New("cluster: a leadership transfer has just been attempted")
	errNoMajorityLeft = errors.New("cluster: removing the replica would leave no in-sync majority")
)

// A promoted learner counts towards the quorum immediately. A learner is therefore promoted only if it was fully caught
// up within the last catchUpTime, or if it lags by at most catchUpLag entries and CatchUpBytes.
const (
	catchUpLag   = 64
	CatchUpBytes = 1 << 20
	catchUpTime  = time.Second
)

// CaughtUp reports whether a follower is close enough to the local leader to become a voter or the leader.
func CaughtUp(r *replica.Local, p *partition.Partition, learner partition.Replica) bool {
	match, whole, ok := r.Progress(learner.ID)
	return ok && nearlyCaughtUp(match, p.Group().LastIndex(), whole, p.SizeFrom)
}

// nearlyCaughtUp applies the catch-up limits to a follower's match index. The argument last is the leader's last index.
// The argument whole is the time at which the follower was last fully caught up.
func nearlyCaughtUp(match, last uint64, whole time.Time, sizeFrom func(index uint64) (int64, error)) bool {
	if isRecent(whole) {
		return true
	}
	if match+catchUpLag < last {
		return false
	}
	lacks, err := sizeFrom(match + 1)
	return err == nil && lacks <= CatchUpBytes
}

// isRecent reports whether a follower that was fully caught up at a time still counts as such. On a busy partition the
// newest entries are always in flight.
func isRecent(whole time.Time) bool { return !whole.IsZero() && time.Since(whole) <= catchUpTime }

// mayVote reports whether a learner has enough of the log to be promoted. A throttled one needs all of it, because the
// throttle exempts a voter that lacks little, and many such remainders would add up to any rate.
func (m *Reassigner) mayVote(r *replica.Local, p *partition.Partition, learner partition.Replica) bool {
	byLeader, byFollower := m.throttledSides(p.Config(), r.Key.Partition, learner.Node)
	if !byLeader && !byFollower {
		return CaughtUp(r, p, learner)
	}
	match, whole, ok := r.Progress(learner.ID)
	return ok && (isRecent(whole) || match >= p.Group().LastIndex())
}

func (m *Reassigner) takeStep(
	ctx context.Context, r *replica.Local, p *partition.Partition, s memberStep, index uint64,
) error {
	id, addr := s.replica.ServerID(), raft.ServerAddress(s.replica.String())
	fields := func() []any { return []any{"topic", r.Topic, "partition", r.Key.Partition, "replica", id} }
	runs := func(x partition.Replica) bool { return m.probe.IsRunning(ctx, x) }
	change := func(f func(ra *raft.Raft) raft.IndexFuture) error {
		defer m.announce(r) // clients must not see a finished move with its old in-sync set
		return p.Group().ChangeMembers(ctx, f)
	}
	switch s.do {
	case memberAddLearner:
		m.Log.Info("Adding a replica", fields()...)
		return change(func(ra *raft.Raft) raft.IndexFuture {
			return ra.AddNonvoter(id, addr, index, timing.ChangeTimeout)
		})
	case memberPromote:
		ready := func(l partition.Replica) bool { return m.mayVote(r, p, l) && runs(l) }
		// Promote any learner that is ready, because the broker of the first learner may be down.
		i := slices.IndexFunc(s.learners, ready)
		if i < 0 {
			return errBehind
		}
		if s.pair && !slices.ContainsFunc(s.learners[i+1:], ready) {
			return errBehind
		}
		id, addr = s.learners[i].ServerID(), raft.ServerAddress(s.learners[i].String())
		m.Log.Debug("Replica has caught up", fields()...)
		return change(func(ra *raft.Raft) raft.IndexFuture {
			return ra.AddVoter(id, addr, index, timing.ChangeTimeout)
		})
	case memberTransfer:
		return m.handOver(ctx, r, p, runs)
	case memberRemove:
		// Choose a replica that is safe to remove. Removing a live replica before the dead replicas could lose the
		// quorum.
		status := p.Status()
		i := slices.IndexFunc(s.leaving,
			func(x partition.Replica) bool { return !m.Peers.Alive(x.Node) || keepsMajority(status, x, runs) })
		if i < 0 {
			return errNoMajorityLeft
		}
		id = s.leaving[i].ServerID()
		m.Log.Info("Removing a replica", fields()...)
		return change(func(ra *raft.Raft) raft.IndexFuture { return ra.RemoveServer(id, index, timing.ChangeTimeout) })
	case memberDrop:
		ctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
		defer cancel()
		// The recovery may have begun because this leader has just lost its quorum.
		if err := p.VerifyLeader(ctx); err != nil {
			return err
		}
		if !keepsMajority(p.Status(), s.replica, runs) {
			// The quorum needs the replica that was chosen as the recovery's source, so the recovery continues.
			return errNoMajorityLeft
		}
		drop := meta.ReplaceReplica{Topic: r.Key.Topic, Partition: r.Key.Partition, Epoch: s.epoch, ID: s.replica.ID}
		var c meta.Command = drop
		if s.unwanted {
			c = meta.DropChoice(drop)
		}
		err := m.Metadata.Propose(ctx, timing.ChangeTimeout, c)
		if err == nil {
			m.Log.Warn("The partition has a leader again: its recovery is cancelled", fields()...)
		}
		return err
	case memberReport:
		if len(s.added) > 0 {
			return m.reports.propose(
				meta.ReplicasAdded{Topic: r.Key.Topic, Partition: r.Key.Partition, IDs: s.added, Epoch: s.epoch})
		}
		return m.reports.propose(
			meta.ReplicasRemoved{Topic: r.Key.Topic, Partition: r.Key.Partition, IDs: s.removed, Epoch: s.epoch})
	}
	return nil
}

// handOver transfers the leadership of a replica that is being removed, if possible to the preferred replica. Appends
// wait during a transfer, so attempts are spaced: they may fail, or a leader with other metadata may hand it back.
func (m *Reassigner) handOver(
	ctx context.Context, r *replica.Local, p *partition.Partition, runs func(partition.Replica) bool,
) error {
	last := m.handedOver.Get(r)
	if time.Since(last) < m.Timing.Members {
		return errTooSoon
	}
	order := *r.Order.Load()
	tiers := m.leaderTiers(order)
	if last.IsZero() && slices.Contains(tiers[0], order[0]) && CaughtUp(r, p, order[0]) && runs(order[0]) {
		tiers = slices.Insert(tiers, 0, order[:1])
	}
	target, ok := m.transferTarget(r, tiers...)
	if !ok || !keepsMajority(p.Status(), r.Self, runs) {
		return errNoMajorityLeft
	}
	defer func() { m.handedOver.Swap(r, time.Now()) }()
	ctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
	defer cancel()
	return p.TransferLeadership(ctx, target)
}

// keepsMajority reports whether a majority of the remaining voters would be in sync and running after a replica is
// removed. This makes a reassignment wait if its new brokers fail, instead of breaking a working partition. Removing a
// learner is always safe.
func keepsMajority(s partition.Status, going partition.Replica, runs func(partition.Replica) bool) bool {
	if !slices.Contains(s.Voters, going) {
		return true
	}
	needed := (len(s.Voters)-1)/2 + 1
	for _, v := range s.Voters {
		if needed > 0 && v != going && slices.Contains(s.InSync, v) && runs(v) {
			needed--
		}
	}
	return needed == 0
}
