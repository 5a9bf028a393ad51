package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

const (
	// MaxSleepingLog is the size of the longest log that is moved without waking its partition. Copying a longer one
	// costs more than the wake.
	MaxSleepingLog = CatchUpBytes
	// A batch is complete when it has reached one of these limits.
	maxSleepBatch      = 128
	maxSleepBatchBytes = 4 << 20
	// parallelSleepBatches lets the brokers work on one batch while another waits for a disk or an answer.
	parallelSleepBatches = 3
	// roundTimeout is how long a broker that does not answer holds up the other moves of a batch.
	roundTimeout = 4 * time.Second
	// contactTimeout is how long the moves wait for the first contact with a broker that has just registered.
	contactTimeout = time.Second
)

// SleepMover changes the members of the sleeping partitions for which this broker stands in, many at a time and without
// waking them (docs/design/reassignment.md). It leaves any partition for which that fails to the Reassigner.
type SleepMover struct {
	Env
	Sleeper   Sleeper
	Throttler *Throttler
	Queue     *replica.Queue // receives the stand-ins whose members must change

	Moved atomic.Uint64 // the partitions whose change was completed

	failed *replica.Notes[uint64] // the term of the sleep point from which a move has failed; set by Run
}

// Sleeper is what the SleepMover needs from the broker's rules of sleep.
type Sleeper interface {
	// Changed compares a replica with the metadata again. It does not block, nor do the next two methods.
	Changed(r *replica.Local)
	// WakeInTurn and WakeNow wake a replica's group.
	WakeInTurn(r *replica.Local)
	WakeNow(r *replica.Local)
	// CopyOpener returns the function that creates a new replica from a copy of its group's log.
	CopyOpener(at *partition.SleepPoint, log *partition.LogCopy) replica.OpenFunc
}

// sleepMove is the change of one partition in a batch.
type sleepMove struct {
	sleepPlan
	r        *replica.Local
	metadata *meta.Partition
	change   *partition.VoterChange
	log      *partition.LogCopy // nil if no replica joins
	err      error              // why the move has dropped out of its batch
}

var errTargetChanged = errors.New("the partition has got other replicas in the meantime")

// Run moves the queued partitions until ctx ends.
func (m *SleepMover) Run(ctx context.Context) {
	m.failed = replica.NewNotes[uint64](m.Replicas, nil)
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.Queue.Pending:
		}
		waiting := m.Queue.Take()
		m.awaitContact(ctx)
		m.moveInBatches(ctx, waiting)
	}
}

// awaitContact waits briefly until this broker sees all brokers that the controller sees. The metadata that gives a new
// disk its replicas can arrive before the connection to that broker exists, and all their groups would then wake.
func (m *SleepMover) awaitContact(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	for id, b := range m.Metadata.Image().Brokers {
		for !b.Fenced && !m.Peers.Alive(id) && retry.Sleep(ctx, contactTimeout/100) == nil {
			continue
		}
	}
}

// moveInBatches moves the partitions of some stand-ins, of which none may be listed twice.
func (m *SleepMover) moveInBatches(ctx context.Context, waiting []*replica.Local) {
	// Replicas with adjacent IDs share a topic and the pages of the vote file, so a batch rewrites few of either.
	slices.SortFunc(waiting, func(a, b *replica.Local) int { return cmp.Compare(a.Self.ID, b.Self.ID) })

	// A batch is planned only when it can begin, so that it follows the current metadata.
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, parallelSleepBatches)
	for len(waiting) > 0 && ctx.Err() == nil {
		slots <- struct{}{}
		batch, rest := m.nextBatch(waiting)
		waiting = rest
		running.Go(func() {
			defer func() { <-slots }()
			m.moveAll(ctx, batch)
		})
	}
}

// nextBatch plans the moves of the first waiting replicas, and returns the other replicas.
func (m *SleepMover) nextBatch(waiting []*replica.Local) (batch []*sleepMove, rest []*replica.Local) {
	img, bytes := m.Metadata.Image(), int64(0)
	for len(waiting) > 0 && len(batch) < maxSleepBatch && bytes < maxSleepBatchBytes {
		r := waiting[0]
		waiting = waiting[1:]

		// The partition may have woken or moved while it waited.
		_, mp, exists := img.Lookup(r.Key.Topic, r.Key.Partition)
		p := m.Replicas.Load(r)
		if !exists || p == nil || !r.Stands.Load() || r.Held(mp) {
			continue
		}
		at := p.Sleep().Point()
		if at == nil || !MembersChanging(mp, at.Voters) {
			continue
		}

		mv, ok := m.plan(img, r, at, bytes)
		if !ok {
			m.Sleeper.WakeInTurn(r)
			continue
		}
		batch = append(batch, mv)
		bytes += int64(len(mv.joining) * mv.logSize())
	}
	return batch, waiting
}

