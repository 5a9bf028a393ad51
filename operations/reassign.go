package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Move is the reassignment of one partition.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"` // nil cancels the reassignment
	Error     string  `json:"error,omitempty"`
	failure   error   // the error behind Error
}

// Name returns TOPIC:PARTITION.
func (m *Move) Name() string { return fmt.Sprintf("%s:%d", m.Topic, m.Partition) }

// CompletePlan fills in the current replicas of each move in the plan. It also adds a move for each partition that args
// names as TOPIC or TOPIC:PARTITION. The target brokers of the added moves are in the argument `nodes`; if that is nil,
// the added moves cancel reassignments.
func CompletePlan(ctx context.Context, adm Client, plan []Move, args []string, nodes []int32) ([]Move, error) {
	var topics []string
	for _, m := range plan {
		topics = append(topics, m.Topic)
	}
	var moving Reassignments // needed only to cancel the moves of a whole topic
	if nodes == nil && len(args) > 0 {
		var err error
		if moving, err = ListReassignments(ctx, adm); err != nil {
			return nil, err
		}
	}
	type target struct {
		topic string
		part  int32
	}
	var targets []target
	for _, a := range args {
		topic, part, err := TopicPartition(a)
		if err != nil {
			return nil, err
		}
		topics = append(topics, topic)
		targets = append(targets, target{topic, part})
	}
	slices.Sort(topics)
	details, err := adm.ListTopicsWithInternal(ctx, slices.Compact(topics)...)
	if err != nil {
		return nil, err
	}
	for _, d := range details.Sorted() {
		if d.Err != nil {
			return nil, BrokerError(d.Topic, d.Err, "")
		}
	}
	for i := range plan {
		p, ok := details[plan[i].Topic].Partitions[plan[i].Partition]
		if !ok {
			return nil, fmt.Errorf("there is no partition %s", plan[i].Name())
		}
		plan[i].From = p.Replicas
	}
	for _, t := range targets {
		found := false
		for k, p := range details[t.topic].Partitions.Sorted() {
			if t.part >= 0 && p.Partition != t.part {
				continue
			}
			found = true
			m := Move{Topic: t.topic, Partition: p.Partition, From: p.Replicas}
			if _, ok := moving[m.Name()]; nodes == nil && t.part < 0 && !ok {
				continue // nothing to cancel
			}
			if nodes != nil {
				shift := 0
				if t.part < 0 {
					shift = k % len(nodes)
				}
				m.To = slices.Concat(nodes[shift:], nodes[:shift])
			}
			plan = append(plan, m)
		}
		if !found {
			return nil, fmt.Errorf("there is no partition %s:%d", t.topic, t.part)
		}
	}
	if len(plan) == 0 {
		return nil, errors.New("none of these partitions is being reassigned")
	}
	return plan, nil
}

// SubmitMoves submits the moves, and stores the error of each rejected move in the plan.
func SubmitMoves(ctx context.Context, adm Client, plan []Move) error {
	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range plan {
		req.Assign(m.Topic, m.Partition, m.To)
	}
	answers, err := adm.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return err
	}
	var failures []error
	for i := range plan {
		m := &plan[i]
		a, ok := answers[m.Topic][m.Partition]
		if !ok {
			m.Error, m.failure = "not answered", fmt.Errorf("%s: the broker did not answer for it", m.Name())
		} else if a.Err != nil {
			m.Error, m.failure = a.Err.Error(), BrokerError(m.Name(), a.Err, a.ErrMessage)
		}
		failures = append(failures, m.failure)
	}
	return errors.Join(failures...)
}

// NodeIDs parses the value of a flag as a list of broker IDs.
func NodeIDs(flag, s string) ([]int32, error) {
	if s == "" {
		return nil, nil
	}
	var nodes []int32
	for part := range strings.SplitSeq(s, ",") {
		n, err := strconv.ParseInt(strings.TrimSpace(part), 10, 32)
		if err != nil || n < 0 || slices.Contains(nodes, int32(n)) {
			return nil, Invalid("%s: %q is not a list of brokers such as 2,3,4", flag, s)
		}
		nodes = append(nodes, int32(n))
	}
	return nodes, nil
}

// ThrottleMoves limits the copy rate, in bytes per second, for the moves of a plan that is about to start and for the
// reassignments in progress.
func ThrottleMoves(ctx context.Context, adm Client, plan []Move, rate int64) (Throttle, error) {
	now, err := ListReassignments(ctx, adm)
	if err != nil {
		return Throttle{}, err
	}
	th := ThrottleOf(plan, now)
	return th, th.Set(ctx, adm, rate)
}

// SubmitMoves submits the moves, and removes the rejected moves from the throttle. It also works on the zero Throttle,
// which throttles nothing.
func (t Throttle) SubmitMoves(ctx context.Context, adm Client, plan []Move) error {
	failed := SubmitMoves(ctx, adm, plan)
	if failed == nil {
		return nil
	}
	return errors.Join(failed, t.Forget(ctx, adm, slices.DeleteFunc(slices.Clone(plan), func(m Move) bool { return m.Error == "" })))
}
