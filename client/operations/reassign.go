package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Move is the reassignment of one partition.
type Move struct {
	Topic        string        `json:"topic"`
	Partition    int32         `json:"partition"`
	From         []int32       `json:"from"`
	To           []int32       `json:"to"`                // nil cancels the reassignment
	Reasons      []plan.Reason `json:"reasons,omitempty"` // only in a rebalance
	NamesLogDirs bool          `json:"-"`                 // the file asks for specific directories

	// The following fields are set when a plan is validated.
	Added       []int32  `json:"added,omitempty"` // the brokers that must copy the log
	Bytes       int64    `json:"bytes"`           // the total that they copy
	SizeUnknown bool     `json:"size_unknown,omitempty"`
	FromFactor  int      `json:"from_replication_factor,omitempty"`
	ToFactor    int      `json:"to_replication_factor,omitempty"`
	Racks       []string `json:"racks,omitempty"` // of the brokers in To; nil if none has a rack
	state       *PartitionState
	queued      bool // it may start only after another move of the partition has ended

	Error   string `json:"error,omitempty"`
	failure error  // the error behind Error
}

// Name returns TOPIC:PARTITION.
func (m *Move) Name() string { return fmt.Sprintf("%s:%d", m.Topic, m.Partition) }

// InProgress reports whether the partition was being reassigned when it was selected.
func (m *Move) InProgress() bool { return m.state.Moving }

// changes reports whether the target differs from the one that the partition has.
func (m *Move) changes() bool { return !slices.Equal(m.state.target(), m.To) }

// reorders reports whether the move changes only the order of the replicas.
func (m *Move) reorders() bool {
	return m.changes() && m.FromFactor == m.ToFactor && len(except(m.To, m.state.target())) == 0
}

// ToText returns the target brokers.
func (m *Move) ToText() string {
	if m.To == nil {
		return "(as before)"
	}
	return humanize.Ints(m.To)
}

// BytesText returns the amount to copy, or a dash.
func (m *Move) BytesText() string {
	switch {
	case len(m.Added) == 0:
		return "-"
	case m.SizeUnknown:
		return "unknown"
	}
	return humanize.Bytes(m.Bytes)
}

// FactorText returns the replication factor, such as "3" or "3 -> 1".
func (m *Move) FactorText() string {
	switch m.ToFactor {
	case 0:
		return "-"
	case m.FromFactor:
		return strconv.Itoa(m.ToFactor)
	}
	return fmt.Sprintf("%d -> %d", m.FromFactor, m.ToFactor)
}

// RacksText returns the racks of the target brokers, or a dash.
func (m *Move) RacksText() string {
	racks := make([]string, len(m.Racks))
	for i, rack := range m.Racks {
		racks[i] = cmp.Or(rack, "-")
	}
	return cmp.Or(strings.Join(racks, ","), "-")
}

// maxSubmitted keeps a request below the brokers' size limit.
const maxSubmitted = 10_000

// SubmitMoves submits the moves without validating them, and stores the error of each failed move in it.
func SubmitMoves(ctx context.Context, adm Client, moves []Move) error {
	var failures []error
	for some := range slices.Chunk(moves, maxSubmitted) {
		var req kadm.AlterPartitionAssignmentsReq
		for _, m := range some {
			req.Assign(m.Topic, m.Partition, m.To)
		}
		answers, err := adm.AlterPartitionAssignments(ctx, req)
		if err != nil {
			failures = append(failures, err)
		}
		for i := range some {
			m := &some[i]
			switch a, ok := answers[m.Topic][m.Partition]; {
			case err != nil:
				m.Error, m.failure = err.Error(), fmt.Errorf("%s: %w", m.Name(), err)
			case !ok:
				m.Error, m.failure = "not answered", fmt.Errorf("%s: the broker did not answer for it", m.Name())
				failures = append(failures, m.failure)
			case a.Err != nil:
				m.Error, m.failure = a.Err.Error(), BrokerError(m.Name(), a.Err, a.ErrMessage)
				failures = append(failures, m.failure)
			}
		}
	}
	return joinFirst(failures)
}

// isRejection reports whether err proves that a move was not accepted. After a timeout, for example, it may have been.
func isRejection(err error) bool {
	return Refused(err) || NotFound(err) || isAny(err, kerr.InvalidReplicaAssignment, kerr.InvalidReplicationFactor,
		kerr.NoReassignmentInProgress, kerr.InvalidRequest, kerr.PolicyViolation)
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

// movesOf converts the moves of package plan.
func movesOf(planned []plan.Move) []Move {
	moves := make([]Move, len(planned))
	for i, m := range planned {
		moves[i] = Move{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To, Reasons: m.Reasons}
	}
	return moves
}

func topicsOfMoves(moves []Move) []string {
	topics := map[string]bool{}
	for i := range moves {
		topics[moves[i].Topic] = true
	}
	return sortedKeys(topics)
}

// except returns the brokers that are not among the excluded ones, in their order.
func except(brokers, excluded []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(brokers), func(id int32) bool { return slices.Contains(excluded, id) })
}

// joinFirst joins the first errors, and counts the others.
func joinFirst(all []error) error {
	const most = 10
	if len(all) <= most {
		return errors.Join(all...)
	}
	return errors.Join(errors.Join(all[:most]...), fmt.Errorf("and %d more", len(all)-most))
}
