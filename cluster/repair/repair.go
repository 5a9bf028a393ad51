package repair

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
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// A replica is damaged if it stops or fails to open because its files are corrupt (docs/design/repair.md). It then
// takes no part in its Raft group, and its broker reports it to the leader. If the leader still has a quorum, the
// metadata assigns a replacement: a new replica ID on the same broker. The rest is an ordinary membership change
// (nextStep): the damaged replica is removed, and the new one joins as a learner, catches up and becomes a voter.

// Repairer replaces damaged replicas. It acts both for the broker that has the replica and for the partition's leader.
type Repairer struct {
	Env

	Rebuilt atomic.Uint64 // local replacements that have become voters

	mu            sync.Mutex                       // guards the fields below
	inProgress    map[meta.PartitionKey]rebuilding // local replicas that are being rebuilt
	others        map[int32]failureList            // the failures that each other broker last broadcast
	told          bool                             // whether the last broadcast listed any failures
	nextBroadcast time.Time
}

// NewRepairer returns a Repairer whose Env must be set before it runs or its handlers are called.
func NewRepairer() *Repairer {
	return &Repairer{inProgress: map[meta.PartitionKey]rebuilding{}, others: map[int32]failureList{}}
}

// Serve registers the handlers. Their work ends with ctx.
func (rp *Repairer) Serve(ctx context.Context, on calls.Receiver) {
	on.OnCall(wire.KindDamages, rp.receiveFailures)
	calls.Serve(on,
		methodDamaged.HandlerFrom(func(_ context.Context, from int32, d DamageReport) (damageAnswer, error) {
			return rp.answerDamaged(ctx, from, d), nil
		}),
		methodRebuild.Handler(func(_ context.Context, q rebuildRequest) (api.Rebuild, error) {
			return rp.answerRebuild(ctx, q)
		}),
	)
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

var methodDamaged = calls.Method[DamageReport, damageAnswer]{Kind: wire.KindDamaged, Envelope: calls.Plain}

// DamageReport asks the leader of a partition to have a replica on the asking broker replaced.
type DamageReport struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Replica   uint64       `json:"replica"`
	Reason    string       `json:"reason"`
}

// damageAnswer is the response to a DamageReport. Waits is empty if the replica is being replaced. Otherwise it gives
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
	sourceCheckInterval      = 3 * time.Second // between two calls of RebuildUnusableSource for a replica
	onlyReplica              = "it is the only replica: there is nothing to rebuild it from"
	noLeaderKnown            = "the partition has no leader: a majority of its replicas has to answer first"
	onlyCopy                 = "it may have the only copy of acknowledged records: save its directory, and then run " +
		"`balsa partition rebuild`"
)

// Run handles replicas that have stopped or failed to open. It also rebuilds a working replica that has lost its first
// checkpoint, because such a replica cannot be copied to a new one.
func (rp *Repairer) Run(ctx context.Context) {
	var refilled time.Time
	for retry.Sleep(ctx, rp.Timing.Repair) == nil {
		var asks errgroup.Group
		asks.SetLimit(work.Parallel)
		ask := func(r *replica.Local, f func(context.Context, *replica.Local)) {
			asks.Go(func() error {
				f(ctx, r)
				return nil
			})
		}
		refill := time.Since(refilled) >= sourceCheckInterval
		if refill {
			refilled = time.Now()
		}
		for _, r := range rp.Replicas.Open() {
			switch p := r.Partition(); {
			case p == nil:
			case p.Err() != nil:
				if !errors.Is(p.Err(), votes.ErrFailed) {
					rp.Replicas.StopFailed(r, p)
				}
			case refill && p.Integrity().LacksFirstCheckpoint():
				ask(r, rp.RebuildUnusableSource)
			}
		}
		for _, r := range rp.Replicas.DueForRepair(time.Now()) {
			ask(r, rp.ReportDamage)
		}
		_ = asks.Wait()
		rp.NoteRebuilt()
		rp.broadcastFailures()
	}
}

