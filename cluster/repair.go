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

	"github.com/balsa-broker/balsa/cluster/api"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// A replica is damaged if it stops or fails to open because its files are corrupt (docs/design/repair.md). It then
// takes no part in its Raft group, and its broker reports it to the leader. If the leader still has a quorum, the
// metadata assigns a replacement: a new replica ID on the same broker. The rest is an ordinary membership change
// (nextStep): the damaged replica is removed, and the new one joins as a learner, catches up and becomes a voter.

// Repairer replaces damaged replicas. It acts both for the broker that has the replica and for the partition's leader.
type Repairer struct {
	local
	node  clusterClient
	probe prober
	mux   *transport.Mux
	peers func() []int32 // the other live brokers

	rebuilt atomic.Uint64 // local replacements that have become voters

	mu            sync.Mutex                       // guards the fields below
	inProgress    map[meta.PartitionKey]rebuilding // local replicas that are being rebuilt
	others        map[int32]failureList            // the failures that each other broker last broadcast
	told          bool                             // whether the last broadcast listed any failures
	nextBroadcast time.Time
}

// rebuilding is a damaged replica whose leader was asked to replace it.
type rebuilding struct {
	id    uint64
	since time.Time
}

type failureList struct {
	failures []api.ReplicaFailure
	at       time.Time
}

var methodDamaged = calls.Method[damageReport, damageAnswer]{Kind: wire.KindDamaged, Envelope: calls.Plain}

// damageReport asks the leader of a partition to have a replica on the asking broker replaced.
type damageReport struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Replica   uint64       `json:"replica"`
	Reason    string       `json:"reason"`
}

// damageAnswer is the response to a damageReport. Waits is empty if the replica is being replaced. Otherwise it gives
// the reason for the delay.
type damageAnswer struct {
	Waits string `json:"waits,omitempty"`
}

const (
	repairTimeout            = 10 * time.Second
	maxBroadcastFailures     = 1000 // per broadcast
	failureBroadcastInterval = 3 * time.Second
	failureExpiry            = 4 * failureBroadcastInterval
	maxReasonBytes           = 1 << 10
	maxReopenPause           = 30 * time.Second
	sourceCheckInterval      = 3 * time.Second // between two calls of rebuildUnusableSource for a replica
	onlyReplica              = "it is the only replica: there is nothing to rebuild it from"
	noLeaderKnown            = "the partition has no leader: a majority of its replicas has to answer first"
)

