package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// review validates the whole plan and its throttle, and adds the costs and warnings. It changes nothing in the cluster.
func (p *MovePlan) review(ctx context.Context, adm Client, v *View) error {
	if err := p.check(v); err != nil {
		return err
	}
	p.warnOfFactors(v)
	p.warnOfMinimum(ctx, adm)
	p.warnOfPlacement(v)
	running, err := requireReassignments(ctx, adm)
	if err != nil {
		return err
	}
	copying, err := copyingOf(ctx, adm, running)
	if err != nil {
		return err
	}
	p.warnOfDisks(v, p.stillToReceive(copying))
	if p.Throttler.Rate == 0 {
		p.warnOfOldThrottle(ctx, adm, v)
		return nil
	}
	p.warnOfNewThrottle(ctx, adm, copying)
	return p.Throttler.Check(ctx, adm, ThrottleOf(p.throttled(), running))
}

// check describes each move, and rejects the plan if the cluster would reject any of them (see meta.ValidateReassign).
func (p *MovePlan) check(v *View) error {
	states := v.byName()
	var reasons []string
	rejected := map[string][]string{} // the names of partitions, by reason
	for i := range p.Moves {
		m := &p.Moves[i]
		m.describe(v, states[m.Name()])
		if err := p.checkMove(v, m); err != nil {
			m.Error = err.Error()
			if rejected[m.Error] == nil {
				reasons = append(reasons, m.Error)
			}
			rejected[m.Error] = append(rejected[m.Error], m.Name())
		}
	}
	if len(reasons) == 0 {
		return nil
	}

	// One mistake, such as an unknown broker, often applies to every partition. Each reason is reported once.
	failures := make([]error, len(reasons))
	for i, reason := range reasons {
		failures[i] = fmt.Errorf("%s: %s", humanize.List(rejected[reason], 3), reason)
	}
	for i := range p.Moves {
		p.Moves[i].Error = cmp.Or(p.Moves[i].Error, "not started, because another move of the plan is invalid")
	}
	return fmt.Errorf("%w; nothing was changed", joinFirst(failures))
}

func (m *Move) describe(v *View, s *PartitionState) {
	m.state = s
	m.FromFactor, m.ToFactor = len(s.target()), len(m.To)
	m.Added = except(m.To, except(s.Replicas, s.Adding))
	m.Bytes = s.Size() * int64(len(m.Added))
	m.SizeUnknown = len(m.Added) > 0 && len(s.Sizes) == 0
	racks := make([]string, len(m.To))
	for i, id := range m.To {
		if n := v.node(id); n != nil && n.Rack != "" {
			racks[i] = n.Rack
			m.Racks = racks
		}
	}
}

func (p *MovePlan) checkMove(v *View, m *Move) error {
	for i, id := range m.To {
		if slices.Contains(m.To[:i], id) {
			return fmt.Errorf("broker %d is named twice", id)
		}
		// Apache Kafka accepts a broker that is down, and waits for it.
		if err := v.checkReplica(m.state, id); err != nil && (v.isBalsa() || !v.isDown(id)) {
			return err
		}
	}
	original, doubtful := m.FromFactor, 0
	if len(m.state.Adding) > 0 { // Brokers compare with the factor before the move in progress.
		original = len(except(m.state.Replicas, m.state.Adding))
		// These may be left over from a target that was replaced. The broker knows, and checks again.
		doubtful = len(except(m.state.Removing, m.state.InSync))
	}
	switch {
	case len(m.To) > meta.HardMaxReplicas && v.isBalsa():
		return fmt.Errorf("a partition has at most %d replicas", meta.HardMaxReplicas)
	case v.temporary[m.Topic] && m.changes():
		return errors.New("an exclusive or non-durable queue cannot move to another broker")
	case p.keepFactor && (m.ToFactor > original || m.ToFactor < original-doubtful):
		return fmt.Errorf("the replication factor would change from %d to %d", original, m.ToFactor)
	}
	return nil
}

// checkReplica checks that a broker may keep or get a replica of a partition.
func (v *View) checkReplica(s *PartitionState, id int32) error {
	switch n := v.node(id); {
	case slices.Contains(s.Replicas, id) && !slices.Contains(s.Removing, id):
		return nil
	case n == nil:
		return fmt.Errorf("there is no broker %d", id)
	case n.Leaving && slices.Contains(s.Removing, id):
		return errors.New(meta.LeavingReason(id))
	case (n.Drained || n.Leaving) && !slices.Contains(s.Replicas, id):
		return fmt.Errorf("broker %d is drained or decommissioned: it gets no new replicas", id)
	case !n.Up:
		return fmt.Errorf("broker %d is not alive: a new replica on it would not catch up", id)
	}
	return nil
}

