package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/words"
)

const (
	// DefaultMoves and MaxMoves are values of Rebalancer.Limit.
	DefaultMoves, MaxMoves = 10, 10_000
	// maxOrders bounds the partitions of one request that only change the order of their replicas, or hold an election.
	maxOrders = 500
	stepPause = time.Second
)

// Rebalancer carries a plan out. It remembers only the moves that have not begun, and reads everything else from the cluster.
type Rebalancer struct {
	Adm     Client
	Options *PlanOptions
	// Out gets a line whenever there is progress. Warnings gets those about moves that cannot go on.
	Out, Warnings io.Writer
	Limit         int           // of partitions that are copied at the same time, also by others
	Rate          int64         // of the throttle, in bytes per second and broker; 0: none
	Wait          bool          // until all moves are done and the preferred replicas lead
	Timeout       time.Duration // of a step, and of a time without progress

	Throttled      []int32 // brokers with the throttle
	partitions     int     // how many are to be copied in all
	copies, orders []plan.Move
	refused        map[string]error // why a move could not begin when it was last tried
	plans          int              // how many were made
	progress       time.Time        // of the last change
	underway       int              // reassignments that go on
	stalled        []PartitionState // reassignments that cannot go on
	shown          string           // the last line
}

// Follow makes p the plan that is carried out.
func (r *Rebalancer) Follow(p plan.Plan) {
	r.copies, r.orders = splitMoves(p.Moves)
	r.partitions, _, _ = costOf(p.Moves)
	r.plans++
	r.progress = time.Now()
}

// Run begins the moves, a few at a time, and with Wait sees them through. What a broker refuses is tried again, until
// nothing has gone on for Timeout.
func (r *Rebalancer) Run(ctx context.Context) error {
	for {
		done, err := r.step(ctx)
		if ctx.Err() != nil {
			fmt.Fprintln(r.Out, "interrupted: what has begun goes on (balsa partition reassignments); run it again for the rest")
			return context.Cause(ctx)
		}
		if done {
			for i := range r.stalled {
				fmt.Fprintf(r.Warnings, "%s is not moved yet: %s\n", r.stalled[i].Name(), r.stalled[i].Step())
			}
			return err
		}
		limit, idle := r.Timeout, time.Since(r.progress)
		if idle > limit && err != nil || idle > max(limit, 2*leaderWait) && r.underway == 0 { // a step may wait leaderWait for who is down
			var failures []error
			for _, why := range r.refused {
				failures = append(failures, why)
			}
			return errors.Join(append(failures, err, fmt.Errorf("nothing went on for %s; run it again to go on", idle.Round(time.Second)))...)
		}
		select {
		case <-ctx.Done():
		case <-time.After(stepPause):
		}
	}
}

// look notes the reassignments under way. One that waits for a broker that is down, or for a leader, takes no room from the others, and run
// waits for it no longer than leaderWait.
func (r *Rebalancer) look(moving []PartitionState) {
	r.stalled = slices.DeleteFunc(slices.Clone(moving), func(s PartitionState) bool { return len(s.waits()) == 0 })
	if n := len(moving) - len(r.stalled); n > 0 || n != r.underway {
		r.underway, r.progress = n, time.Now()
	}
}

// moves says whether there are reassignments to wait for.
func (r *Rebalancer) moves() bool {
	return r.underway > 0 || len(r.stalled) > 0 && time.Since(r.progress) < leaderWait
}

// step begins as many moves as there is room for. After an error without done, run tries again.
func (r *Rebalancer) step(ctx context.Context) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	moving, err := Reassigning(ctx, r.Adm)
	if err != nil {
		return false, err
	}
	r.look(moving)
	if room := r.Limit - r.underway; room > 0 && len(r.copies) > 0 {
		n := min(room, len(r.copies))
		batch, err := r.unchanged(ctx, r.copies[:n])
		if err != nil {
			return false, err
		}
		r.copies = append(slices.Clone(r.copies[n:]), r.begin(ctx, batch)...)
		moving, err = Reassigning(ctx, r.Adm)
		if err != nil {
			return false, err
		}
		r.look(moving)
	}
	r.show(moving)
	if len(r.copies) > 0 || r.moves() && r.Wait {
		return false, nil
	}
	for len(r.orders) > 0 {
		n := min(len(r.orders), maxOrders)
		batch, err := r.unchanged(ctx, r.orders[:n])
		if err != nil {
			return false, err
		}
		r.orders = append(slices.Clone(r.orders[n:]), r.begin(ctx, batch)...)
		if len(r.refused) > 0 {
			return false, nil
		}
	}
	if !r.Wait {
		return true, nil
	}
	return r.elect(ctx)
}

