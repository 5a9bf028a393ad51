package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// RecoveryPlan says how the replicas of a partition stand, and what going on from one of them would lose.
type RecoveryPlan struct {
	Topic     string            `json:"topic"`
	Partition int32             `json:"partition"`
	Replicas  []RecoveryReplica `json:"replicas"`
	Choice    int32             `json:"choice"`            // the broker from whose log the partition would go on, or goes on; -1: none
	Loss      *RecoveryLoss     `json:"loss,omitempty"`    // what that loses
	Refused   string            `json:"refused,omitempty"` // why it cannot be, or need not be
	Chosen    bool              `json:"chosen"`            // the metadata has the choice
}

// RecoveryReplica is one replica of the partition.
type RecoveryReplica struct {
	Node      int32  `json:"broker"`
	ID        uint64 `json:"replica"`
	State     string `json:"state"` // not heard; not open yet; its disk was replaced; damaged; unclean; clean; clean, leader
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	LogEnd    int64  `json:"log_end"`
}

// RecoveryLoss is what a choice loses, as far as that is known.
type RecoveryLoss struct {
	FromOffset int64  `json:"from_offset"`
	KnownLost  int64  `json:"known_lost"` // acknowledged records that are known to be lost
	AtMost     string `json:"at_most"`
	Unheard    int32  `json:"replicas_not_heard"`
}

// DescribeLoss says what a data-loss event means.
func DescribeLoss(l *meta.Loss) RecoveryLoss {
	out := RecoveryLoss{FromOffset: l.LogEnd, KnownLost: max(0, l.Known-l.LogEnd), AtMost: "unknown", Unheard: l.Unheard}
	switch {
	case l.Since > 0:
		out.AtMost = "what was acknowledged after " + time.UnixMilli(l.Since).UTC().Format(time.RFC3339Nano)
	case l.LogEnd == 0:
		out.AtMost = "all records"
	}
	return out
}