// warn adds one warning for all the named partitions, if there are any. The format has one %s for the names.
func (p *MovePlan) warn(format string, names []string) {
	if len(names) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf(format, humanize.List(names, 3)))
	}
}

// where returns the names of the partitions whose moves match.
func (p *MovePlan) where(match func(*Move) bool) (names []string) {
	for i := range p.Moves {
		if match(&p.Moves[i]) {
			names = append(names, p.Moves[i].Name())
		}
	}
	return names
}

func (p *MovePlan) warnOfFactors(v *View) {
	lowered := map[string][]string{}
	for _, m := range p.Moves {
		if m.ToFactor < m.FromFactor {
			change := fmt.Sprintf("from %d to %d", m.FromFactor, m.ToFactor)
			lowered[change] = append(lowered[change], m.Name())
		}
	}
	for _, change := range sortedKeys(lowered) {
		p.warn("the plan lowers the replication factor of %s "+change+", and deletes the other replicas",
			lowered[change])
	}
	if v.isBalsa() {
		p.warn("with two replicas, %s will stop when either broker fails, because a majority is required; "+
			"three replicas tolerate one failure",
			p.where(func(m *Move) bool { return m.ToFactor == 2 && m.FromFactor != 2 }))
	}
}

// warnOfMinimum compares each changed replication factor with the topic's min.insync.replicas.
func (p *MovePlan) warnOfMinimum(ctx context.Context, adm Client) {
	const setting = "min.insync.replicas"
	resized := slices.DeleteFunc(slices.Clone(p.Moves), func(m Move) bool { return m.ToFactor == m.FromFactor })
	ctx, cancel := adm.optional(ctx)
	defer cancel()
	// The topics of a failed request are reported as unknown.
	settings, _ := readSettings(ctx, adm, kmsg.ConfigResourceTypeTopic, topicsOfMoves(resized), setting)
	var below, unknown []string
	for _, m := range resized {
		switch minimum, err := strconv.Atoi(TextOf(settings[m.Topic][setting].Value)); {
		case err != nil && m.ToFactor < m.FromFactor:
			unknown = append(unknown, m.Name())
		case m.ToFactor < minimum:
			below = append(below, m.Name())
		}
	}
	p.warn("%s will have fewer replicas than "+setting+", so acks=all cannot guarantee that many copies", below)
	p.warn(setting+" could not be checked for %s", unknown)
}

func (p *MovePlan) warnOfPlacement(v *View) {
	if slices.ContainsFunc(v.Nodes, func(n Node) bool { return n.Rack != v.Nodes[0].Rack }) {
		p.warn("replicas of %s will share a rack", p.where((*Move).sharesRack))
	}
	p.warn("the plan replaces the move in progress of %s",
		p.where(func(m *Move) bool { return m.state.Moving && m.changes() && p.candidates == nil }))
	p.warn("the move of %s will wait for a broker that is down",
		p.where(func(m *Move) bool { return slices.ContainsFunc(m.Added, v.isDown) }))
	p.warn("%s cannot move until there is a leader; during a recovery, the move is rejected",
		p.where(func(m *Move) bool { return m.state.Leader < 0 && len(m.Added) > 0 }))
	p.warn("the log_dirs of %s are ignored; each broker chooses the directory",
		p.where(func(m *Move) bool { return m.NamesLogDirs }))
	for i := range v.Nodes {
		p.warnOfBroker(&v.Nodes[i])
	}
}

// warnOfBroker reports a broker that is unresponsive, or that keeps replicas although it is down or leaving.
func (p *MovePlan) warnOfBroker(n *Node) {
	keeps := func(m *Move) bool {
		return slices.Contains(m.To, n.ID) && !slices.Contains(m.Added, n.ID) && m.changes() && !m.reorders()
	}
	if n.unresponsive {
		p.Warnings = append(p.Warnings, fmt.Sprintf("broker %d did not respond in time, and may be down", n.ID))
	}
	if !n.Up {
		p.warn(fmt.Sprintf("broker %d is down, but keeps a replica of %%s; the move may wait for it", n.ID),
			p.where(keeps))
	}
	if n.Leaving && (p.candidates == nil || p.Throttler.Rate == 0) {
		p.warn(fmt.Sprintf("%%s will move again to leave broker %d; to throttle that move, "+
			"run balsa cluster decommission %[1]d --throttle RATE after this command", n.ID), p.where(keeps))
	}
}

// sharesRack reports whether the move changes the set of brokers, and leaves two replicas in one rack.
func (m *Move) sharesRack() bool {
	for i, rack := range m.Racks {
		if rack != "" && slices.Contains(m.Racks[:i], rack) {
			return len(m.Added) > 0 || m.ToFactor != m.FromFactor
		}
	}
	return false
}