// RebuildUnusableSource requests the rebuild of a working replica that cannot serve as the source for other replicas.
// The leader agrees only if all other replicas are healthy.
func (rp *Repairer) RebuildUnusableSource(ctx context.Context, r *replica.Local) {
	if rp.Peers.DiskFull(rp.Self) {
		return // the replacement would have no space
	}
	if _, stays := rp.stays(r); !stays {
		return // the replica has already been replaced
	}
	b, err := rp.requestRebuild(ctx,
		rebuildRequest{Topic: r.Key.Topic, Partition: r.Key.Partition, Node: rp.Self, Do: true})
	if err == nil && b.Refused != "" {
		err = errors.New(b.Refused)
	}
	if err != nil {
		rp.Log.Debug("Replica that cannot be copied to others is not rebuilt yet",
			"topic", r.Topic, "partition", r.Key.Partition, "err", err)
	}
}

// stays reports whether the metadata assigns a local replica to its partition and is not removing it.
func (rp *Repairer) stays(r *replica.Local) (*meta.Partition, bool) {
	_, mp, ok := rp.Metadata.Image().Lookup(r.Key.Topic, r.Key.Partition)
	if !ok {
		return nil, false
	}
	_, removing, ok := mp.Find(r.Self.ID)
	return mp, ok && !removing
}

// ReportDamage asks the leader to replace a damaged local replica, and records the reason if the leader declines.
func (rp *Repairer) ReportDamage(ctx context.Context, r *replica.Local) {
	mp, stays := rp.stays(r)
	if !stays {
		return // the replica has already been replaced, and Reconcile will quarantine it
	}
	rp.mu.Lock()
	rp.inProgress[r.Key] = rebuilding{r.Self.ID, time.Now()} // recorded first, because the response may be lost
	rp.mu.Unlock()
	rp.Replicas.SetWaits(r, rp.askLeader(ctx, r, mp))
}

func (rp *Repairer) askLeader(ctx context.Context, r *replica.Local, mp *meta.Partition) (waits string) {
	if len(mp.Replicas) == 1 && len(mp.Removing) == 0 { // a replica that is being removed may still have the log
		return onlyReplica
	}
	if errors.Is(rp.Replicas.ErrOf(r), partition.ErrOverruled) {
		return onlyCopy
	}
	leader, ok := rp.Leader(r.Key.Topic, r.Key.Partition)
	if !ok || leader == rp.Self {
		return noLeaderKnown
	}
	reason := rp.Replicas.ErrOf(r).Error()
	report := DamageReport{Topic: r.Key.Topic, Partition: r.Key.Partition, Replica: r.Self.ID}
	report.Reason = reason[:min(len(reason), maxReasonBytes)]
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	a, err := methodDamaged.Call(ctx, rp.Peers, leader, report)
	if err != nil {
		return leaderCallError(leader, err).Error()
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

// answerDamaged handles a DamageReport on the leader.
func (rp *Repairer) answerDamaged(ctx context.Context, from int32, d DamageReport) (a damageAnswer) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	if err := rp.ReplaceDamaged(ctx, from, d); err != nil {
		a.Waits = err.Error()
	}
	return a
}

// ReplaceDamaged proposes a replacement for a damaged replica. This broker must be the leader with a quorum, and all
// other replicas must be voters, so that two replicas are never replaced at once.
func (rp *Repairer) ReplaceDamaged(ctx context.Context, from int32, d DamageReport) error {
	r, ok := rp.Replicas.Find(meta.PartitionKey{Topic: d.Topic, Partition: d.Partition})
	if !ok {
		return fmt.Errorf("broker %d has no replica of the partition", rp.Self)
	}
	rp.Replicas.Load(r)
	p, leads := r.Led()
	if !leads {
		return fmt.Errorf("broker %d is not the partition's leader", rp.Self)
	}
	_, mp, ok := rp.Metadata.Image().Lookup(d.Topic, d.Partition)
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
	err := rp.Metadata.Propose(ctx, repairTimeout, meta.ReplaceReplica{
		Topic: d.Topic, Partition: d.Partition, ID: d.Replica, Epoch: mp.Epoch,
	})
	if err != nil {
		return err
	}
	rp.Log.Warn("Replacing a damaged replica",
		"topic", r.Topic, "partition", d.Partition, "replica", old.String(), "reason", d.Reason)
	return nil
}

// rebuildWaitsFor returns another replica that must become a voter before the damaged replica is replaced. A damaged
// learner is replaced immediately, because no quorum depends on it, and because the promotion of other learners may
// have to wait for its replacement.
func rebuildWaitsFor(target []meta.Replica, damaged meta.Replica, servers []raft.Server) (r meta.Replica, ok bool) {
	if !isVoter(damaged, servers) {
		return meta.Replica{}, false
	}
	return NotVoting(target, damaged.ID, servers)
}

// NotVoting returns a replica in target that is not a voter. It skips the replica whose ID is the argument but.
func NotVoting(target []meta.Replica, but uint64, servers []raft.Server) (r meta.Replica, ok bool) {
	for _, r := range target {
		if r.ID != but && !isVoter(r, servers) {
			return r, true
		}
	}
	return meta.Replica{}, false
}

func isVoter(r meta.Replica, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && partition.ReplicaOf(s.ID) == replica.InRaft(r)
	})
}