// RecoverPartition is an operator's word on a partition whose voters can elect nobody (safety rule 13). It asks all its
// replicas how they stand and plans to go on from the best log of those that were heard, or from that of node (-1: the best).
// With accept the plan is carried out, whatever the other replicas may have had: they start empty. It is refused while
// the partition has, or can elect, a leader. A choice that is being carried out stands, unless another node is asked for.
func (rc *Recoverer) RecoverPartition(ctx context.Context, topic string, part, node int32, accept bool) (*RecoveryPlan, error) {
	img, err := rc.node.currentImage()
	if err != nil {
		return nil, err
	}
	t := img.Topics[topic]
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

// RecoverPartitions is RecoverPartition, each from its best log, for all partitions of a topic ("": of all topics, internal ones
// too) that can elect nobody. Those that are led, or will be, are not in the answer. Refused are those of which a broker that is alive
// has a replica that is not open yet, and may have more.
func (rc *Recoverer) RecoverPartitions(ctx context.Context, topic string, accept bool) ([]*RecoveryPlan, error) {
	img, err := rc.node.currentImage()
	if err != nil {
		return nil, err
	}
	if topic != "" && img.Topics[topic] == nil {
		return nil, meta.ErrUnknownTopic
	}
	var asked []*recoveryQuery
	for _, name := range slices.Sorted(maps.Keys(img.Topics)) {
		t := img.Topics[name]
		for i := range t.Partitions {
			if topic == "" || topic == name {
				asked = append(asked, newRecoveryQuery(img, nil, t, &t.Partitions[i]))
			}
		}
	}
	rc.ask(ctx, asked)
	plans := []*RecoveryPlan{}
	var choices errgroup.Group
	choices.SetLimit(maxProposals)
	for _, q := range asked {
		plan, j := rc.planRecovery(q, -1)
		if j.do == recoveryReplace || j.do == recoveryElect {
			continue
		}
		plans = append(plans, plan)
		if i := slices.IndexFunc(plan.Replicas, func(r RecoveryReplica) bool { return r.State == stateNotOpen }); i >= 0 && !plan.Chosen {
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

// replicaState says how a replica stands, for people.
func (rc *Recoverer) replicaState(r meta.Replica, s replicaReport) string {
	if s.state != reportNone || !rc.node.Alive(r.Node) {
		return s.state.String()
	}
	if onReplacedDisk(rc.node.Image(), r) {
		return "its disk was replaced"
	}
	if slices.ContainsFunc(rc.failures(r.Node), func(f ReplicaFailure) bool { return f.Replica == r.ID && f.Damaged }) {
		return "damaged"
	}
	return stateNotOpen
}

// choiceInProgress says whether the choice that the metadata has is being carried out: its broker lives, and the log has not lost more since.
func (rc *Recoverer) choiceInProgress(q *recoveryQuery) bool {
	c := q.p.Recovery
	return c != nil && !q.chosenLogShrank() && (q.heard[c.Replica].state != reportNone || rc.node.Alive(c.Loss.Node))
}

// planRecovery says from which log a partition would go on, by the answers of its replicas, or goes on.
func (rc *Recoverer) planRecovery(q *recoveryQuery, node int32) (*RecoveryPlan, recoveryDecision) {
	plan := &RecoveryPlan{Topic: q.t.Name, Partition: q.p.ID, Choice: -1}
	for _, r := range q.present {
		s := q.heard[r.ID]
		plan.Replicas = append(plan.Replicas, RecoveryReplica{
			Node: r.Node, ID: r.ID, State: rc.replicaState(r, s), LastTerm: s.LastTerm, LastIndex: s.LastIndex, LogEnd: s.LogEnd,
		})
	}
	j := decideRecovery(q.present, q.heard)
	if j.do == recoveryReplace || j.do == recoveryElect {
		plan.Refused = "a majority of the replicas is whole: nothing needs to be given up"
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
			plan.Refused = fmt.Sprintf("no log of the partition was heard of on broker %d", node)
			return plan, j
		}
		j.best = q.present[i]
		s := q.heard[j.best.ID]
		j.last = s.end()
		j.loss.Node, j.loss.Replica, j.loss.LogEnd, j.loss.Since = node, j.best.ID, s.LogEnd, 0
	}
	loss := DescribeLoss(&j.loss)
	plan.Choice, plan.Loss = j.best.Node, &loss
	return plan, j
}

// chooseEmpty is the replica from which a partition goes on when nobody who was heard has a log: one that runs, and is empty. Has
// somebody else a log, on a disk that was not replaced, an operator has to name the broker of the empty one.
func (rc *Recoverer) chooseEmpty(q *recoveryQuery, missing []meta.Replica, node int32) (r meta.Replica, refused string) {
	i := slices.IndexFunc(q.p.Replicas, func(r meta.Replica) bool { return (node < 0 || node == r.Node) && q.heard[r.ID].clean() })
	if i < 0 {
		return r, "no log of the partition was heard of"
	}
	r, img := q.p.Replicas[i], rc.node.Image()
	if i := slices.IndexFunc(missing, func(m meta.Replica) bool { return !onReplacedDisk(img, m) }); i >= 0 && node < 0 {
		return meta.Replica{}, fmt.Sprintf("no log of the partition was heard of, and broker %d may have one: bring it back, or name broker %d to begin anew there, without any record",
			missing[i].Node, r.Node)
	}
	return r, ""
}

// choose has the metadata take the choice.
func (rc *Recoverer) choose(ctx context.Context, q *recoveryQuery, j recoveryDecision, plan *RecoveryPlan) error {
	if _, err := rc.node.operate(ctx, rc.choice(q, j)); err != nil {
		return err
	}
	plan.Chosen = true
	rc.log.Warn("An operator chose the log from which a partition goes on", "topic", plan.Topic, "partition", plan.Partition, "node", plan.Choice)
	return nil
}
