package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// MoveRequest says which partitions to move, and where. It has either Moves, or Partitions with To, or Partitions with
// Spread, Factor or both.
type MoveRequest struct {
	Moves      []Move   // explicit targets, as in a file
	Partitions []string // see MatchPartitions
	Regex      bool     // the topics in Partitions are regular expressions
	To         []int32  // the replicas of each partition; their order rotates within a whole topic
	Spread     []int32  // the brokers over which the replicas are balanced
	Factor     int      // the new replication factor, or 0
	KeepFactor bool     // reject the plan if it changes a replication factor
	Rate       int64    // the throttle in bytes per second and broker, or 0
}

// Plan computes and validates the moves. It changes nothing. An invalid plan is returned with the error.
func (r *MoveRequest) Plan(ctx context.Context, adm Client) (*MovePlan, error) {
	given := r
	r, topics, err := r.resolve(ctx, adm)
	if err != nil {
		return nil, err
	}
	if r.Factor > 0 {
		topics = nil // The choice of brokers depends on their total load.
	} else if r.Spread != nil {
		running, err := requireReassignments(ctx, adm) // Their copies need room too.
		if err != nil {
			return nil, err
		}
		topics = append(topics, topicsOfMoves(running.cancellations())...)
		slices.Sort(topics)
		topics = slices.Compact(topics)
	}
	v, err := viewForMoves(ctx, adm, topics)
	if err != nil {
		return nil, err
	}
	moves, err := r.selectFrom(v)
	if err != nil {
		return nil, err
	}
	moves, skipped := given.withoutTemporary(v, moves)
	if r.Factor > 0 || r.Spread != nil {
		if err := r.place(v, moves); err != nil {
			return nil, err
		}
	}
	p := &MovePlan{Moves: moves, Throttler: Throttler{Rate: r.Rate}, keepFactor: r.KeepFactor}
	p.warn("the plan skips %s, because an exclusive or non-durable queue cannot move", skipped)
	return p, p.review(ctx, adm, v)
}

// withoutTemporary removes the temporary queues that only a pattern has selected, unless nothing else is left. It
// returns the names of their partitions.
func (r *MoveRequest) withoutTemporary(v *View, moves []Move) (kept []Move, skipped []string) {
	named := map[string]bool{}
	for _, topic := range topicsOfMoves(r.Moves) {
		named[topic] = true
	}
	for _, arg := range r.Partitions {
		named[partitionList.ReplaceAllString(arg, "")] = true
	}
	for _, m := range moves {
		if v.temporary[m.Topic] && !named[m.Topic] {
			skipped = append(skipped, m.Name())
		} else {
			kept = append(kept, m)
		}
	}
	if len(kept) == 0 {
		return moves, nil
	}
	return kept, skipped
}

// PlanCancellation returns a plan that cancels the reassignments of the selected partitions, or of all partitions if
// none are selected. It omits the moves of a decommission with a warning, and fails if there are no others.
func (r *MoveRequest) PlanCancellation(ctx context.Context, adm Client) (*MovePlan, error) {
	running, err := requireReassignments(ctx, adm)
	if err != nil {
		return nil, err
	}
	p, err := r.selectCancellations(ctx, adm, running)
	if err != nil {
		return nil, err
	}
	v, err := ViewNodes(ctx, adm)
	if err != nil {
		return nil, err
	}
	for _, n := range v.Nodes {
		if !n.Leaving {
			continue
		}
		evacuates := func(m Move) bool { return slices.Contains(running[m.Name()].RemovingReplicas, n.ID) }
		p.warn("the move of %s cannot be cancelled: "+meta.LeavingReason(n.ID),
			p.where(func(m *Move) bool { return evacuates(*m) }))
		p.Moves = slices.DeleteFunc(p.Moves, evacuates)
	}
	if len(p.Moves) == 0 {
		return nil, errors.New(strings.Join(p.Warnings, "; "))
	}
	return p, nil
}

func (r *MoveRequest) selectCancellations(ctx context.Context, adm Client, running Reassignments) (*MovePlan, error) {
	if len(r.Moves)+len(r.Partitions) == 0 {
		if len(running) == 0 {
			return nil, errors.New("no reassignment is under way")
		}
		return &MovePlan{Moves: running.cancellations()}, nil
	}
	r, _, err := r.resolve(ctx, adm)
	if err != nil {
		return nil, err
	}
	moves, err := r.Select(ctx, adm)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{}
	for _, name := range r.Partitions {
		named[name] = true
	}
	p := &MovePlan{}
	var idle []string
	for _, m := range moves {
		switch {
		case m.state.Moving:
			m.To = nil
			p.Moves = append(p.Moves, m)
		case named[m.Name()], len(r.Moves) > 0:
			idle = append(idle, m.Name())
		}
	}
	if len(p.Moves) == 0 && len(idle) > 0 && named[idle[0]] {
		return nil, BrokerError(idle[0], kerr.NoReassignmentInProgress, "no reassignment is under way")
	}
	if len(p.Moves) == 0 {
		return nil, errors.New("none of these partitions is being reassigned")
	}
	p.warn(nothingToCancel, idle)
	return p, nil
}

const nothingToCancel = "there is no move to cancel for %s; only a rollback plan undoes a finished move"