func (mv *sleepMove) logSize() int {
	if mv.log == nil {
		return 0
	}
	return mv.log.Size()
}

// plan returns the move of a stand-in's partition, unless it needs an elected leader. The argument reserved is the
// number of bytes that the batch copies already.
func (m *SleepMover) plan(
	img *meta.Image, r *replica.Local, at *partition.SleepPoint, reserved int64,
) (_ *sleepMove, ok bool) {
	_, mp, _ := img.Lookup(r.Key.Topic, r.Key.Partition)
	plan, ok := planAsleep(mp, at, func(x meta.Replica) bool { return m.works(img, x) })
	p := r.Partition()
	if !ok || p == nil || m.failed.Get(r) == at.Term || !slices.Contains(plan.all(), r.Self) {
		return nil, false
	}

	// The term must not be one that an appointment has taken (rule E2).
	term := max(at.Term+1, uint64(img.Appointment(r.Key).MinTerm(m.Self)))
	mv := &sleepMove{
		sleepPlan: plan, r: r, metadata: mp,
		change: &partition.VoterChange{From: at, Term: term, Leader: m.Self, Steps: plan.steps},
	}
	if len(plan.joining) == 0 {
		return mv, true
	}

	// An elected leader knows how to wait for room on a disk.
	size := p.Summary().Size
	lacksRoom := func(x partition.Replica) bool { return !m.Peers.Disk(x.Node).Fits(reserved + size) }
	if size > MaxSleepingLog || slices.ContainsFunc(plan.joining, lacksRoom) {
		return nil, false
	}
	var err error
	mv.log, err = p.CopyLog(at, MaxSleepingLog)
	return mv, err == nil
}

// works reports whether a replica's broker runs on that replica's disk, and is healthy.
func (m *SleepMover) works(img *meta.Image, x meta.Replica) bool {
	b := img.Brokers[x.Node]
	return b != nil && b.Incarnation == x.Incarnation && m.Peers.Alive(x.Node) && !m.Peers.Broker(x.Node).Sick()
}

// moveAll takes a batch through all rounds. A move drops out when any of its replicas refuses or does not answer.
func (m *SleepMover) moveAll(ctx context.Context, batch []*sleepMove) {
	// Until the vote, a failure has left no trace in a group, which can therefore wait for its turn to wake.
	version := m.checkTargets(ctx, batch)
	m.admitCopies(ctx, batch)
	m.round(ctx, methodPrepare, version, batch, (*sleepMove).all, (*sleepMove).prepareOrder)
	batch = m.dropFailed(batch, m.Sleeper.WakeInTurn)

	// Like an elected leader, this broker catches up with the metadata when it has the votes (rule L10).
	m.round(ctx, methodVote, 0, batch, (*sleepMove).all, func(mv *sleepMove, _ partition.Replica) sleepOrder {
		return sleepOrder{Change: mv.change}
	})
	m.checkTargets(ctx, batch)
	batch = m.dropFailed(batch, m.Sleeper.WakeNow)

	// A step is committed when all have stored it (rule L9). The new replicas come first, so that no quorum begins to
	// depend on one that has just failed.
	for step := 0; slices.ContainsFunc(batch, func(mv *sleepMove) bool { return step < len(mv.steps) }); step++ {
		for _, joining := range []bool{true, false} {
			storing := func(mv *sleepMove) []partition.Replica { return mv.storing(step, joining) }
			m.round(ctx, methodStore, 0, batch, storing, func(mv *sleepMove, _ partition.Replica) sleepOrder {
				return sleepOrder{Term: mv.change.Term, Step: step}
			})
		}
		batch = m.dropFailed(batch, m.Sleeper.WakeNow)
	}
	m.round(ctx, methodFinish, 0, batch, (*sleepMove).wanted, func(mv *sleepMove, _ partition.Replica) sleepOrder {
		return sleepOrder{Term: mv.change.Term}
	})
	m.report(ctx, m.dropFailed(batch, m.Sleeper.WakeNow))
}

// checkTargets fails the moves whose partitions have changed in the latest metadata, and returns its version.
func (m *SleepMover) checkTargets(ctx context.Context, batch []*sleepMove) (version uint64) {
	if len(batch) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	img, err := m.Metadata.LatestImage(ctx)
	if err != nil {
		for _, mv := range batch {
			mv.err = cmp.Or(mv.err, err)
		}
		return 0
	}
	for _, mv := range batch {
		if _, mp, ok := img.Lookup(mv.r.Key.Topic, mv.r.Key.Partition); !ok || mp.Epoch != mv.metadata.Epoch {
			mv.err = cmp.Or(mv.err, errTargetChanged)
		}
	}
	return img.Version
}

