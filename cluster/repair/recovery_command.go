package repair

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
)

// DescribeLoss converts a data-loss event for display.
func DescribeLoss(l *meta.Loss) api.RecoveryLoss {
	out := api.RecoveryLoss{FromOffset: l.LogEnd, KnownLost: max(0, l.Known-l.LogEnd), AtMost: "unknown", Unheard: l.Unheard}
	switch {
	case l.Since > 0:
		out.AtMost = "what was acknowledged after " + time.UnixMilli(l.Since).UTC().Format(time.RFC3339Nano)
	case l.LogEnd == 0:
		out.AtMost = "all records"
	}
	return out
}

// RecoverPartition is an operator's command for a partition that cannot elect a leader (safety rule 13). It queries all
// replicas and plans a recovery from the log on the given node. If node is -1, it uses the best log that was reported.
// If accept is set, the plan is carried out, and all other replicas start empty. The command is refused while the
// partition has a leader or can elect one. A recovery in progress continues unless a different node is given.
func (rc *Recoverer) RecoverPartition(
	ctx context.Context, topic string, part, node int32, accept bool,
) (*api.RecoveryPlan, error) {
	img, err := rc.Metadata.CurrentImage()
	if err != nil {
		return nil, err
	}
	t := img.Topic(topic)
	if t == nil || part < 0 || int(part) >= len(t.Partitions) {
		return nil, meta.ErrUnknownTopic
	}
	q := newRecoveryQuery(img, nil, t, &t.Partitions[part])
	rc.ask(ctx, []*recoveryQuery{q})
	plan, j := rc.planRecovery(q, node)
	if !accept || plan.Refused != "" || plan.Chosen {
		return plan, nil
	}
	return plan, rc.choose(ctx, q, j, plan)
}

// RecoverPartitions recovers each partition of a topic that cannot elect a leader from its best log, as
// RecoverPartition does. Other partitions are omitted from the result. An empty topic name selects all topics,
// including internal topics. A partition's recovery is refused if a live broker has not opened its replica yet, because
// that replica's log may be longer.
func (rc *Recoverer) RecoverPartitions(ctx context.Context, topic string, accept bool) ([]*api.RecoveryPlan, error) {
	img, err := rc.Metadata.CurrentImage()
	if err != nil {
		return nil, err
	}
	if topic != "" && img.Topic(topic) == nil {
		return nil, meta.ErrUnknownTopic
	}
	var asked []*recoveryQuery
	for t := range img.Topics() {
		name := t.Name
		for i := range t.Partitions {
			if topic == "" || topic == name {
				asked = append(asked, newRecoveryQuery(img, nil, t, &t.Partitions[i]))
			}
		}
	}
	rc.ask(ctx, asked)
	plans := []*api.RecoveryPlan{}
	var choices errgroup.Group
	choices.SetLimit(maxProposals)
	for _, q := range asked {
		plan, j := rc.planRecovery(q, -1)
		if j.do == recoveryReplace || j.do == recoveryElect {
			continue
		}
		plans = append(plans, plan)
		if i := slices.IndexFunc(plan.Replicas, func(r api.RecoveryReplica) bool { return r.State == stateNotOpen }); i >= 0 && !plan.Chosen {
			plan.Refused = fmt.Sprintf("broker %d is alive and has not opened its replica yet: try again, or name the partition", plan.Replicas[i].Node)
		}
		if !accept || plan.Refused != "" || plan.Chosen {
			continue
		}
		choices.Go(func() error {
			if err := rc.choose(ctx, q, j, plan); err != nil {
				plan.Refused = err.Error()
			}
			return nil
		})
	}
	_ = choices.Wait()
	return plans, nil
}

const stateNotOpen = "not open yet"

// replicaState describes a replica's state for an operator.
func (rc *Recoverer) replicaState(r meta.Replica, s replica.Report) string {
	if s.State != replica.ReportNone || !rc.Peers.Alive(r.Node) {
		return s.State.String()
	}
	if rc.Metadata.Image().OnReplacedDisk(r) {
		return api.DiskReplaced
	}
	if slices.ContainsFunc(rc.failures(r.Node), func(f api.ReplicaFailure) bool { return f.Replica == r.ID && f.Damaged }) {
		return "damaged"
	}
	return stateNotOpen
}

