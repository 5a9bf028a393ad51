package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// The values of MoveStatus.Status.
const (
	MoveComplete = "complete"
	MoveRunning  = "moving"
	MoveDiffers  = "differs" // the partition is on other brokers, or is moving to other brokers
	MoveMissing  = "missing" // the partition does not exist
)

// MoveStatus compares a partition with its target in a plan.
type MoveStatus struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	To        []int32 `json:"to"`
	Status    string  `json:"status"`
	Offline   []int32 `json:"offline,omitempty"` // the replicas that are unavailable
}

// VerifyMoves compares the cluster with a plan. It changes nothing.
func VerifyMoves(ctx context.Context, adm Client, moves []Move) ([]MoveStatus, error) {
	v, err := viewAssignments(ctx, adm, topicsOfMoves(moves))
	if err != nil {
		return nil, err
	}
	states := v.byName()
	out := make([]MoveStatus, len(moves))
	for i := range moves {
		out[i] = moves[i].compare(states[moves[i].Name()])
	}
	return out, nil
}

func (m *Move) compare(s *PartitionState) MoveStatus {
	out := MoveStatus{Topic: m.Topic, Partition: m.Partition, To: m.To, Status: MoveMissing}
	if s == nil {
		return out
	}
	out.Replicas, out.Offline = s.Replicas, s.Offline
	switch {
	case m.To != nil && !slices.Equal(s.target(), m.To):
		out.Status = MoveDiffers
	case s.Moving:
		out.Status = MoveRunning
	default:
		out.Status = MoveComplete
	}
	return out
}

// ErrOffTarget means that a partition is neither on its planned brokers nor moving to them.
var ErrOffTarget = errors.New("a partition has not reached its target")

// metadataLag is how long a broker may still report the previous replicas after a reassignment.
const metadataLag = 5 * time.Second

// AwaitMoves returns nil once every partition is on its target. If there are no moves, it waits until no reassignment
// is left in the cluster. It calls report after each poll that finds a move in progress. The timeout limits one poll;
// polls that fail temporarily are repeated.
func AwaitMoves(
	ctx context.Context, adm Client, moves []Move, timeout time.Duration, report func(context.Context) error,
) error {
	targets := make(map[string][]int32, len(moves))
	for _, m := range moves {
		targets[m.Name()] = m.To
	}
	began := time.Now()
	onTarget := began
	for {
		asked := time.Now()
		short, cancel := context.WithTimeout(ctx, timeout)
		running, err := pollMoves(short, adm, moves, targets)
		pause := PollPause(time.Since(began), time.Since(asked))
		var unreported error
		if running {
			unreported = report(short)
		}
		cancel()
		refusal, refused := errors.AsType[*kerr.Error](err)
		switch {
		case unreported != nil:
			return unreported
		case err == nil && !running:
			return nil
		case refused && !refusal.Retriable:
			return err
		case !errors.Is(err, ErrOffTarget):
			onTarget = time.Now()
		case time.Since(onTarget) > metadataLag:
			return err
		}
		if retry.Sleep(ctx, pause) != nil {
			return context.Cause(ctx)
		}
	}
}

// PollPause returns the pause after a poll. It adds about 3 % to the time already waited, and it is longer if the poll
// itself was slow, as in a large cluster.
func PollPause(waited, poll time.Duration) time.Duration {
	return min(max(10*time.Millisecond, waited/32, 4*poll), time.Second)
}

// pollMoves reports whether any of the moves is in progress. It reads the metadata only when none is listed.
func pollMoves(ctx context.Context, adm Client, moves []Move, targets map[string][]int32) (running bool, err error) {
	listed, err := requireReassignments(ctx, adm)
	if err != nil || len(moves) == 0 {
		return len(listed) > 0, err
	}
	for name, r := range listed {
		if to, ok := targets[name]; ok && (to == nil || slices.Equal(except(r.Replicas, r.RemovingReplicas), to)) {
			return true, nil
		}
	}
	all, err := VerifyMoves(ctx, adm, moves)
	if err != nil {
		return false, err
	}
	var failures []error
	for i, s := range all {
		switch s.Status {
		case MoveRunning:
			return true, nil
		case MoveMissing:
			failures = append(failures, fmt.Errorf("%s was deleted", moves[i].Name()))
		case MoveDiffers:
			failures = append(failures, fmt.Errorf("%s is on brokers %s, not %s: its move was cancelled, or replaced "+
				"by another", moves[i].Name(), humanize.Ints(s.Replicas), humanize.Ints(s.To)))
		}
	}
	if len(failures) > 0 {
		return false, kind(ErrOffTarget, joinFirst(failures))
	}
	return false, nil
}