// admitCopies takes the copies that are throttled on this broker from its bucket.
func (m *SleepMover) admitCopies(ctx context.Context, batch []*sleepMove) {
	var waits sync.WaitGroup
	for _, mv := range batch {
		p := mv.r.Partition()
		if mv.log == nil || p == nil || !p.Config().LeaderThrottled.Has(mv.r.Key.Partition, m.Self) {
			continue
		}
		waits.Go(func() {
			if !m.Throttler.leader.admit(ctx, len(mv.joining)*mv.log.Size()) {
				mv.err = errThrottled
			}
		})
	}
	waits.Wait()
}

func (mv *sleepMove) prepareOrder(to partition.Replica) sleepOrder {
	o := sleepOrder{Change: mv.change, Epoch: mv.metadata.Epoch}
	if p := mv.r.Partition(); p != nil && slices.Contains(mv.joining, to) {
		o.Log, o.Throttled = mv.log, p.Config().FollowerThrottled.Has(mv.r.Key.Partition, to.Node)
	}
	return o
}

// round sends one request to each broker that has a chosen replica of a move that has not failed.
func (m *SleepMover) round(
	ctx context.Context, method sleepCall, version uint64, batch []*sleepMove,
	chosen func(*sleepMove) []partition.Replica, order func(*sleepMove, partition.Replica) sleepOrder,
) {
	orders, moves := map[int32][]sleepOrder{}, map[int32][]*sleepMove{}
	for _, mv := range batch {
		if mv.err != nil {
			continue
		}
		for _, x := range chosen(mv) {
			o := order(mv, x)
			o.Replica = x.ID
			orders[x.Node], moves[x.Node] = append(orders[x.Node], o), append(moves[x.Node], mv)
		}
	}
	if len(orders) == 0 {
		return
	}

	outcomes := work.CallAll(slices.Collect(maps.Keys(orders)), func(node int32) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, roundTimeout)
		defer cancel()
		return method.Call(ctx, m.Peers, node, sleepRequest{Version: version, Orders: orders[node]})
	})
	for _, o := range outcomes {
		for i, mv := range moves[o.Node] {
			if err := refusal(o, i); err != nil {
				mv.err = fmt.Errorf("%s at broker %d: %w", method.Name, o.Node, err)
			}
		}
	}
	_ = retry.Sleep(ctx, m.Timing.MemberPause) // the next round fails if ctx has ended
}

// refusal returns nil only if a broker has confirmed its order i.
func refusal(o work.Outcome[[]string], i int) error {
	switch {
	case o.Err != nil:
		return o.Err
	case i >= len(o.Result):
		return errors.New("the answer is incomplete")
	case o.Result[i] != "":
		return errors.New(o.Result[i])
	}
	return nil
}

// dropFailed wakes the groups whose moves have failed, and returns the other moves.
func (m *SleepMover) dropFailed(batch []*sleepMove, wake func(*replica.Local)) []*sleepMove {
	return slices.DeleteFunc(batch, func(mv *sleepMove) bool {
		if mv.err == nil {
			return false
		}
		m.Log.Debug("A partition wakes to change its members",
			"topic", mv.r.Topic, "partition", mv.r.Key.Partition, "err", mv.err)
		m.failed.Swap(mv.r, mv.change.From.Term)
		wake(mv.r)
		return true
	})
}

// report tells the controller of completed changes. If that fails, the stand-in begins again when its hold has ended.
func (m *SleepMover) report(ctx context.Context, batch []*sleepMove) {
	if len(batch) == 0 {
		return
	}
	var commands []meta.Command
	for _, mv := range batch {
		key, mp := mv.r.Key, mv.metadata
		report := meta.ReplicasRemoved{Topic: key.Topic, Partition: key.Partition, Epoch: mp.Epoch}
		if mp.Reassign != nil && len(mp.Reassign.Adding) > 0 {
			added := meta.ReplicasAdded(report)
			added.IDs = mp.Reassign.Adding
			commands = append(commands, added)
		}
		for _, r := range mp.Removing {
			report.IDs = append(report.IDs, r.ID)
		}
		commands = append(commands, report)
	}

	ctx, cancel := context.WithTimeout(ctx, timing.ChangeTimeout)
	defer cancel()
	m.Moved.Add(uint64(len(batch)))
	m.Log.Info("Changed the replicas of sleeping partitions", "partitions", len(batch))
	if err := cmp.Or(m.Metadata.Change(ctx, commands...)...); err != nil {
		m.Log.Debug("Reporting the replicas of sleeping partitions", "err", err)
	}
}