// choiceInProgress reports whether the recovery in the metadata can proceed: the chosen broker is alive, and its log
// has not lost further entries.
func (rc *Recoverer) choiceInProgress(q *recoveryQuery) bool {
	c := q.p.Recovery
	return c != nil && !q.chosenLogShrank() &&
		(q.heard[c.Replica].State != replica.ReportNone || rc.Peers.Alive(c.Loss.Node))
}

// planRecovery decides from the replicas' reports which log a recovery would use, or is using.
func (rc *Recoverer) planRecovery(q *recoveryQuery, node int32) (*api.RecoveryPlan, recoveryDecision) {
	plan := &api.RecoveryPlan{Topic: q.t.Name, Partition: q.p.ID, Choice: -1}
	for _, r := range q.present {
		s := q.heard[r.ID]
		plan.Replicas = append(plan.Replicas, api.RecoveryReplica{
			Node: r.Node, ID: r.ID, State: rc.replicaState(r, s),
			LastTerm: s.LastTerm, LastIndex: s.LastIndex, LogEnd: s.LogEnd,
		})
	}
	j := decideRecovery(q.present, q.heard)
	if j.do == recoveryReplace || j.do == recoveryElect {
		plan.Refused = "a majority of the replicas is intact: no recovery is needed"
		return plan, j
	}
	if c := q.p.Recovery; rc.choiceInProgress(q) && (node < 0 || node == c.Loss.Node) {
		loss := DescribeLoss(&c.Loss)
		plan.Choice, plan.Loss, plan.Chosen = c.Loss.Node, &loss, true
		return plan, j
	}
	if j.best.ID == 0 {
		if j.best, plan.Refused = rc.chooseEmpty(q, j.missing, node); plan.Refused != "" {
			return plan, j
		}
		j.loss.Node, j.loss.Replica = j.best.Node, j.best.ID
	}
	if node >= 0 && node != j.best.Node {
		i := slices.IndexFunc(q.present, func(r meta.Replica) bool { return r.Node == node && q.heard[r.ID].LastIndex > 0 })
		if i < 0 {
			plan.Refused = fmt.Sprintf("broker %d reported no log of the partition", node)
			return plan, j
		}
		j.best = q.present[i]
		s := q.heard[j.best.ID]
		j.last = s.End()
		j.loss.Node, j.loss.Replica, j.loss.LogEnd, j.loss.Since = node, j.best.ID, s.LogEnd, 0
	}
	loss := DescribeLoss(&j.loss)
	plan.Choice, plan.Loss = j.best.Node, &loss
	return plan, j
}

// chooseEmpty returns an empty, running replica to recover from when no replica has reported a log. A replica that did
// not report may still have a log, unless its disk was replaced. In that case the operator must name the broker
// explicitly.
func (rc *Recoverer) chooseEmpty(
	q *recoveryQuery, missing []meta.Replica, node int32,
) (r meta.Replica, refused string) {
	i := slices.IndexFunc(q.p.Replicas, func(r meta.Replica) bool {
		return (node < 0 || node == r.Node) && q.heard[r.ID].Clean()
	})
	if i < 0 {
		return r, "no broker reported a log of the partition"
	}
	r, img := q.p.Replicas[i], rc.Metadata.Image()
	i = slices.IndexFunc(missing, func(m meta.Replica) bool { return !img.OnReplacedDisk(m) })
	if i >= 0 && node < 0 {
		return meta.Replica{}, fmt.Sprintf("no broker reported a log of the partition, and broker %d may have one: "+
			"bring it back, or name broker %d to restart the partition empty there",
			missing[i].Node, r.Node)
	}
	return r, ""
}

// choose records the operator's choice in the metadata.
func (rc *Recoverer) choose(ctx context.Context, q *recoveryQuery, j recoveryDecision, plan *api.RecoveryPlan) error {
	if _, err := rc.Operate(ctx, rc.choice(q, j)); err != nil {
		return err
	}
	plan.Chosen = true
	rc.Log.Warn("An operator chose the log from which a partition is recovered",
		"topic", plan.Topic, "partition", plan.Partition, "peer", plan.Choice)
	return nil
}
