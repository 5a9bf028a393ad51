package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// Repair of damaged replicas (docs/design/repair.md). A replica is damaged if it stopped or does not open because its files
// cannot be believed. It takes no part in its group any more. Its broker tells the group's leader. If a majority of the voters
// answers the leader without that replica, the metadata gives it a successor: a new id on the same broker. The rest is a change
// of members like any other (nextStep). The dead replica leaves the group, and the new one joins as a learner, catches up and
// votes.

// Repairer replaces damaged replicas. It acts both for the broker that has the replica and for the partition's leader.
type Repairer struct {
	local
	node  clusterClient
	probe prober
	mux   *transport.Mux
	peers func() []int32 // the other live brokers

	rebuilt atomic.Uint64 // of those replaced here: successors that vote again

	mu            sync.Mutex
	inProgress    map[meta.PartitionKey]rebuilding // on this broker
	others        map[int32]failureList            // as the other brokers say
	told          bool                             // the last list sent was not empty
	nextBroadcast time.Time
}

// rebuilding is a damaged replica whose leader was asked to replace it.
type rebuilding struct {
	id    uint64
	since time.Time
}

type failureList struct {
	failures []ReplicaFailure
	at       time.Time
}

// damageReport asks the leader of a partition to have a replica on the asking broker replaced.
type damageReport struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Replica   uint64       `json:"replica"`
	Reason    string       `json:"reason"`
}

// damageAnswer: Waits says why the replica is not replaced now; "" when it is.
type damageAnswer struct {
	Waits string `json:"waits,omitempty"`
}

const (
	repairTimeout            = 10 * time.Second
	maxBroadcastFailures     = 1000            // in one list to the other brokers
	failureBroadcastInterval = 3 * time.Second // between two lists
	failureExpiry            = 4 * failureBroadcastInterval
	maxReasonBytes           = 1 << 10
	maxReopenPause           = 30 * time.Second
	sourceCheckInterval      = 3 * time.Second // between two attempts to have those rebuilt that fill no others
	onlyReplica              = "it is the only replica: there is nothing to rebuild it from"
	noLeaderKnown            = "the partition has no leader: a majority of its replicas has to answer first"
)

// run looks after replicas that stopped or do not open. It also finds replicas that work, but from which no other can be
// filled.
func (rp *Repairer) run(ctx context.Context) {
	var refilled time.Time
	for retry.Sleep(ctx, rp.timing.Repair) == nil {
		var asks errgroup.Group
		asks.SetLimit(parallelMembers)
		ask := func(r *replica, f func(context.Context, *replica)) {
			asks.Go(func() error {
				f(ctx, r)
				return nil
			})
		}
		refill := time.Since(refilled) >= sourceCheckInterval
		if refill {
			refilled = time.Now()
		}
		for _, r := range rp.replicas.open() {
			switch p := r.Partition(); {
			case p == nil:
			case p.Err() != nil:
				if !errors.Is(p.Err(), votes.ErrFailed) {
					rp.replicas.stopFailed(r, p)
				}
			case refill && p.FillsNone():
				ask(r, rp.rebuildUnusableSource)
			}
		}
		for _, r := range rp.replicas.dueForRepair(time.Now()) {
			ask(r, rp.reportDamage)
		}
		_ = asks.Wait()
		rp.noteRebuilt()
		rp.broadcastFailures()
	}
}

// rebuildUnusableSource has a working replica rebuilt if the others are sound. They may need to be filled from it one day.
func (rp *Repairer) rebuildUnusableSource(ctx context.Context, r *replica) {
	if rp.disk.isFull() {
		return // its successor would not be filled
	}
	if _, stays := rp.stays(r); !stays {
		return // it has a successor
	}
	b, err := rp.requestRebuild(ctx, rebuildRequest{Topic: r.key.Topic, Partition: r.key.Partition, Node: rp.self, Do: true})
	if err == nil && b.Refused != "" {
		err = errors.New(b.Refused)
	}
	if err != nil {
		rp.log.Debug("Replica that fills no other is not rebuilt yet", "topic", r.topic, "partition", r.key.Partition, "err", err)
	}
}

