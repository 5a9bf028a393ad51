package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// memberStep is the next change that brings a group's Raft configuration closer to the metadata.
type memberStep struct {
	do             memberAction
	replica        partition.Replica
	learners       []partition.Replica // for memberPromote: the candidates, starting with replica
	pair           bool                // for memberPromote: wait until a second learner has caught up
	leaving        []partition.Replica // for memberRemove: the candidates, starting with replica
	unwanted       bool                // for memberDrop: the recovery's source replica is being removed
	added, removed []uint64
	epoch          int32 // for memberReport and memberDrop: the partition epoch
}

type memberAction uint8

const (
	memberNothing memberAction = iota
	memberAddLearner
	memberPromote  // make a learner a voter once it has caught up
	memberTransfer // transfer leadership, because the leader is being removed
	memberRemove
	memberReport // tell the controller which replicas became voters or were removed
	memberDrop   // cancel a recovery, because the partition has a leader again
)

// nextStep returns the next membership change. It chooses the first of these steps that applies.
//
//  1. Cancel a recovery from another replica's log, because the partition has a leader again.
//  2. Report replicas that have left the group to the controller. While the metadata lists such a replica, the replica
//     could return with its old disk, although tombstone removal no longer waits for it (safety rule 20).
//  3. Remove a lost replica, which still counts as a voter, before other replicas are added (safety rule 1).
//  4. Add learners, and promote them when they have caught up. A group with a single voter waits until two learners are
//     ready, because two voters are less available than one.
//  5. Remove the old replicas that are still running.
func nextStep(img *meta.Image, self partition.Replica, p *meta.Partition, servers []raft.Server) memberStep {
	if r, leaving, ok := img.OtherChosen(p, self.ID); ok {
		if own, _, member := p.Find(self.ID); !member || own.Incarnation == 0 {
			return memberStep{} // this replica leads an obsolete group, so the recovery continues
		}
		return memberStep{do: memberDrop, replica: raftReplica(r), unwanted: leaving, epoch: p.Epoch}
	}
	in := make(map[partition.Replica]raft.ServerSuffrage, len(servers))
	for _, s := range servers {
		in[partition.ReplicaOf(s.ID)] = s.Suffrage
	}
	var gone []uint64
	for _, r := range p.Removing {
		if _, ok := in[raftReplica(r)]; !ok {
			gone = append(gone, r.ID)
		}
	}
	if len(gone) > 0 {
		return memberStep{do: memberReport, removed: gone, epoch: p.Epoch}
	}
	wanted := make(map[partition.Replica]bool, len(p.Replicas))
	nodes := make(map[int32]partition.Replica)
	for _, r := range p.Replicas {
		w := raftReplica(r)
		wanted[w] = true
		nodes[r.Node] = w
	}
	var leaving []partition.Replica
	for _, s := range servers {
		r := partition.ReplicaOf(s.ID)
		if wanted[r] {
			continue
		}
		leaving = append(leaving, r)
		_, succeeded := nodes[r.Node]
		if old, _, ok := p.Find(r.ID); r != self && (succeeded || ok && old.Incarnation == 0) {
			return memberStep{do: memberRemove, replica: r, leaving: []partition.Replica{r}}
		}
	}
	for _, r := range p.Replicas {
		w := raftReplica(r)
		if _, ok := in[w]; !ok {
			return memberStep{do: memberAddLearner, replica: w}
		}
	}
	var learners []partition.Replica
	for _, r := range p.Replicas {
		if w := raftReplica(r); in[w] != raft.Voter {
			learners = append(learners, w)
		}
	}
	if len(learners) > 0 {
		alone := p.Reassign != nil && len(p.Reassign.Before) == 1 && len(p.Replicas) > 2
		return memberStep{do: memberPromote, replica: learners[0], learners: learners, pair: alone && countVoters(servers) == 1}
	}
	if p.Reassign != nil && len(p.Reassign.Adding) > 0 { // all new replicas are voters
		return memberStep{do: memberReport, added: p.Reassign.Adding, epoch: p.Epoch}
	}
	if others := slices.DeleteFunc(slices.Clone(leaving), func(r partition.Replica) bool { return r == self }); len(others) > 0 {
		return memberStep{do: memberRemove, replica: others[0], leaving: others}
	}
	if len(leaving) > 0 { // only the leader itself remains to be removed
		for _, r := range p.Replicas {
			if w := raftReplica(r); w != self {
				return memberStep{do: memberTransfer, replica: w}
			}
		}
	}
	return memberStep{}
}

