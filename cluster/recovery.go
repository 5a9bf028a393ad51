package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// ErrNeedsRecovery means that the local replica lost power under flush.policy=replicated and is waiting for recovery
// (safety rule 13).
var ErrNeedsRecovery = errors.New("needs-recovery")

const (
	recoveryCallTimeout = 2 * time.Second // per request
	maxProposals        = 64              // concurrent proposals
)

// Recoverer brings back partitions whose replicas lost unsynced entries in a power loss (docs/design/repair.md).
type Recoverer struct {
	local
	node      recoveryHost
	probe     prober
	ctl       *controller.Controller
	leaders   *leaders.Table
	failures  func(node int32) []api.ReplicaFailure
	now       func() time.Time
	finishing chan struct{} // semaphore for FinishRecovery proposals
}

type recoveryHost interface {
	clusterClient
	topicConfig(t *meta.Topic) config.Topic
	recoverPartition(r *replica, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic) error
}

// run looks for unclean local replicas, whose logs may have lost acknowledged entries in a power loss. It queries the
// other replicas of their partitions and proposes recovery commands, which the controller serializes. Each step is
// repeated until it succeeds. run requires current metadata, because stale metadata may contain a recovery that has
// since finished.
func (rc *Recoverer) run(ctx context.Context) {
	for retry.Sleep(ctx, rc.timing.Recovery) == nil {
		img, err := rc.node.currentImage()
		if err != nil {
			continue
		}
		rc.startChosen(ctx, img)
		uncleanReplicas := rc.replicas.uncleanReplicas(img)
		rc.ask(ctx, uncleanReplicas)
		if ctx.Err() == nil {
			rc.proposeAll(ctx, uncleanReplicas)
		}
	}
}

// recoveryQuery collects the reports of one partition's replicas.
type recoveryQuery struct {
	r       *replica
	t       *meta.Topic
	p       *meta.Partition
	present []meta.Replica
	heard   map[uint64]replicaReport
}

func newRecoveryQuery(img *meta.Image, r *replica, t *meta.Topic, p *meta.Partition) *recoveryQuery {
	return &recoveryQuery{r: r, t: t, p: p, present: present(img, p), heard: make(map[uint64]replicaReport)}
}

// uncleanReplicas returns a query for each local replica that is waiting for recovery after a power loss.
func (rs *replicaTable) uncleanReplicas(img *meta.Image) (out []*recoveryQuery) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for r := range rs.pending {
		if r.unclean == nil || r.busy {
			continue
		}
		if t, p, ok := img.Lookup(r.key.Topic, r.key.Partition); ok {
			out = append(out, newRecoveryQuery(img, r, t, p))
		}
	}
	return out
}

// ask collects the reports of the partitions' replicas, with one request per broker.
func (rc *Recoverer) ask(ctx context.Context, all []*recoveryQuery) {
	type asked struct {
		id uint64
		of *recoveryQuery
	}
	asks, questions := make(map[int32][]asked), make(map[int32][]byte)
	for _, q := range all {
		for _, r := range q.present {
			asks[r.Node] = append(asks[r.Node], asked{r.ID, q})
			questions[r.Node] = binary.AppendUvarint(questions[r.Node], r.ID)
		}
	}
	fetch := func(node int32) ([]byte, error) { return rc.probe.fetchReports(ctx, node, questions[node]) }
	for _, o := range calls.CallAll(slices.Collect(maps.Keys(questions)), fetch) {
		if o.Err != nil {
			continue
		}
		reports, err := decodeReports(o.Result)
		if err != nil || len(reports) != len(asks[o.Node]) {
			rc.log.Warn("Querying the state of replicas", "peer", o.Node, "err", err)
			continue
		}
		for i, a := range asks[o.Node] {
			a.of.heard[a.id] = reports[i]
		}
	}
}

// proposeAll proposes the commands that follow from the reports, and records what each replica is waiting for.
func (rc *Recoverer) proposeAll(ctx context.Context, asked []*recoveryQuery) {
	var proposals errgroup.Group
	proposals.SetLimit(maxProposals)
	for _, q := range asked {
		j := decideRecovery(q.present, q.heard)
		cmd, why := rc.nextCommand(q, j)
		rc.replicas.setRecoveryWait(q.r, why)
		if cmd == nil {
			continue
		}
		proposals.Go(func() error {
			if err := rc.node.propose(ctx, memberTimeout, cmd); err != nil && ctx.Err() == nil {
				rc.log.Info("Proposing a recovery after a power loss",
					"topic", q.t.Name, "partition", q.p.ID, "err", err)
			}
			return nil
		})
	}
	_ = proposals.Wait()
}

