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
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// DefaultMoves and MaxMoves are the default and the maximum of Rebalancer.Limit.
	DefaultMoves, MaxMoves = 10, 10_000
	// maxOrders bounds the partitions in one request that reorders replicas or elects leaders.
	maxOrders = 500
	stepPause = time.Second
)

// Rebalancer executes a plan. It remembers only the moves that have not ended, and reads everything else from the
// cluster.
type Rebalancer struct {
	Adm     Client
	Options *PlanOptions
	// Out receives a line whenever there is progress. Warnings receives a line for each blocked move.
	Out, Warnings io.Writer
	// Draw, if it is set, receives the progress after each step in place of Out.
	Draw      func(total string, moving []PartitionState)
	Limit     int // the maximum number of concurrent copies, including those that other clients started
	Throttler Throttler
	Wait      bool          // wait until all moves are done and the preferred replicas lead
	Confirmed bool          // a user has confirmed the plan, so no later plan may copy data
	Timeout   time.Duration // limits one step, and also how long Run continues without progress

	resizes        bool            // the moves may change replication factors
	outdated       bool            // a new plan would copy data, but only the first one was confirmed
	limitsRunning  bool            // the throttle applies to the moves that were running before
	skipped        []string        // the partitions that others have moved or deleted since they were planned
	started        map[string]bool // the partitions whose moves were accepted
	unconfirmed    []Move          // the accepted copies whose end has not been checked
	revertedSince  time.Time       // since when one of them has appeared cancelled, or zero
	partitions     int             // the number of partitions that the plan copies
	copies, orders []plan.Move
	refused        map[string]error // by partition: why its last move or election was rejected
	plans          int              // the number of plans so far
	progress       time.Time        // the time of the last progress
	underway       int              // the number of reassignments that are advancing
	stalled        []PartitionState // the reassignments that are blocked
	shown          string           // the last line printed
}

// Follow makes p the plan that Run executes, replacing any earlier plan.
func (r *Rebalancer) Follow(p plan.Plan) {
	r.copies, r.orders = splitMoves(p.Moves)
	r.partitions, _, _ = costOf(p.Moves)
	r.plans++
	if r.started == nil {
		r.started = map[string]bool{}
	}
	r.progress = time.Now()
}

// RunBatches starts the moves of a reassignment, r.Limit at a time. r.Wait must be false.
func (r *Rebalancer) RunBatches(ctx context.Context, p *MovePlan) error {
	var moves []plan.Move
	for _, m := range p.Moves {
		if m.changes() {
			moves = append(moves,
				plan.Move{Topic: m.Topic, Partition: m.Partition, From: m.state.target(), To: m.To, Added: m.Added})
			r.resizes = r.resizes || (!p.keepFactor && (m.FromFactor != m.ToFactor || m.InProgress()))
		}
	}
	r.Follow(plan.Plan{Moves: moves})
	if err := r.Run(ctx); err != nil || len(r.skipped) == 0 {
		return err
	}
	return kind(ErrOffTarget, fmt.Errorf("the plan is incomplete, because %s was moved or deleted in the meantime",
		humanize.List(r.skipped, 3)))
}

// Run starts the moves, a few at a time. If r.Wait is set, it also waits for them to finish. It retries rejected moves
// until there has been no progress for r.Timeout.
func (r *Rebalancer) Run(ctx context.Context) error {
	for {
		began := time.Now()
		done, err := r.step(ctx)
		if ctx.Err() != nil {
			fmt.Fprintln(r.Out, "interrupted: the moves that have started continue (balsa partition reassignments); "+
				"run it again for the rest")
			return context.Cause(ctx)
		}
		if done {
			for i := range r.stalled {
				fmt.Fprintf(r.Warnings, "%s is not moved yet: %s\n", r.stalled[i].Name(), r.stalled[i].Step())
			}
			return err
		}
		limit, idle := r.Timeout, time.Since(r.progress)
		// Without an error, allow at least twice leaderWait, because the rebalance may wait for leaderWait if a broker
		// is down.
		if (idle > limit && err != nil) || (idle > max(limit, 2*leaderWait) && r.underway == 0) {
			var failures []error
			for _, why := range r.refused {
				failures = append(failures, why)
			}
			return errors.Join(append(failures, err, fmt.Errorf("no progress for %s; run it again to continue", idle.Round(time.Second)))...)
		}
		// The next iteration reports a cancellation.
		switch {
		case err != nil || len(r.refused) > 0:
			_ = retry.Sleep(ctx, stepPause)
		case r.underway > 0:
			r.awaitRoom(ctx)
		default:
			_ = retry.Sleep(ctx, PollPause(idle, time.Since(began)))
		}
	}
}