// stays says whether a replica here is one of its partition's, and is not to go.
func (rp *Repairer) stays(r *replica) (*meta.Partition, bool) {
	_, mp, ok := rp.node.Image().Lookup(r.key.Topic, r.key.Partition)
	if !ok {
		return nil, false
	}
	_, removing, ok := mp.Find(r.Self.ID)
	return mp, ok && !removing
}

// reportDamage tells the leader that a replica here is damaged, and keeps the reason if the leader has it wait.
func (rp *Repairer) reportDamage(ctx context.Context, r *replica) {
	mp, stays := rp.stays(r)
	if !stays {
		return // replaced already: reconcile puts it aside
	}
	rp.mu.Lock()
	rp.inProgress[r.key] = rebuilding{r.Self.ID, time.Now()} // the answer may be lost
	rp.mu.Unlock()
	rp.replicas.setWaits(r, rp.askLeader(ctx, r, mp))
}

func (rp *Repairer) askLeader(ctx context.Context, r *replica, mp *meta.Partition) (waits string) {
	if len(mp.Replicas) == 1 && len(mp.Removing) == 0 { // what it is to replace may have the log
		return onlyReplica
	}
	l, ok := rp.node.Leader(r.key.Topic, r.key.Partition)
	if !ok || l.Node == rp.self {
		return noLeaderKnown
	}
	reason := rp.replicas.errOf(r).Error()
	report := damageReport{Topic: r.key.Topic, Partition: r.key.Partition, Replica: r.Self.ID}
	report.Reason = reason[:min(len(reason), maxReasonBytes)]
	var a damageAnswer
	if err := rp.callLeader(ctx, repairTimeout, l.Node, wire.KindDamaged, report, &a); err != nil {
		return err.Error()
	}
	return a.Waits
}

// callLeader sends a JSON request to a partition's leader and decodes the response.
func (rp *Repairer) callLeader(ctx context.Context, limit time.Duration, leader int32, k wire.Kind, in, out any) error {
	payload, err := json.Marshal(in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer, err := rp.node.Call(ctx, leader, k, payload)
	if err != nil {
		return fmt.Errorf("the leader, broker %d, cannot be asked: %w", leader, err)
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("the leader, broker %d, gave no answer: %w", leader, err)
	}
	return nil
}

// answerDamaged answers reportDamage on the leader.
func (rp *Repairer) answerDamaged(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	var d damageReport
	if err := json.Unmarshal(payload, &d); err != nil {
		return nil, wire.ErrMalformed
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	var a damageAnswer
	if err := rp.replaceDamaged(ctx, from, d); err != nil {
		a.Waits = err.Error()
	}
	return json.Marshal(a)
}

// replaceDamaged gives a damaged replica a successor. This broker must lead the group with a majority of the voters, and every
// other replica of the partition must vote. So two are never replaced at once.
func (rp *Repairer) replaceDamaged(ctx context.Context, from int32, d damageReport) error {
	r, ok := rp.replicas.find(meta.PartitionKey{Topic: d.Topic, Partition: d.Partition})
	if !ok {
		return fmt.Errorf("broker %d has no replica of it", rp.self)
	}
	p, leads := r.led()
	if !leads {
		return fmt.Errorf("broker %d does not lead it", rp.self)
	}
	_, mp, ok := rp.node.Image().Lookup(d.Topic, d.Partition)
	if !ok {
		return errors.New("the partition is not known")
	}
	old, removing, ok := mp.Find(d.Replica)
	switch {
	case removing:
		return nil
	case mp.Recovery != nil:
		return errors.New("the partition is being recovered after a loss of power")
	case !ok || old.Node != from:
		return fmt.Errorf("broker %d has no replica %d of it", from, d.Replica)
	}
	f := p.Raft().GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	if other, ok := rebuildWaitsFor(mp.Replicas, old, f.Configuration().Servers); ok {
		return fmt.Errorf("replica %s does not vote yet: one is rebuilt or moved at a time", other)
	}
	// The damaged replica does not answer: this is a majority without it, and each entry that was acknowledged is in it.
	if err := p.VerifyLeader(ctx); err != nil {
		return fmt.Errorf("no majority of the replicas answers: %w", err)
	}
	err := rp.node.propose(ctx, repairTimeout, meta.ReplaceReplica{
		Topic: d.Topic, Partition: d.Partition, ID: d.Replica, Epoch: mp.Epoch,
	})
	if err != nil {
		return err
	}
	rp.log.Warn("Replica is damaged and gets a successor", "topic", r.topic, "partition", d.Partition, "replica", old.String(), "reason", d.Reason)
	return nil
}

// rebuildWaitsFor returns another replica that must vote before a damaged one is replaced. A damaged learner waits for none: no
// majority depends on it, and others may get their votes only together with its successor.
func rebuildWaitsFor(target []meta.Replica, damaged meta.Replica, servers []raft.Server) (r meta.Replica, ok bool) {
	if !isVoter(damaged, servers) {
		return meta.Replica{}, false
	}
	return notVoting(target, damaged.ID, servers)
}

// notVoting returns a replica of the target that is not a voter of the group, other than the one named.
func notVoting(target []meta.Replica, but uint64, servers []raft.Server) (r meta.Replica, ok bool) {
	for _, r := range target {
		if r.ID != but && !isVoter(r, servers) {
			return r, true
		}
	}
	return meta.Replica{}, false
}

// isVoter says whether a replica is a voter of the group.
func isVoter(r meta.Replica, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && partition.ReplicaOf(s.ID) == raftReplica(r)
	})
}