// run handles replicas that have stopped or failed to open. It also rebuilds a working replica that has lost its first
// checkpoint, because such a replica cannot be copied to a new one.
func (rp *Repairer) run(ctx context.Context) {
	var refilled time.Time
	for retry.Sleep(ctx, rp.timing.Repair) == nil {
		var asks errgroup.Group
		asks.SetLimit(parallelTasks)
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
			case refill && p.Integrity().LacksFirstCheckpoint():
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

// rebuildUnusableSource requests the rebuild of a working replica that cannot serve as the source for other replicas.
// The leader agrees only if all other replicas are healthy.
func (rp *Repairer) rebuildUnusableSource(ctx context.Context, r *replica) {
	if rp.disk.isFull() {
		return // the replacement would have no space
	}
	if _, stays := rp.stays(r); !stays {
		return // the replica has already been replaced
	}
	b, err := rp.requestRebuild(ctx,
		rebuildRequest{Topic: r.key.Topic, Partition: r.key.Partition, Node: rp.self, Do: true})
	if err == nil && b.Refused != "" {
		err = errors.New(b.Refused)
	}
	if err != nil {
		rp.log.Debug("Replica that cannot be copied to others is not rebuilt yet",
			"topic", r.topic, "partition", r.key.Partition, "err", err)
	}
}

// stays reports whether the metadata assigns a local replica to its partition and is not removing it.
func (rp *Repairer) stays(r *replica) (*meta.Partition, bool) {
	_, mp, ok := rp.node.Image().Lookup(r.key.Topic, r.key.Partition)
	if !ok {
		return nil, false
	}
	_, removing, ok := mp.Find(r.Self.ID)
	return mp, ok && !removing
}

// reportDamage asks the leader to replace a damaged local replica, and records the reason if the leader declines.
func (rp *Repairer) reportDamage(ctx context.Context, r *replica) {
	mp, stays := rp.stays(r)
	if !stays {
		return // the replica has already been replaced, and reconcile will quarantine it
	}
	rp.mu.Lock()
	rp.inProgress[r.key] = rebuilding{r.Self.ID, time.Now()} // recorded first, because the response may be lost
	rp.mu.Unlock()
	rp.replicas.setWaits(r, rp.askLeader(ctx, r, mp))
}

func (rp *Repairer) askLeader(ctx context.Context, r *replica, mp *meta.Partition) (waits string) {
	if len(mp.Replicas) == 1 && len(mp.Removing) == 0 { // a replica that is being removed may still have the log
		return onlyReplica
	}
	l, ok := rp.node.Leader(r.key.Topic, r.key.Partition)
	if !ok || l.Node == rp.self {
		return noLeaderKnown
	}
	reason := rp.replicas.errOf(r).Error()
	report := damageReport{Topic: r.key.Topic, Partition: r.key.Partition, Replica: r.Self.ID}
	report.Reason = reason[:min(len(reason), maxReasonBytes)]
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	a, err := methodDamaged.Call(ctx, rp.node, l.Node, report)
	if err != nil {
		return leaderCallError(l.Node, err).Error()
	}
	return a.Waits
}

// leaderCallError explains to an operator why a call to a partition's leader has failed.
func leaderCallError(leader int32, err error) error {
	if errors.As(err, new(calls.InvalidResponse)) {
		return fmt.Errorf("the leader, broker %d, sent an invalid response: %w", leader, err)
	}
	return fmt.Errorf("the leader, broker %d, is unreachable: %w", leader, err)
}

// answerDamaged handles a damageReport on the leader.
func (rp *Repairer) answerDamaged(ctx context.Context, from int32, d damageReport) (a damageAnswer) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	if err := rp.replaceDamaged(ctx, from, d); err != nil {
		a.Waits = err.Error()
	}
	return a
}

// replaceDamaged proposes a replacement for a damaged replica. This broker must be the leader with a quorum, and all
// other replicas must be voters, so that two replicas are never replaced at once.
func (rp *Repairer) replaceDamaged(ctx context.Context, from int32, d damageReport) error {
	r, ok := rp.replicas.find(meta.PartitionKey{Topic: d.Topic, Partition: d.Partition})
	if !ok {
		return fmt.Errorf("broker %d has no replica of the partition", rp.self)
	}
	rp.replicas.load(r)
	p, leads := r.led()
	if !leads {
		return fmt.Errorf("broker %d is not the partition's leader", rp.self)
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
		return errors.New("the partition is being recovered after a power loss")
	case !ok || old.Node != from:
		return fmt.Errorf("broker %d has no replica %d of the partition", from, d.Replica)
	}

	if other, ok := rebuildWaitsFor(mp.Replicas, old, p.Configuration().Servers); ok {
		return fmt.Errorf("replica %s is not a voter yet: only one replica is rebuilt or moved at a time", other)
	}
	// The damaged replica does not respond, so VerifyLeader confirms a majority of the other replicas. That majority
	// has every acknowledged entry.
	if err := p.VerifyLeader(ctx); err != nil {
		return fmt.Errorf("no majority of the replicas answers: %w", err)
	}
	err := rp.node.propose(ctx, repairTimeout, meta.ReplaceReplica{
		Topic: d.Topic, Partition: d.Partition, ID: d.Replica, Epoch: mp.Epoch,
	})
	if err != nil {
		return err
	}
	rp.log.Warn("Replacing a damaged replica",
		"topic", r.topic, "partition", d.Partition, "replica", old.String(), "reason", d.Reason)
	return nil
}

// rebuildWaitsFor returns another replica that must become a voter before the damaged replica is replaced. A damaged
// learner is replaced immediately, because no quorum depends on it, and because the promotion of other learners may
// have to wait for its replacement.
func rebuildWaitsFor(target []meta.Replica, damaged meta.Replica, servers []raft.Server) (r meta.Replica, ok bool) {
	if !isVoter(damaged, servers) {
		return meta.Replica{}, false
	}
	return notVoting(target, damaged.ID, servers)
}

// notVoting returns a replica in target that is not a voter. It skips the replica whose ID is the argument but.
func notVoting(target []meta.Replica, but uint64, servers []raft.Server) (r meta.Replica, ok bool) {
	for _, r := range target {
		if r.ID != but && !isVoter(r, servers) {
			return r, true
		}
	}
	return meta.Replica{}, false
}

func isVoter(r meta.Replica, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && partition.ReplicaOf(s.ID) == raftReplica(r)
	})
}

// noteRebuilt counts the replacements that have become voters, and deletes the quarantined directories of the replicas
// that they replaced.
func (rp *Repairer) noteRebuilt() {
	img := rp.node.Image()
	whole := func(r *replica) bool { // reports whether r is a voter and its predecessor has been removed
		p := r.Partition()
		_, mp, ok := img.Lookup(r.key.Topic, r.key.Partition)
		return ok && p != nil && p.Err() == nil && slices.Contains(p.Group().Voters(), r.Self) &&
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
			rp.log.Info("Replica was rebuilt",
				"topic", r.topic, "partition", k.Partition, "replica", r.Self.String(),
				"after", time.Since(u.since).Round(time.Millisecond))
		}
	}
	rp.mu.Unlock()
	// On a full disk, delete the quarantined directories early. The replacements need the space, and a majority has the
	// data.
	if rp.disk.isFull() {
		whole = func(*replica) bool { return true }
	}
	if rp.replicas.current.Load() { // older metadata may lack the topic
		rp.replicas.clearQuarantine(whole)
	}
}

// broadcastFailures sends the list of failed local replicas to the other brokers, so that any broker can report them.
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

// Damaged returns the replicas on a broker that are damaged or failed to open. For another broker, this is the list
// that it last broadcast.
func (rp *Repairer) Damaged(node int32) []api.ReplicaFailure {
	if node == rp.self {
		return rp.replicas.failures()
	}
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.others[node].failures
}
