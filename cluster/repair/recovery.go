package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

const maxProposals = 64 // concurrent proposals

// Recoverer brings back partitions whose replicas lost unsynced entries in a power loss (docs/design/repair.md).
type Recoverer struct {
	Env
	ctl       *controller.Controller
	leaders   *leaders.Table
	failures  func(node int32) []api.ReplicaFailure
	now       func() time.Time
	finishing chan struct{} // semaphore for FinishRecovery proposals
}

// NewRecoverer returns a Recoverer with the environment of rp. Call Run and OverruleLoop to start it.
func NewRecoverer(rp *Repairer, ctl *controller.Controller, table *leaders.Table, now func() time.Time) *Recoverer {
	return &Recoverer{
		Env: rp.Env, ctl: ctl, leaders: table, failures: rp.Damaged, now: now,
		finishing: make(chan struct{}, maxProposals),
	}
}

// Run looks for unclean local replicas, whose logs may have lost acknowledged entries in a power loss. It queries the
// other replicas of their partitions and proposes recovery commands, which the controller serializes. Each step is
// repeated until it succeeds. Run requires current metadata, because stale metadata may contain a recovery that has
// since finished.
func (rc *Recoverer) Run(ctx context.Context) {
	for retry.Sleep(ctx, rc.Timing.Recovery) == nil {
		img, err := rc.Metadata.CurrentImage()
		if err != nil {
			continue
		}
		rc.Replicas.StartChosen(img, func(r *replica.Local, c *meta.Recovery, rewrite func() error) {
			rc.recoverReplica(ctx, r, c, rewrite)
		})
		var queries []*recoveryQuery
		for _, r := range rc.Replicas.Unclean() {
			if t, p, ok := img.Lookup(r.Key.Topic, r.Key.Partition); ok {
				queries = append(queries, newRecoveryQuery(img, r, t, p))
			}
		}
		rc.ask(ctx, queries)
		if ctx.Err() == nil {
			rc.proposeAll(ctx, queries)
		}
	}
}

// recoveryQuery collects the reports of one partition's replicas.
type recoveryQuery struct {
	r       *replica.Local
	t       *meta.Topic
	p       *meta.Partition
	present []meta.Replica
	heard   map[uint64]replica.Report
}

func newRecoveryQuery(img *meta.Image, r *replica.Local, t *meta.Topic, p *meta.Partition) *recoveryQuery {
	return &recoveryQuery{r: r, t: t, p: p, present: present(img, p), heard: make(map[uint64]replica.Report)}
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
	fetch := func(node int32) ([]byte, error) { return rc.Probe.FetchReports(ctx, node, questions[node]) }
	for _, o := range work.CallAll(slices.Collect(maps.Keys(questions)), fetch) {
		if o.Err != nil {
			continue
		}
		reports, err := replica.DecodeReports(o.Result)
		if err != nil || len(reports) != len(asks[o.Node]) {
			rc.Log.Warn("Querying the state of replicas", "peer", o.Node, "err", err)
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
		rc.Replicas.SetRecoveryWait(q.r, why)
		if cmd == nil {
			continue
		}
		proposals.Go(func() error {
			if err := rc.Metadata.Propose(ctx, timing.ChangeTimeout, cmd); err != nil && ctx.Err() == nil {
				rc.Log.Info("Proposing a recovery after a power loss",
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
	return s.State != replica.ReportNone && s.End().Before(q.p.Recovery.Last)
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
		return nil, waitReason(rc.Metadata.Image(), j)
	}
	// A single replica leaves no choice.
	if rc.Metadata.TopicConfig(q.t).Fsync && len(q.p.Replicas)+len(q.p.Removing) > 1 {
		return nil, "too few replicas are intact, and the topic is not `replicated`: an operator decides, see " +
			"`balsa partition recover`"
	}
	for id, s := range q.heard { // only the unclean replica with the lowest ID proposes
		if s.State == replica.ReportUnclean && id < q.r.Self.ID {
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
		if img.OnReplacedDisk(r) {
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

// OverruleLoop calls Table.Overrule on each metadata change. It has its own goroutine so that no other work delays the
// update, because appends continue until the flag is set.
func (rc *Recoverer) OverruleLoop(ctx context.Context) {
	var seen *meta.Image
	for {
		changed := rc.ctl.Changed()
		img := rc.Metadata.Image()
		if seen == nil || seen.Features.Epoch != img.Features.Epoch {
			rc.Replicas.Overrule(rc.Metadata.Image)
		} else if some := rc.Replicas.ChangedBetween(seen, img); len(some) > 0 {
			rc.Replicas.Overrule(rc.Metadata.Image, some...)
		}
		seen = img
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// recoverReplica makes the replica whose log was chosen the only voter of its group, and then proposes FinishRecovery.
// Every step is idempotent. The replica is not opened until this broker has applied FinishRecovery.
func (rc *Recoverer) recoverReplica(ctx context.Context, r *replica.Local, c *meta.Recovery, rewrite func() error) {
	log := rc.Log.With("topic", r.Topic, "partition", r.Key.Partition, "replica", r.Self.String())
	err := rewrite()
	if err == nil {
		// rewrite has released its slot in the table, so other replicas can open while this proposal waits for a
		// controller.
		rc.finishing <- struct{}{}
		// The proposal has no timeout. If the command were applied after a timeout, nothing would retry, and the
		// replica would stay closed forever.
		_, err = rc.ctl.Propose(ctx, meta.FinishRecovery{
			Topic: r.Key.Topic, Partition: r.Key.Partition, ID: c.Replica, Term: c.Term,
		})
		<-rc.finishing
	}
	rc.Replicas.EndRecovery(r, c, err)
	if err == nil {
		log.Error("Data may be lost: the partition was recovered from this replica's log", lossAttrs(&c.Loss)...)
	} else if ctx.Err() == nil {
		log.Error("Recovering a partition", "err", err)
	}
	rc.Replicas.ReconcileSoon()
}

// lossAttrs returns log attributes that describe the known extent of a data loss.
func lossAttrs(l *meta.Loss) []any {
	r := DescribeLoss(l)
	return []any{"from_offset", r.FromOffset, "known_lost", r.KnownLost, "at_most", r.AtMost, "replicas_not_heard", r.Unheard}
}

// Losses counts the data-loss events that the metadata knows of.
func Losses(img *meta.Image) (count uint64) {
	for t := range img.Topics() {
		for i := range t.Partitions {
			count += uint64(t.Partitions[i].Losses)
		}
	}
	return count
}