// chosenLogShrank reports whether the log that was chosen as the recovery's source has since lost entries. In that case
// the recovery has not begun, and a log must be chosen again.
func (q *recoveryQuery) chosenLogShrank() bool {
	s := q.heard[q.p.Recovery.Replica]
	return s.state != reportNone && s.end().Before(q.p.Recovery.Last)
}

// nextCommand returns the command that this broker should propose for a partition, or nil. It also returns a
// description of what the local replica is waiting for.
func (rc *Recoverer) nextCommand(q *recoveryQuery, j recoveryDecision) (meta.Command, string) {
	if c := q.p.Recovery; c != nil && !q.chosenLogShrank() {
		return nil, fmt.Sprintf("the partition is being recovered from the log of broker %d, which is not ready",
			c.Loss.Node)
	}
	switch j.do {
	case recoveryReplace:
		if _, removing, _ := q.p.Find(q.r.Self.ID); removing {
			return nil, "it is being removed"
		}
		return meta.ReplaceReplica{Topic: q.t.ID, Partition: q.p.ID, Epoch: q.p.Epoch, ID: q.r.Self.ID},
			"a majority of the replicas is intact, so this one is replaced"
	case recoveryElect:
		return nil, "the other replicas are intact and are electing a leader"
	case recoveryWait:
		return nil, waitReason(rc.node.Image(), j)
	}
	if rc.node.topicConfig(q.t).Fsync && len(q.p.Replicas)+len(q.p.Removing) > 1 { // a single replica leaves no choice
		return nil, "too few replicas are intact, and the topic is not `replicated`: an operator decides, see " +
			"`balsa partition recover`"
	}
	for id, s := range q.heard { // only the unclean replica with the lowest ID proposes
		if s.state == reportUnclean && id < q.r.Self.ID {
			return nil, "too few replicas are intact, the best log is being chosen"
		}
	}
	return rc.choice(q, j), "too few replicas are intact, the best log is being chosen"
}

func waitReason(img *meta.Image, j recoveryDecision) string {
	if len(j.missing) == 0 {
		return "no replica has a log"
	}
	names := make([]string, len(j.missing))
	for i, r := range j.missing {
		names[i] = fmt.Sprint(r.Node)
		if onReplacedDisk(img, r) {
			names[i] += " (on its previous disk: if that disk is lost, `balsa partition recover` recovers without it)"
		}
	}
	return "too few replicas are intact, and the longest log may be on broker " + strings.Join(names, ", ") +
		", which did not respond"
}

// choice returns the command that recovers the partition from the best log.
func (rc *Recoverer) choice(q *recoveryQuery, j recoveryDecision) meta.ChooseReplica {
	term := j.term
	if l, ok := rc.leaders.Get(meta.PartitionKey{Topic: q.t.ID, Partition: q.p.ID}); ok && l.Epoch >= 0 {
		term = max(term, uint64(l.Epoch)+1)
	}
	if c := q.p.Recovery; c != nil {
		term = max(term, c.Term+1) // the chosen replica may have rejected the term of the previous recovery
	}
	loss := j.loss
	loss.At = rc.now().UnixMilli()
	return meta.ChooseReplica{Topic: q.t.ID, Partition: q.p.ID, Epoch: q.p.Epoch, ID: j.best.ID, Term: term, Last: j.last, Loss: loss}
}

// setRecoveryWait records why a replica has not been recovered yet.
func (rs *replicaTable) setRecoveryWait(r *replica, why string) {
	rs.mu.Lock()
	changed := r.unclean != nil && r.waits != why
	if changed {
		r.waits = why
		r.err = fmt.Errorf("%w: %w", ErrNeedsRecovery, &partition.Unclean{LogPosition: *r.unclean})
	}
	rs.mu.Unlock()
	if changed {
		rs.log.Warn("Replica is waiting for recovery after a power loss",
			"topic", r.topic, "partition", r.key.Partition, "replica", r.Self.String(), "because", why)
	}
}

// startChosen starts the recovery of each local replica whose log was chosen as the source of a recovery.
func (rc *Recoverer) startChosen(ctx context.Context, img *meta.Image) {
	rs := rc.replicas
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		return
	}
	for r := range rs.chosen {
		id := r.Self.ID
		t, p, ok := img.Lookup(r.key.Topic, r.key.Partition)
		if !ok || p.Recovery == nil || p.Recovery.Replica != id || r.busy || r.refused == p.Recovery.Term || time.Now().Before(r.retryAt) {
			continue
		}
		r.busy, r.classified = true, true
		cfg := rs.configLocked(t)
		rs.wg.Go(func() { rc.recoverReplica(ctx, r, t, p.Recovery, func() config.Topic { return *cfg.Load() }) })
	}
}