// cancellations returns a move that cancels each reassignment.
func (r Reassignments) cancellations() (moves []Move) {
	for _, name := range sortedKeys(r) {
		topic, partition, _ := TopicPartition(name) // The keys are valid names.
		moves = append(moves, Move{Topic: topic, Partition: partition, From: r[name].Replicas})
	}
	return moves
}

// Select returns a move for each selected partition, with its current replicas. It does not validate the targets.
func (r *MoveRequest) Select(ctx context.Context, adm Client) ([]Move, error) {
	r, topics, err := r.resolve(ctx, adm)
	if err != nil {
		return nil, err
	}
	v, err := viewAssignments(ctx, adm, topics)
	if err != nil {
		return nil, err
	}
	return r.selectFrom(v)
}

// resolve returns the request without patterns and lists, and its topics.
func (r *MoveRequest) resolve(ctx context.Context, adm Client) (plain *MoveRequest, topics []string, err error) {
	plain, topics = new(*r), topicsOfMoves(r.Moves)
	if plain.Partitions, err = MatchPartitions(ctx, adm, r.Partitions, r.Regex); err != nil {
		return nil, nil, err
	}
	for _, name := range plain.Partitions {
		topic, _, err := TopicPartition(name)
		if err != nil {
			return nil, nil, err
		}
		topics = append(topics, topic)
	}
	slices.Sort(topics)
	plain.Regex = false
	return plain, slices.Compact(topics), nil
}

// selectFrom resolves the request in a view. If a partition is selected twice, the later selection applies.
func (r *MoveRequest) selectFrom(v *View) ([]Move, error) {
	counts := map[string]int32{}
	for i := range v.Partitions {
		counts[v.Partitions[i].Topic]++
	}
	wanted := slices.Clone(r.Moves)
	for _, name := range r.Partitions {
		topic, partition, err := TopicPartition(name)
		if err != nil {
			return nil, err
		}
		if partition >= 0 || counts[topic] == 0 {
			wanted = append(wanted, Move{Topic: topic, Partition: partition, To: r.To})
			continue
		}
		for id := range counts[topic] {
			shift := int(id) % max(1, len(r.To))
			wanted = append(wanted, Move{Topic: topic, Partition: id, To: slices.Concat(r.To[shift:], r.To[:shift])})
		}
	}
	var moves []Move
	states, position := v.byName(), map[string]int{}
	for _, m := range wanted {
		name := m.Name()
		m.state = states[name]
		switch {
		case counts[m.Topic] == 0:
			return nil, BrokerError(m.Topic, kerr.UnknownTopicOrPartition, "")
		case m.state == nil:
			return nil, fmt.Errorf("there is no partition %s", name)
		}
		m.From = m.state.Replicas
		if i, ok := position[name]; ok {
			moves[i] = m
			continue
		}
		position[name] = len(moves)
		moves = append(moves, m)
	}
	return moves, nil
}

// place sets the targets of the moves from r.Factor and r.Spread.
func (r *MoveRequest) place(v *View, moves []Move) error {
	for _, id := range r.Spread {
		if err := v.checkReplica(&PartitionState{}, id); err != nil {
			return err
		}
	}
	brokers, all := v.forPlanner(func(id int32) bool { return r.Spread != nil && !slices.Contains(r.Spread, id) })
	placer := plan.NewPlacer(brokers, all)
	selected := make([]plan.Partition, len(moves))
	index := make(map[string]*Move, len(moves))
	for i := range moves {
		m := &moves[i]
		p := m.state.forPlanner()
		factor := cmp.Or(r.Factor, len(p.Replicas))
		if r.Spread != nil && factor > len(r.Spread) {
			return fmt.Errorf("%s: %d replicas do not fit on %s; name more brokers, or a lower replication factor",
				m.Name(), factor, humanize.Plural(len(r.Spread), "broker"))
		}
		replicas, ok := placer.Resize(p, m.state.InSync, factor)
		if !ok {
			return fmt.Errorf("%s: too few brokers are alive and not drained for %d replicas", m.Name(), factor)
		}
		m.To, p.Replicas = replicas, replicas
		selected[i], index[m.Name()] = p, m
	}
	if r.Spread != nil {
		for _, m := range movesOf(plan.Make(placer.Brokers(), selected, plan.Options{}).Moves) {
			index[m.Name()].To = m.To
		}
	}
	return nil
}

// forPlanner converts the view for package plan. The function leaving selects further brokers to empty.
func (v *View) forPlanner(leaving func(int32) bool) (brokers []plan.Broker, partitions []plan.Partition) {
	known, disks := map[int32]bool{}, v.plannedDisks()
	for _, n := range v.Nodes {
		known[n.ID] = true
		brokers = append(brokers, plan.Broker{
			ID: n.ID, Rack: n.Rack, Alive: n.Up && !n.Drained, Leaving: n.Leaving || leaving(n.ID), Disk: disks[n.ID],
		})
	}
	for i := range v.Partitions {
		partitions = append(partitions, v.Partitions[i].forPlanner())
		for _, id := range v.Partitions[i].Replicas {
			if !known[id] { // Apache Kafka 3 does not list brokers that are down.
				known[id] = true
				brokers = append(brokers, plan.Broker{ID: id, Leaving: leaving(id)})
			}
		}
	}
	return brokers, partitions
}

func (s *PartitionState) forPlanner() plan.Partition {
	return plan.Partition{Topic: s.Topic, ID: s.Partition, Replicas: s.target(), Bytes: s.Size()}
}