// unchanged returns the moves whose partitions are still where the plan found them. Changes that a person or the controller made since then
// are not taken back.
func (r *Rebalancer) unchanged(ctx context.Context, moves []plan.Move) (still []plan.Move, err error) {
	var topics []string
	for _, m := range moves {
		topics = append(topics, m.Topic)
	}
	slices.Sort(topics)
	details, err := r.Adm.ListTopicsWithInternal(ctx, slices.Compact(topics)...)
	if err != nil {
		return nil, err
	}
	underway, err := ListReassignments(ctx, r.Adm)
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		s := PartitionState{Topic: m.Topic, Partition: m.Partition, Replicas: details[m.Topic].Partitions[m.Partition].Replicas}
		s.Removing = underway[s.Name()].RemovingReplicas
		if slices.Equal(s.target(), m.From) {
			still = append(still, m)
		}
	}
	return still, nil
}

// begin asks for moves, and returns those that were refused.
func (r *Rebalancer) begin(ctx context.Context, moves []plan.Move) (again []plan.Move) {
	asked := make([]Move, len(moves))
	for i, m := range moves {
		asked[i] = Move{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To}
	}
	th, err := r.throttle(ctx, asked)
	if err == nil {
		err = CarryOut(kadm.ForbidAlterRf(ctx), r.Adm, asked)
	}
	if slices.ContainsFunc(asked, func(m Move) bool { return m.failure != nil }) {
		err = nil // it is theirs
	}
	r.refused = map[string]error{}
	for i := range asked {
		m := &asked[i]
		why := m.failure
		if err != nil {
			why = fmt.Errorf("%s: %w", m.Name(), err)
		}
		if why == nil {
			r.progress = time.Now()
			continue
		}
		r.refused[m.Name()] = why
		if !errors.Is(why, kerr.UnknownTopicOrPartition) { // that one was deleted meanwhile
			again = append(again, moves[i])
		}
	}
	if r.Rate > 0 && len(r.refused) > 0 {
		refused := slices.DeleteFunc(asked, func(m Move) bool { return r.refused[m.Name()] == nil })
		_ = th.Forget(ctx, r.Adm, refused) // a name too many in the list of a topic slows nothing down
	}
	return again
}

// throttle sets the rate for moves that are about to begin, and what is under way.
func (r *Rebalancer) throttle(ctx context.Context, moves []Move) (Throttle, error) {
	if r.Rate == 0 {
		return Throttle{}, nil
	}
	now, err := ListReassignments(ctx, r.Adm)
	if err != nil {
		return Throttle{}, err
	}
	th := ThrottleOf(moves, now)
	if len(th.Brokers) == 0 {
		return th, nil
	}
	r.Throttled = append(r.Throttled, th.Brokers...)
	slices.Sort(r.Throttled)
	r.Throttled = slices.Compact(r.Throttled)
	return th, th.Set(ctx, r.Adm, r.Rate)
}

// show prints how far it is, when that changed.
func (r *Rebalancer) show(moving []PartitionState) {
	var left int64
	for i := range moving {
		for _, id := range moving[i].Adding {
			n, _ := moving[i].Left(id)
			left += n
		}
	}
	if r.partitions == 0 && len(moving) == 0 {
		return
	}
	done := max(0, r.partitions-len(r.copies)-len(moving))
	line := fmt.Sprintf("%s %d of %s done, %d under way with %s to copy", ProgressBar(int64(done), int64(r.partitions)), done,
		words.Plural(r.partitions, "partition"), len(moving), words.Bytes(left))
	if n := len(r.refused); n > 0 {
		line += fmt.Sprintf(", %d refused", n)
	}
	if line != r.shown {
		fmt.Fprintln(r.Out, line)
		r.shown = line
	}
}