func countVoters(servers []raft.Server) (n int) {
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

const (
	parallelMembers = 8
	memberTimeout   = 10 * time.Second
)

// reassigner changes the Raft configuration of the partitions that this broker leads until it matches the metadata.
type reassigner struct {
	local
	node  clusterClient
	probe prober
	// woken lists the replicas that were woken for background work. Other sleeping groups wait for them.
	woken func() []*replica
}

// hurry is how much more often than usual the groups that were woken for background work take a step.
const hurry = 20

// run repeats each membership change until it succeeds. After a crash at any point, the next leader continues the work.
func (m *reassigner) run(ctx context.Context) {
	for m.pause(ctx) == nil {
		m.changeMembers(ctx, m.replicas.open())
	}
}

// pause waits until the next pass over all groups. Meanwhile, the groups that were woken for a change take their steps.
func (m *reassigner) pause(ctx context.Context) error {
	end := time.Now().Add(m.timing.Members)
	for woken := m.woken(); len(woken) > 0 && time.Now().Before(end); woken = m.woken() {
		if err := retry.Sleep(ctx, m.timing.Members/hurry); err != nil {
			return err
		}
		m.changeMembers(ctx, woken)
	}
	return retry.Sleep(ctx, time.Until(end))
}

// changeMembers starts the next step for each of the given replicas that is a leader. It requires current metadata,
// because an image from before the start may list replicas that have been deleted.
func (m *reassigner) changeMembers(ctx context.Context, replicas []*replica) {
	img, err := m.node.currentImage()
	if err != nil {
		return
	}
	c := newWorkerPool(memberTimeout)
	defer c.wg.Wait()
	for _, r := range replicas {
		// Skip a group that has a pending membership change, which can last forever without a quorum. Check this before
		// reading the Raft configuration, because the configuration includes a pending change even if the change later
		// fails.
		if r.stepping.Load() {
			continue
		}
		p, leads := r.led()
		if !leads {
			continue
		}
		_, mp, ok := img.Lookup(r.key.Topic, r.key.Partition)
		if !ok {
			continue
		}
		if mp.Created && len(mp.Removing) == 0 && mp.Recovery == nil {
			continue // the replica set has not changed since the partition was created
		}
		ra, index := p.Raft(), p.ConfigurationIndex()
		if ra == nil {
			continue // it sleeps, and the sleeper wakes it
		}
		f := ra.GetConfiguration()
		if f.Error() != nil || ra.State() != raft.Leader {
			continue // a follower's configuration may never be committed
		}
		step := nextStep(img, r.Self, mp, f.Configuration().Servers)
		if step.do == memberNothing {
			continue
		}
		r.stepping.Store(true)
		c.run(m.tasks, func() {
			defer r.stepping.Store(false)
			if err := m.takeStep(ctx, r, p, step, index); err != nil && ctx.Err() == nil {
				m.log.Debug("Changing a group's members", "topic", r.topic, "partition", r.key.Partition, "err", err)
			}
		})
	}
}

var (
	errBehind         = errors.New("cluster: the learner has not caught up")
	errNoMajorityLeft = errors.New("cluster: removing the replica would leave no in-sync majority")
)

// A promoted learner counts towards the quorum immediately. A learner is therefore promoted only if it was fully caught
// up within the last catchUpTime, or if it lags by at most catchUpLag entries and catchUpBytes.
const (
	catchUpLag   = 64
	catchUpBytes = 1 << 20
	catchUpTime  = time.Second
	probeTimeout = time.Second
)

// caughtUp reports whether a follower is close enough to the local leader to become a voter or the leader.
func caughtUp(r *replica, p *partition.Partition, learner partition.Replica) bool {
	match, whole, ok := r.progress(learner.ID)
	return ok && nearlyCaughtUp(match, p.LastIndex(), whole, p.SizeFrom)
}

// nearlyCaughtUp applies the catch-up limits to a follower's match index. The argument last is the leader's last index.
// The argument whole is the time at which the follower was last fully caught up.
func nearlyCaughtUp(match, last uint64, whole time.Time, sizeFrom func(index uint64) (int64, error)) bool {
	if !whole.IsZero() && time.Since(whole) <= catchUpTime {
		// On a busy partition the newest entries are always in flight.
		return true
	}
	if match+catchUpLag < last {
		return false
	}
	lacks, err := sizeFrom(match + 1)
	return err == nil && lacks <= catchUpBytes
}

func (m *reassigner) takeStep(
	ctx context.Context, r *replica, p *partition.Partition, s memberStep, index uint64,
) error {
	id, addr := s.replica.ServerID(), raft.ServerAddress(s.replica.String())
	log := m.log.With("topic", r.topic, "partition", r.key.Partition)
	runs := func(x partition.Replica) bool { return m.probe.isRunning(ctx, x) }
	change := func(f func(ra *raft.Raft) raft.IndexFuture) error { return p.ChangeMembers(ctx, f) }
	switch s.do {
	case memberAddLearner:
		log.Info("Adding a replica", "replica", id)
		return change(func(ra *raft.Raft) raft.IndexFuture { return ra.AddNonvoter(id, addr, index, memberTimeout) })
	case memberPromote:
		ready := func(l partition.Replica) bool { return caughtUp(r, p, l) && runs(l) }
		// Promote any learner that is ready, because the broker of the first learner may be down.
		i := slices.IndexFunc(s.learners, ready)
		if i < 0 {
			return errBehind
		}
		if s.pair && !slices.ContainsFunc(s.learners[i+1:], ready) {
			return errBehind
		}
		id, addr = s.learners[i].ServerID(), raft.ServerAddress(s.learners[i].String())
		log.Info("Replica has caught up", "replica", id)
		return change(func(ra *raft.Raft) raft.IndexFuture { return ra.AddVoter(id, addr, index, memberTimeout) })
	case memberTransfer:
		target, ok := transferTarget(m.node, r, leaderTiers(m.node, *r.Order.Load())...)
		if !ok || !keepsMajority(p.Status(), r.Self, runs) {
			return errNoMajorityLeft
		}
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		return p.TransferLeadership(ctx, target)
	case memberRemove:
		// Choose a replica that is safe to remove. Removing a live replica before the dead replicas could lose the
		// quorum.
		status := p.Status()
		i := slices.IndexFunc(s.leaving,
			func(x partition.Replica) bool { return !m.node.Alive(x.Node) || keepsMajority(status, x, runs) })
		if i < 0 {
			return errNoMajorityLeft
		}
		id = s.leaving[i].ServerID()
		log.Info("Removing a replica", "replica", id)
		return change(func(ra *raft.Raft) raft.IndexFuture { return ra.RemoveServer(id, index, memberTimeout) })
	case memberDrop:
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		// The recovery may have begun because this leader has just lost its quorum.
		if err := p.VerifyLeader(ctx); err != nil {
			return err
		}
		if !keepsMajority(p.Status(), s.replica, runs) {
			// The quorum needs the replica that was chosen as the recovery's source, so the recovery continues.
			return errNoMajorityLeft
		}
		drop := meta.ReplaceReplica{Topic: r.key.Topic, Partition: r.key.Partition, Epoch: s.epoch, ID: s.replica.ID}
		var c meta.Command = drop
		if s.unwanted {
			c = meta.DropChoice(drop)
		}
		err := m.node.propose(ctx, memberTimeout, c)
		if err == nil {
			log.Warn("The partition has a leader again: its recovery is cancelled", "replica", id)
		}
		return err
	case memberReport:
		if m.node.Image().Feature(meta.FeatureBalsa) < 2 {
			s.epoch = 0 // older brokers could not decode the epoch
		}
		if len(s.added) > 0 {
			return m.node.propose(ctx, memberTimeout,
				meta.ReplicasAdded{Topic: r.key.Topic, Partition: r.key.Partition, IDs: s.added, Epoch: s.epoch})
		}
		return m.node.propose(ctx, memberTimeout,
			meta.ReplicasRemoved{Topic: r.key.Topic, Partition: r.key.Partition, IDs: s.removed, Epoch: s.epoch})
	}
	return nil
}

// keepsMajority reports whether a majority of the remaining voters would be in sync and running after a replica is
// removed. This makes a reassignment wait if its new brokers fail, instead of breaking a working partition. Removing a
// learner is always safe.
func keepsMajority(s partition.Status, going partition.Replica, runs func(partition.Replica) bool) bool {
	if !slices.Contains(s.Voters, going) {
		return true
	}
	voters, inSync := 0, 0
	for _, v := range s.Voters {
		if v == going {
			continue
		}
		voters++
		if slices.Contains(s.InSync, v) && runs(v) {
			inSync++
		}
	}
	return inSync > voters/2
}