// NoteRebuilt counts the replacements that have become voters, and deletes the quarantined directories of the replicas
// that they replaced.
func (rp *Repairer) NoteRebuilt() {
	img := rp.Metadata.Image()
	whole := func(r *replica.Local) bool { // reports whether r is a voter and its predecessor has been removed
		p := r.Partition()
		_, mp, ok := img.Lookup(r.Key.Topic, r.Key.Partition)
		return ok && p != nil && p.Err() == nil && slices.Contains(p.Group().Voters(), r.Self) &&
			!slices.ContainsFunc(mp.Removing, func(x meta.Replica) bool { return x.Node == rp.Self })
	}
	rp.mu.Lock()
	for k, u := range rp.inProgress {
		r, ok := rp.Replicas.Find(k)
		_, mp, stays := img.Lookup(k.Topic, k.Partition)
		if stays {
			_, stays = mp.OnNode(rp.Self)
		}
		switch {
		case !stays:
			delete(rp.inProgress, k) // the topic was deleted, or the replica moved
		case ok && r.Self.ID != u.id && whole(r):
			delete(rp.inProgress, k)
			rp.Rebuilt.Add(1)
			rp.Log.Info("Replica was rebuilt",
				"topic", r.Topic, "partition", k.Partition, "replica", r.Self.String(),
				"after", time.Since(u.since).Round(time.Millisecond))
		}
	}
	rp.mu.Unlock()
	// On a full disk, delete the quarantined directories early. The replacements need the space, and a majority has the
	// data.
	if rp.Peers.DiskFull(rp.Self) {
		whole = func(*replica.Local) bool { return true }
	}
	if rp.Replicas.Current.Load() { // older metadata may lack the topic
		rp.Replicas.ClearQuarantine(whole)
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
	failures := rp.Replicas.Failures()
	if now.Before(rp.nextBroadcast) || len(failures) == 0 && !rp.told {
		return
	}
	rp.told, rp.nextBroadcast = len(failures) > 0, now.Add(failureBroadcastInterval)
	payload, err := json.Marshal(failures[:min(len(failures), maxBroadcastFailures)])
	if err != nil {
		return
	}
	rp.Peers.Broadcast(wire.KindDamages, payload)
}

func (rp *Repairer) receiveFailures(_ context.Context, from int32, payload []byte) ([]byte, error) {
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
	if node == rp.Self {
		return rp.Replicas.Failures()
	}
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.others[node].failures
}
