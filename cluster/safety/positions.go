package safety

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// replicaPosition is what one replica has reported in a survey.
type replicaPosition struct {
	partition.Replica
	heard   bool // its broker has answered
	intact  bool // it runs or sleeps, and has lost nothing
	unclean bool // it waits for a recovery after a power loss
	end     meta.LogEnd
	voters  []partition.Replica
}

// groupPositions is what the replicas of one partition have reported in a survey.
type groupPositions struct {
	topic     *meta.Topic
	partition *meta.Partition
	entry     *leaders.Leadership   // of the leader table, or nil
	asleep    *partition.SleepPoint // nil if the group is awake
	replicas  []replicaPosition     // without those on lost disks

	// target and voters are those of the most recent log. They are empty if no replica has reported a log.
	target meta.LogEnd
	voters []partition.Replica
	// known is set if a majority of the voters has reported, so that the target includes all committed entries.
	known bool
}

// reset prepares g for a partition. It reuses g's memory, because a survey may visit 100,000 partitions.
func (g *groupPositions) reset(img *meta.Image, t *meta.Topic, p *meta.Partition) {
	*g = groupPositions{topic: t, partition: p, replicas: g.replicas[:0]}
	for _, set := range [2][]meta.Replica{p.Replicas, p.Removing} {
		for _, r := range set {
			if b := img.Brokers[r.Node]; b != nil && b.Incarnation == r.Incarnation {
				g.replicas = append(g.replicas, replicaPosition{Replica: replica.InRaft(r)})
			}
		}
	}
}

// woke forgets the reports about a sleep point that has turned out to be old.
func (g *groupPositions) woke() {
	*g = groupPositions{topic: g.topic, partition: g.partition, entry: g.entry, replicas: g.replicas}
	for i, r := range g.replicas {
		g.replicas[i] = replicaPosition{Replica: r.Replica}
	}
}

// aim chooses the target after a round of reports. Once it is known, only a change of the voters moves it. The
// followers of a busy partition could otherwise never reach it.
func (g *groupPositions) aim() {
	for i := range g.replicas {
		r := &g.replicas[i]
		if r.intact && g.target.Before(r.end) && (!g.known || !slices.Equal(r.voters, g.voters)) {
			g.target, g.voters = r.end, r.voters
		}
	}
	reported := g.count(func(r *replicaPosition) bool { return r.intact && g.votes(r) })
	g.known = reported > len(g.voters)/2 && g.partition.Recovery == nil
}

func (g *groupPositions) count(f func(*replicaPosition) bool) (n int) {
	for i := range g.replicas {
		if f(&g.replicas[i]) {
			n++
		}
	}
	return n
}

func (g *groupPositions) votes(r *replicaPosition) bool { return slices.Contains(g.voters, r.Replica) }

// reached reports whether a replica is a voter that has the target. It must also know the same voters, because Raft
// grants no vote to a replica that it takes for a learner.
func (g *groupPositions) reached(r *replicaPosition) bool {
	return r.intact && g.votes(r) && !r.end.Before(g.target) && slices.Equal(r.voters, g.voters)
}

// confirmed reports whether a replica is known to be a voter with all committed entries.
func (g *groupPositions) confirmed(r *replicaPosition) bool { return g.known && g.reached(r) }

// expected reports whether the partition's redundancy includes a replica. A replica that a reassignment adds or removes
// counts only while it votes.
func (g *groupPositions) expected(r *replicaPosition) bool {
	if g.votes(r) {
		return true
	}
	p := g.partition
	_, removing, _ := p.Find(r.ID)
	return !removing && (p.Reassign == nil || !slices.Contains(p.Reassign.Adding, r.ID))
}

// awaits reports whether to ask again, because a voter may be about to reach the target. If opening is true, that
// includes the voters that have reported no log.
func (g *groupPositions) awaits(opening bool) bool {
	return g.count(func(r *replicaPosition) bool {
		if !r.heard || g.reached(r) {
			return false
		}
		if r.intact {
			return g.votes(r)
		}
		return opening && (g.asleep == nil || g.asleep.IsInSync(r.Replica))
	}) > 0
}