// noteRebuilt counts the successors that vote, and removes what was kept of their predecessors.
func (rp *Repairer) noteRebuilt() {
	img := rp.node.Image()
	whole := func(r *replica) bool { // it votes, and no predecessor of its broker is left
		p := r.Partition()
		_, mp, ok := img.Lookup(r.key.Topic, r.key.Partition)
		return ok && p != nil && p.Err() == nil && failover.IsVoter(p.Raft(), r.Self) &&
			!slices.ContainsFunc(mp.Removing, func(x meta.Replica) bool { return x.Node == rp.self })
	}
	rp.mu.Lock()
	for k, u := range rp.inProgress {
		r, ok := rp.replicas.find(k)
		_, mp, stays := img.Lookup(k.Topic, k.Partition)
		if stays {
			_, stays = mp.OnNode(rp.self)
		}
		switch {
		case !stays:
			delete(rp.inProgress, k) // the topic was deleted, or the replica moved
		case ok && r.Self.ID != u.id && whole(r):
			delete(rp.inProgress, k)
			rp.rebuilt.Add(1)
			rp.log.Info("Replica was rebuilt", "topic", r.topic, "partition", k.Partition, "replica", r.Self.String(), "after", time.Since(u.since).Round(time.Millisecond))
		}
	}
	rp.mu.Unlock()
	if rp.disk.isFull() { // the successors need the room, and a majority has what they are filled with
		whole = func(*replica) bool { return true }
	}
	if rp.replicas.current.Load() { // older metadata may lack the topic
		rp.replicas.clearQuarantine(whole)
	}
}

// broadcastFailures tells the other brokers which replicas here are damaged, so that each of them can say so.
func (rp *Repairer) broadcastFailures() {
	now := time.Now()
	rp.mu.Lock()
	defer rp.mu.Unlock()
	for id, l := range rp.others {
		if now.Sub(l.at) > failureExpiry {
			delete(rp.others, id)
		}
	}
	failures := rp.replicas.failures()
	if now.Before(rp.nextBroadcast) || len(failures) == 0 && !rp.told {
		return
	}
	rp.told, rp.nextBroadcast = len(failures) > 0, now.Add(failureBroadcastInterval)
	payload, err := json.Marshal(failures[:min(len(failures), maxBroadcastFailures)])
	if err != nil {
		return
	}
	for _, id := range rp.peers() {
		rp.mux.Notify(id, wire.KindDamages, payload)
	}
}

func (rp *Repairer) receiveFailures(from int32, payload []byte) ([]byte, error) {
	var l failureList
	if err := json.Unmarshal(payload, &l.failures); err != nil {
		return nil, wire.ErrMalformed
	}
	l.at = time.Now()
	rp.mu.Lock()
	defer rp.mu.Unlock()
	rp.others[from] = l
	return nil, nil
}

// Damaged lists the replicas on a broker that are damaged or do not open. Another broker's list is the one that it told last.
func (rp *Repairer) Damaged(node int32) []ReplicaFailure {
	if node == rp.self {
		return rp.replicas.failures()
	}
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.others[node].failures
}