// awaitRoom waits until a reassignment ends, or for about stepPause.
func (r *Rebalancer) awaitRoom(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	var poll time.Duration
	for began := time.Now(); time.Since(began) < stepPause; {
		if retry.Sleep(ctx, PollPause(stepPause, poll)) != nil {
			return
		}
		asked := time.Now()
		if now, err := requireReassignments(ctx, r.Adm); err == nil && len(now) < r.underway+len(r.stalled) {
			return
		}
		poll = time.Since(asked)
	}
}

// observe records the reassignments in progress. A reassignment that is blocked by a broker, a leader or a disk does
// not count against r.Limit, and Run waits for it no longer than leaderWait.
func (r *Rebalancer) observe(moving []PartitionState) {
	r.stalled = slices.DeleteFunc(slices.Clone(moving), func(s PartitionState) bool { return len(s.waits()) == 0 })
	if n := len(moving) - len(r.stalled); n > 0 || n != r.underway {
		r.underway, r.progress = n, time.Now()
	}
}

// awaitsMoves reports whether there are reassignments to wait for.
func (r *Rebalancer) awaitsMoves() bool {
	return r.underway > 0 || len(r.stalled) > 0 && time.Since(r.progress) < leaderWait
}

// step starts as many moves as r.Limit allows. If it returns an error, Run retries unless the result `done` is true.
func (r *Rebalancer) step(ctx context.Context) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	// A repeated command may find only running moves, or no room to start another. Its rate applies to them too.
	if !r.limitsRunning {
		if _, err := r.Throttler.limit(ctx, r.Adm, nil); err != nil {
			return false, err
		}
		r.limitsRunning = true
	}

	moving, err := Reassigning(ctx, r.Adm)
	if err != nil {
		return false, err
	}
	r.observe(moving)
	if ok, err := r.confirmEnded(ctx, moving); !ok {
		return errors.Is(err, ErrOffTarget), err
	}
	if room := r.Limit - r.underway; room > 0 && len(r.copies) > 0 {
		n := min(room, len(r.copies))
		batch, err := r.unchanged(ctx, r.copies[:n])
		if err != nil {
			return false, err
		}
		r.copies = append(r.copies[n:], r.begin(ctx, batch)...)
		moving, err = Reassigning(ctx, r.Adm)
		if err != nil {
			return false, err
		}
		r.observe(moving)
		if ok, err := r.confirmEnded(ctx, moving); !ok {
			return errors.Is(err, ErrOffTarget), err
		}
	}
	r.show(moving)
	if len(r.copies) > 0 || r.awaitsMoves() && r.Wait {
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

// confirmEnded checks the copies that are no longer in progress, and reports whether the rebalance may continue. A
// partition on its original brokers pauses the rebalance. After metadataLag, its move counts as cancelled.
func (r *Rebalancer) confirmEnded(ctx context.Context, moving []PartitionState) (bool, error) {
	listed := (&View{Partitions: moving}).byName()
	runs := func(m Move) bool {
		s := listed[m.Name()]
		return s != nil && !slices.Equal(s.target(), m.From)
	}
	if !slices.ContainsFunc(r.unconfirmed, func(m Move) bool { return !runs(m) }) {
		r.revertedSince = time.Time{}
		return true, nil
	}
	v, err := viewAssignments(ctx, r.Adm, topicsOfMoves(r.unconfirmed))
	if err != nil {
		return false, err
	}
	states := v.byName()
	var reverted []string
	r.unconfirmed = slices.DeleteFunc(r.unconfirmed, func(m Move) bool {
		s := states[m.Name()]
		if s != nil && slices.Equal(s.target(), m.From) {
			reverted = append(reverted, m.Name())
			return false
		}
		return s == nil || !s.Moving
	})
	switch {
	case len(reverted) == 0:
		r.revertedSince = time.Time{}
		return true, nil
	case r.revertedSince.IsZero():
		r.revertedSince = time.Now()
	case time.Since(r.revertedSince) > metadataLag:
		return false, kind(ErrOffTarget, fmt.Errorf("the plan stopped, because the move of %s was cancelled; "+
			"run it again to continue", humanize.List(reverted, 3)))
	}
	return false, nil
}

// unchanged returns the moves whose partitions still have the replicas that they had when the plan was made. Skipping
// the other moves avoids undoing changes that an operator or the controller has made since.
func (r *Rebalancer) unchanged(ctx context.Context, moves []plan.Move) (still []plan.Move, err error) {
	asked := movesOf(moves)
	v, err := viewAssignments(ctx, r.Adm, topicsOfMoves(asked))
	if err != nil {
		return nil, err
	}
	states := v.byName()
	for i, m := range moves {
		if s := states[asked[i].Name()]; s != nil && slices.Equal(s.target(), m.From) {
			still = append(still, m)
		} else if s == nil || !slices.Equal(s.target(), m.To) {
			r.skipped = append(r.skipped, asked[i].Name())
		}
	}
	return still, nil
}

// begin submits moves, and returns the rejected moves that should be retried.
func (r *Rebalancer) begin(ctx context.Context, moves []plan.Move) (again []plan.Move) {
	asked := movesOf(moves)
	th, err := r.Throttler.limit(ctx, r.Adm, asked)
	if !r.resizes {
		ctx = kadm.ForbidAlterRf(ctx)
	}
	if err == nil {
		err = SubmitMoves(ctx, r.Adm, asked)
	}
	if slices.ContainsFunc(asked, func(m Move) bool { return m.failure != nil }) {
		err = nil // each failed move has its own error
	}
	r.refused = map[string]error{}
	for i := range asked {
		m := &asked[i]
		why := m.failure
		if err != nil {
			why = fmt.Errorf("%s: %w", m.Name(), err)
		}
		if why == nil {
			r.progress, r.started[m.Name()] = time.Now(), true
			if len(moves[i].Added) > 0 {
				r.unconfirmed = append(r.unconfirmed, *m)
			}
			continue
		}
		r.refused[m.Name()] = why
		if !errors.Is(why, kerr.UnknownTopicOrPartition) { // a deleted topic is not retried
			again = append(again, moves[i])
		}
	}
	rejected := slices.DeleteFunc(asked, func(m Move) bool { return !isRejection(m.failure) })
	_ = th.forget(ctx, r.Adm, rejected) // A stale entry has no effect once the rates are removed.
	return again
}

// show prints the progress if it has changed.
func (r *Rebalancer) show(moving []PartitionState) {
	var left int64
	atLeast := ""
	for i := range moving {
		_, lack, known := moving[i].copied()
		left += lack
		if !known {
			atLeast = "at least "
		}
	}
	if r.partitions == 0 && len(moving) == 0 {
		return
	}
	var others []string // They count against r.Limit too.
	for i := range moving {
		if name := moving[i].Name(); !r.started[name] {
			others = append(others, name)
		}
	}
	total := r.partitions + len(others)
	done := max(0, total-len(r.copies)-len(moving))
	line := fmt.Sprintf("%s %d of %s done, %d under way with %s to copy", ProgressBar(int64(done), int64(total)), done,
		humanize.Plural(total, "partition"), len(moving), atLeast+humanize.Bytes(left))
	if len(others) > 0 {
		line += ", including " + humanize.List(others, 3) + " from another command"
	}
	if n := len(r.refused); n > 0 {
		line += fmt.Sprintf(", %d refused", n)
	}
	if r.Draw != nil {
		r.Draw(line, moving)
	} else if line != r.shown {
		fmt.Fprintln(r.Out, line)
		r.shown = line
	}
}