// overruled reports whether the partition of r is being recovered, or has been recovered, from another replica's log.
// If the broker of that other replica hangs, lost replicas may return and elect r. As leader, r then accepts no records
// until it has cancelled the recovery (memberDrop). The controller applies either the cancellation or FinishRecovery
// first, and no record is lost in either case.
func overruled(img *meta.Image, r *replica) bool {
	_, p, ok := img.Lookup(r.key.Topic, r.key.Partition)
	if !ok {
		return false
	}
	self, _, ok := p.Find(r.Self.ID)
	_, _, other := img.OtherChosen(p, r.Self.ID)
	return other || !ok || self.Incarnation == 0
}

// overrule updates the flag replica.overruled of the given replicas, or of all replicas if none is given. It reads the
// image while holding the lock, so that an older image never overwrites the result of a newer image.
func (rs *replicaTable) overrule(newest func() *meta.Image, some ...*replica) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	img := newest()
	for _, r := range some {
		r.overruled.Store(overruled(img, r))
	}
	if len(some) == 0 {
		for _, r := range rs.byID {
			r.overruled.Store(overruled(img, r))
		}
	}
}

// overruleLoop calls overrule on each metadata change. It has its own goroutine so that no other work delays the
// update, because appends continue until the flag is set.
func (rc *Recoverer) overruleLoop(ctx context.Context) {
	var seen *meta.Image
	for {
		changed := rc.ctl.Changed()
		img := rc.node.Image()
		if seen == nil || seen.Features.Epoch != img.Features.Epoch {
			rc.replicas.overrule(rc.node.Image)
		} else if some := rc.replicas.changedBetween(seen, img); len(some) > 0 {
			rc.replicas.overrule(rc.node.Image, some...)
		}
		seen = img
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// changedBetween returns the local replicas whose partitions differ between two images.
func (rs *replicaTable) changedBetween(old, next *meta.Image) (out []*replica) {
	for _, change := range next.TopicChanges(old) {
		for was, p := range change.Partitions() {
			for _, mr := range append(rs.own(was), rs.own(p)...) {
				if r, ok := rs.get(mr.ID); ok {
					out = append(out, r)
				}
			}
		}
	}
	return out
}

// recoverReplica makes the replica whose log was chosen the only voter of its group, and then proposes FinishRecovery.
// Every step is idempotent. The replica is not opened until this broker has applied FinishRecovery.
func (rc *Recoverer) recoverReplica(
	ctx context.Context, r *replica, t *meta.Topic, c *meta.Recovery, cfg func() config.Topic,
) {
	log := rc.log.With("topic", r.topic, "partition", r.key.Partition, "replica", r.Self.String())
	err := func() error {
		rc.replicas.slots <- struct{}{}
		defer func() { <-rc.replicas.slots }()
		if p := rc.replicas.take(r); p != nil { // the replica was asleep, or running without a quorum
			if err := p.Close(); err != nil {
				return err
			}
		}
		return rc.node.recoverPartition(r, t, c, cfg)
	}()
	if err == nil {
		// The slot in rc.replicas.slots has been released, so other replicas can open while this proposal waits for a
		// controller.
		rc.finishing <- struct{}{}
		// The proposal has no timeout. If the command were applied after a timeout, nothing would retry, and the
		// replica would stay closed forever.
		_, err = rc.ctl.Propose(ctx, meta.FinishRecovery{
			Topic: r.key.Topic, Partition: r.key.Partition, ID: c.Replica, Term: c.Term,
		})
		<-rc.finishing
	}
	rc.replicas.mu.Lock()
	r.busy = false
	switch {
	case err == nil:
		r.unclean, r.err, r.waits = nil, nil, ""
	case errors.Is(err, partition.ErrLogChanged): // the replica reopens unchanged, and a log is chosen again
		r.refused = c.Term
	default:
		r.err, r.retryAt = err, time.Now().Add(replicaRetry)
	}
	rc.replicas.mu.Unlock()
	if err == nil {
		log.Error("Data may be lost: the partition was recovered from this replica's log", lossAttrs(&c.Loss)...)
	} else if ctx.Err() == nil {
		log.Error("Recovering a partition", "err", err)
	}
	rc.replicas.reconcileSoon()
}

// lossAttrs returns log attributes that describe the known extent of a data loss.
func lossAttrs(l *meta.Loss) []any {
	r := DescribeLoss(l)
	return []any{"from_offset", r.FromOffset, "known_lost", r.KnownLost, "at_most", r.AtMost, "replicas_not_heard", r.Unheard}
}

// losses counts the data-loss events that the metadata knows of.
func losses(img *meta.Image) (count uint64) {
	for t := range img.Topics() {
		for i := range t.Partitions {
			count += uint64(t.Partitions[i].Losses)
		}
	}
	return count
}
