package moves

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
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
		return memberStep{do: memberDrop, replica: replica.InRaft(r), unwanted: leaving, epoch: p.Epoch}
	}
	in := make(map[partition.Replica]raft.ServerSuffrage, len(servers))
	for _, s := range servers {
		in[partition.ReplicaOf(s.ID)] = s.Suffrage
	}
	var gone []uint64
	for _, r := range p.Removing {
		if _, ok := in[replica.InRaft(r)]; !ok {
			gone = append(gone, r.ID)
		}
	}
	if len(gone) > 0 {
		return memberStep{do: memberReport, removed: gone, epoch: p.Epoch}
	}
	wanted := make(map[partition.Replica]bool, len(p.Replicas))
	nodes := make(map[int32]partition.Replica)
	for _, r := range p.Replicas {
		w := replica.InRaft(r)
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
		w := replica.InRaft(r)
		if _, ok := in[w]; !ok {
			return memberStep{do: memberAddLearner, replica: w}
		}
	}
	var learners []partition.Replica
	for _, r := range p.Replicas {
		if w := replica.InRaft(r); in[w] != raft.Voter {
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
			if w := replica.InRaft(r); w != self {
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

// MembersChanging reports whether the leader of a group with these voters must still change its configuration.
func MembersChanging(mp *meta.Partition, voters []partition.Replica) bool {
	if mp.Reassign != nil || mp.Recovery != nil || len(mp.Removing) > 0 || len(mp.Replicas) != len(voters) {
		return true
	}
	isNew := func(r meta.Replica) bool { return !slices.Contains(voters, replica.InRaft(r)) }
	return slices.ContainsFunc(mp.Replicas, isNew)
}
