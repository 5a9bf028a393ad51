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

// memberStep is the next change that brings a group's Raft configuration nearer to the metadata.
type memberStep struct {
	do             memberAction
	replica        partition.Replica
	learners       []partition.Replica // of memberPromote: any of them, replica is the first
	pair           bool                // of memberPromote: only when another learner has caught up, too
	leaving        []partition.Replica // of memberRemove: any of them, replica is the first
	unwanted       bool                // of memberDrop: the chosen replica is on its way out
	added, removed []uint64
	epoch          int32 // of memberReport and memberDrop: the partition's
}

type memberAction uint8

const (
	memberNothing memberAction = iota
	memberAddLearner
	memberPromote  // once it has caught up
	memberTransfer // this leader is to go: hand over to replica
	memberRemove
	memberReport // replicas vote that were to be added, or are out of the configuration: tell the controller
	memberDrop   // the partition was to go on from replica's log alone, and this one leads it: the choice falls
)

// nextStep decides. One step at a time, and in this order: who is out of the group is reported, for while the metadata has it it may
// come back with its disk, and tombstones do not wait for it any more (safety rule 20); a dead replica, which still counts as a voter,
// goes before others come (safety rule 1), learners are added, promoted when they have caught up, and only then is a replica taken out that
// still lives. From one replica to three only when two can be had: two voters survive less than one.
func nextStep(img *meta.Image, self partition.Replica, p *meta.Partition, servers []raft.Server) memberStep {
	if r, leaving, ok := img.Rival(p, self.ID); ok {
		if own, _, member := p.Find(self.ID); !member || own.Incarnation == 0 {
			return memberStep{} // the leader of a group that is past: the choice stands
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
	if p.Reassign != nil && len(p.Reassign.Adding) > 0 { // all of them vote
		return memberStep{do: memberReport, added: p.Reassign.Adding, epoch: p.Epoch}
	}
	if others := slices.DeleteFunc(slices.Clone(leaving), func(r partition.Replica) bool { return r == self }); len(others) > 0 {
		return memberStep{do: memberRemove, replica: others[0], leaving: others}
	}
	if len(leaving) > 0 { // this replica itself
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
}

// run drives the groups led here towards the metadata. Every step is repeated until it took, so a crash at any
// point only means that the next leader goes on.
func (m *reassigner) run(ctx context.Context) {
	for retry.Sleep(ctx, m.timing.Members) == nil {
		m.changeMembers(ctx)
	}
}

// changeMembers takes the next step of each group led here, by metadata of this run only: that of an earlier one may want
// replicas that are deleted.
func (m *reassigner) changeMembers(ctx context.Context) {
	img, err := m.node.currentImage()
	if err != nil {
		return
	}
	c := newWorkerPool(memberTimeout)
	defer c.wg.Wait()
	for _, r := range m.replicas.open() {
		// A majority that does not answer may never do: the others do not wait for it. Asked first: the configuration has a change
		// that is under way, and when that fails it is none.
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
			continue // as it was made: nothing ever changed
		}
		ra, index := p.Raft(), p.ConfigurationIndex()
		f := ra.GetConfiguration()
		if f.Error() != nil || ra.State() != raft.Leader {
			continue // a follower's configuration may be one that is never committed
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
	errNoMajorityLeft = errors.New("cluster: without the replica that is to go no majority of the others would be in sync")
)

// A learner that becomes a voter votes and counts at once: it may lack what came in the last catchUpTime, else catchUpLag entries of
// catchUpBytes at most.
const (
	catchUpLag   = 64
	catchUpBytes = 1 << 20
	catchUpTime  = time.Second
	probeTimeout = time.Second
)

// caughtUp says whether a learner of a group led here may become a voter, and a voter the leader.
func caughtUp(r *replica, p *partition.Partition, learner partition.Replica) bool {
	match, whole, ok := r.progress(learner.ID)
	return ok && nearlyCaughtUp(match, p.Raft().LastIndex(), whole, p.SizeFrom)
}

// nearlyCaughtUp says whether a replica that has the entries up to match, of a log that goes to last, may count from now on. whole is when
// it last had everything.
func nearlyCaughtUp(match, last uint64, whole time.Time, sizeFrom func(index uint64) (int64, error)) bool {
	if !whole.IsZero() && time.Since(whole) <= catchUpTime { // of a busy partition the newest entries are always under way
		return true
	}
	if match+catchUpLag < last {
		return false
	}
	lacks, err := sizeFrom(match + 1)
	return err == nil && lacks <= catchUpBytes
}

func (m *reassigner) takeStep(ctx context.Context, r *replica, p *partition.Partition, s memberStep, index uint64) error {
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
		i := slices.IndexFunc(s.learners, ready) // not always the first: its broker may be gone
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
		// Not always the first: without one that lives, those that died may be too many.
		status := p.Status()
		i := slices.IndexFunc(s.leaving, func(x partition.Replica) bool { return !m.node.Alive(x.Node) || keepsMajority(status, x, runs) })
		if i < 0 {
			return errNoMajorityLeft
		}
		id = s.leaving[i].ServerID()
		log.Info("Removing a replica", "replica", id)
		return change(func(ra *raft.Raft) raft.IndexFuture { return ra.RemoveServer(id, index, memberTimeout) })
	case memberDrop:
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		if err := p.VerifyLeader(ctx); err != nil { // one that lost its majority a moment ago is why there is a choice
			return err
		}
		if !keepsMajority(p.Status(), s.replica, runs) { // a majority with the chosen one only: that one goes on, nothing was taken here
			return errNoMajorityLeft
		}
		drop := meta.ReplaceReplica{Topic: r.key.Topic, Partition: r.key.Partition, Epoch: s.epoch, ID: s.replica.ID}
		var c meta.Command = drop
		if s.unwanted {
			c = meta.DropChoice(drop)
		}
		err := m.node.propose(ctx, memberTimeout, c)
		if err == nil {
			log.Warn("The partition has a leader again: it does not go on from the log that was chosen", "replica", id)
		}
		return err
	case memberReport:
		if m.node.Image().Feature(meta.FeatureBalsa) < 2 {
			s.epoch = 0 // not every broker could read it
		}
		if len(s.added) > 0 {
			return m.node.propose(ctx, memberTimeout, meta.ReplicasAdded{Topic: r.key.Topic, Partition: r.key.Partition, IDs: s.added, Epoch: s.epoch})
		}
		return m.node.propose(ctx, memberTimeout, meta.ReplicasRemoved{Topic: r.key.Topic, Partition: r.key.Partition, IDs: s.removed, Epoch: s.epoch})
	}
	return nil
}

// keepsMajority says whether a majority of the voters is in sync, and runs, once the one that is to go has gone: a reassignment
// whose new brokers fail waits, and takes nothing from a partition that works. Of a replica that does not vote nothing depends.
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
