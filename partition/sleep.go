package partition

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/stopwatch"
	"github.com/balsa-broker/balsa/segment"
)

// An idle replica sleeps: it has no Raft instance, goroutine or open file, and keeps what it has applied
// (docs/design/sleep.md). This file has the way into that state, and wake.go has the way out.

// Sleeper may be implemented by a StateMachine and by Shares.
type Sleeper interface {
	// MaySleep is called on an idle leader, without any lock of the partition. If it returns false, the partition stays
	// awake and asks again later.
	MaySleep() bool
}

// Shrinker may be implemented by a StateMachine and by Shares.
type Shrinker interface {
	// Shrink releases spare memory. It is called on every replica when the replica falls asleep.
	Shrink()
}

// SleepHost is the broker of a replica that may sleep. Except for Create, its methods must not block.
type SleepHost interface {
	// SleepAfter returns how long a leader must be idle before it sleeps. 0 means never.
	SleepAfter() time.Duration
	// MaySleep reports whether a group with these voters may fall asleep now.
	MaySleep(voters []Replica) bool
	// Alive reports whether the broker of another replica is alive and able to replicate.
	Alive(r Replica) bool
	// Failed reports whether another replica of the sleeping group is known to have failed.
	Failed(r Replica) bool
	// Wake asks the host to call Start soon, and then to start an election.
	Wake()
	// Confirm queues a question for the other voters' terms. The channel receives nil if a majority of the voters,
	// counting this replica, is in no later term than at.Term (rule L2). Otherwise it receives an error.
	Confirm(at *SleepPoint) <-chan error
	// SendQuestions sends the questions that Confirm has queued for any replica, in one request to each broker.
	SendQuestions()
	// Create calls build, which writes the first files of the replica. On success the directory is durable and
	// complete. After a failure or a crash it is absent.
	Create(build func() error) error

	// Slept, Started and Resumed are called in order. Slept reports that the replica has fallen asleep, and Started
	// that it runs Raft again. Resumed reports that a stand-in has won the election.
	Slept(at *SleepPoint)
	Started()
	Resumed(p *Partition, epoch int32)
	// Stopped reports that the replica has failed (see Partition.Err).
	Stopped()
}

// The phases of a replica.
const (
	phaseRunning  int32 = iota // Raft runs
	phaseStopping              // Raft is being stopped
	phaseAsleep
)

// sleepState is the state of sleeping and waking.
type sleepState struct {
	// mu serializes the changes of the phase. While the replica sleeps, its holder takes the place of the loop.
	mu iolock.Mutex

	// These fields change with Partition.mu held, and may be read without it.
	phase atomic.Int32
	// held is set while this replica serves as the leader without being Raft's leader: it is a stand-in. Proposals are
	// then accepted, but held until it has won an election.
	held atomic.Bool

	point     atomic.Pointer[SleepPoint]  // where the replica last slept, or nil
	presumed  atomic.Pointer[presumption] // nil unless the current leadership includes a sleep
	unwritten atomic.Bool                 // the replica has no directory yet
	creating  stopwatch.Watch             // times the creation of the directory
	starting  atomic.Bool                 // Start is running
	early     atomic.Bool                 // see SleepEarly
	idleSince atomic.Int64                // when the loop first saw the log end at idleIndex, in Unix ns

	// firstSleep is the term since which every election up to point was a wake. It is 0 until the replica falls asleep.
	firstSleep atomic.Uint64

	// Guarded by Partition.mu.
	told       *SleepPoint // the point at which this follower should fall asleep
	polledTerm uint64      // the term of the last entry at polledAt; see Polled
	polledAt   time.Time
	electingAt time.Time // when the replica started, or ElectionContinues was last called

	// Owned by the loop.
	idleIndex uint64
}

const (
	// minEarlyIdle is how long a leader must be idle before SleepEarly takes effect.
	minEarlyIdle = time.Second
	// minSleepRetry is the shortest pause after an idle leader could not fall asleep.
	minSleepRetry = 10 * time.Millisecond
	// maxSleepReplay is the amount of log, in bytes, above which a replica writes a checkpoint when it falls asleep. A
	// replay of less takes about as long as the syncs of a checkpoint.
	maxSleepReplay = 1 << 20
)

// Asleep reports whether the replica sleeps. It also reports true for a stand-in that is being woken, until that
// replica has won the election.
func (p *Partition) Asleep() bool { return p.sleep.held.Load() || p.sleep.phase.Load() != phaseRunning }

// Sleeping returns the point at which the replica sleeps, or nil if its Raft instance runs. The replica has the log up
// to that point only if the point counts it as in sync.
func (p *Partition) Sleeping() *SleepPoint {
	if p.sleep.phase.Load() != phaseAsleep {
		return nil
	}
	return p.sleep.point.Load()
}

// SleptIn reports whether the replica has slept in the given epoch, so that the epoch has no elected leader any more.
func (p *Partition) SleptIn(epoch int32) bool {
	at := p.sleep.point.Load()
	return at != nil && at.Term == uint64(epoch)
}

// IdleSince returns when the log of a running replica last grew. The time is up to a second late.
func (p *Partition) IdleSince() time.Time { return time.Unix(0, p.sleep.idleSince.Load()) }

// SleepEarly makes an idle leader fall asleep without waiting for SleepHost.SleepAfter. The next append cancels it. The
// result is false if it was already requested.
func (p *Partition) SleepEarly() bool {
	if p.sleep.early.Swap(true) {
		return false
	}
	p.wakeLoop()
	return true
}

// FollowToSleep tells a running follower that the leader has fallen asleep at a point. The follower falls asleep too
// if its term matches the point, and its log does too or cannot for lack of disk space. It does not block.
func (p *Partition) FollowToSleep(at *SleepPoint) {
	p.mu.Lock()
	p.sleep.told = at
	p.mu.Unlock()
	p.wakeLoop()
}

// Polled tells the replica that another voter has asked for its state. If that voter is this replica's leader, or if
// there is no leader, a request for a vote may follow. For a while, the replica then does not fall asleep at the
// present end of its log, because a sleeping replica does not vote. The result is false if the replica already sleeps
// or is falling asleep.
func (p *Partition) Polled(by Replica) (running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.Raft()
	if r == nil || p.sleep.phase.Load() != phaseRunning {
		return false
	}
	if _, leader := r.LeaderWithID(); leader == "" || leader == by.ServerID() {
		p.sleep.polledTerm, _ = p.log.Term(p.log.LastIndex())
		if p.lacksRejected() {
			p.sleep.polledTerm = r.CurrentTerm()
		}
		p.sleep.polledAt = time.Now()
	}
	return true
}

// sleepIfDue is called by the loop, which must end if the replica has fallen asleep. Otherwise the result wait is the
// time until the next call.
func (p *Partition) sleepIfDue() (wait time.Duration, asleep bool) {
	if p.o.Host == nil || p.failed() != nil {
		return reconcileEvery, false
	}
	now := time.Now()
	if last := p.log.LastIndex(); last != p.sleep.idleIndex {
		p.sleep.idleIndex = last
		p.sleep.idleSince.Store(now.UnixNano())
		p.sleep.early.Store(false)
	}
	if epoch, leads := p.Leading(); leads {
		return p.sleepAsLeader(uint64(epoch), now.Sub(p.IdleSince()))
	}
	p.mu.Lock()
	if at := p.sleep.told; at != nil && (!p.maySleepAt(at) || p.Raft().CurrentTerm() != at.Term) {
		p.sleep.told = nil
	}
	at := p.sleep.told
	wait = p.pollWaitLocked(at)
	p.mu.Unlock()
	switch {
	case at == nil:
		return reconcileEvery, false
	case wait > 0:
		return wait, false
	}
	return fenceEvery, p.fallAsleep(at, false)
}

// maySleepAt reports whether the log allows this replica to sleep at a point. A follower that rejects records sleeps
// with a shorter log, if the point does not count it as in sync.
func (p *Partition) maySleepAt(at *SleepPoint) bool {
	return p.endsAt(at) || (p.lacksRejected() && !at.IsInSync(p.o.Self))
}

// pollWaitLocked returns how long a poll still keeps this follower from falling asleep at a point, which may be nil.
func (p *Partition) pollWaitLocked(at *SleepPoint) time.Duration {
	if at == nil || p.sleep.polledTerm < at.Term {
		return 0
	}
	return p.o.Timing.Lease - time.Since(p.sleep.polledAt)
}

func (p *Partition) sleepAsLeader(term uint64, idle time.Duration) (wait time.Duration, asleep bool) {
	after := p.o.Host.SleepAfter()
	if after <= 0 || p.sleep.held.Load() {
		return reconcileEvery, false
	}
	if p.sleep.early.Load() {
		after = min(after, minEarlyIdle)
	}
	if idle < after {
		return after - idle, false
	}
	at := p.idlePoint(term)
	return max(idle/4, minSleepRetry), at != nil && p.fallAsleep(at, true)
}

// idlePoint returns the point at which this leader may fall asleep, or nil if the group still has work to do.
func (p *Partition) idlePoint(term uint64) *SleepPoint {
	last := p.sleep.idleIndex
	voters, learners := p.members()
	if p.Committed() < last || len(learners) > 0 || len(voters) > maxSleepVoters || !p.o.Host.MaySleep(voters) {
		return nil
	}
	at := &SleepPoint{Term: term, Index: last, Leader: p.o.Self.Node, Voters: slices.Clip(voters)}
	for i, v := range voters {
		_, match, _ := p.o.ReplicaLag(v)
		switch {
		case v == p.o.Self || match >= last:
			at.InSync |= 1 << i
		case p.rejectsForSpace(v): // it wakes the group when it has space
		case p.o.Host.Alive(v):
			return nil // the follower is catching up, or has failed and must be replaced (rule L6)
		}
	}
	if p.life.proposing.Load() || (p.deletesSettled() && p.log.EndsWithin(p.LogStart(), p.ledgerStart())) {
		return nil
	}
	for _, rider := range []any{p.o.Machine, p.o.Shares} {
		if s, ok := rider.(Sleeper); ok && !s.MaySleep() {
			return nil
		}
	}
	return at
}

// fallAsleep stops Raft at a point, and reports whether the replica now sleeps. A leader stays the serving leader, as a
// stand-in.
func (p *Partition) fallAsleep(at *SleepPoint, leads bool) bool {
	p.sleep.mu.Lock()
	defer p.sleep.mu.Unlock()
	if !p.beginStopping(at, leads) {
		return false
	}
	// A Raft instance never resumes the leadership of an earlier instance, so the term is over now (rule L1).
	g := p.group.Load()
	g.stop()
	if g.raft.CurrentTerm() != at.Term || !p.maySleepAt(at) { // a vote or a change of members came first
		p.setLeaderTerm(0)
		if err := p.startRaft(); err != nil {
			p.failStop(err)
		}
		p.setPhase(phaseRunning)
		return false
	}
	p.noteSleep(at)
	p.sleep.point.Store(at)
	if leads {
		p.sleep.presumed.Store(&presumption{at: at})
	}
	p.group.Store(nil)
	if err := p.rest(at); err != nil {
		p.failStop(fmt.Errorf("fall asleep at entry %d: %w", at.Index, err))
	}
	p.setPhase(phaseAsleep)
	p.o.Host.Slept(at)
	return true
}

// beginStopping enters phaseStopping, unless the replica has become busy.
func (p *Partition) beginStopping(at *SleepPoint, leads bool) bool {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.verify.mu.Lock()
	defer p.verify.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &p.leader
	switch {
	case p.isClosing() || p.restart != nil || p.verify.running != nil || !p.maySleepAt(at):
		return false
	case leads && (l.term != at.Term || l.paused || l.broken || len(l.inflight)+len(l.awaitingISR) > 0):
		return false
	case !leads && (l.term != 0 || p.pollWaitLocked(at) > 0):
		return false
	}
	l.inflight, l.awaitingISR, p.sleep.told = nil, nil, nil
	p.sleep.held.Store(leads)
	p.sleep.phase.Store(phaseStopping)
	return true
}

func (p *Partition) setPhase(phase int32) {
	p.mu.Lock()
	p.sleep.phase.Store(phase)
	p.mu.Unlock()
	p.notifyChanged()
}

// rest applies the whole log, makes it durable, and then saves the point (rule L3). Raft must be stopped. A follower
// that lacks entries neither applies nor saves anything, because the end of its log may not be committed.
func (p *Partition) rest(at *SleepPoint) error {
	complete := p.endsAt(at)
	if complete {
		if err := p.applyUpTo(at.Index); err != nil {
			return err
		}
	}
	if err := p.releaseFiles(); err != nil {
		return err
	}
	p.saveMark(false)
	p.loop.markSyncing = false
	if complete {
		if err := p.o.Votes.Set([]byte(keyAsleep), at.Append([]byte{asleepVersion})); err != nil {
			return err
		}
	}
	p.store.reserve.rejected.Store(nil)
	p.store.stalledEntry.Store(nil)
	p.store.mu.Lock()
	p.store.scratch = nil
	p.store.mu.Unlock()
	p.acks.forget()
	p.shrink()
	return nil
}

// applyUpTo applies the committed entries that Raft has not passed to the FSM. A follower learns of the last commit
// only with a delay. If a restart would have much to replay, applyUpTo also writes a checkpoint.
func (p *Partition) applyUpTo(index uint64) error {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if p.applied.Load() < index {
		if err := p.replay(index); err != nil {
			return err
		}
	}
	if err := p.log.Sync(); err != nil {
		return err
	}
	if n, err := p.log.SizeFrom(p.captured.index + 1); err == nil && n > maxSleepReplay && p.worthCapture() {
		p.writeCapture(index)
	}
	if id, changed := p.dropEmptyOK(); changed {
		return writeIdentity(p.o.FS, p.o.Dir, id)
	}
	return nil
}

// releaseFiles deletes the segments below the log start, and closes the log's files.
func (p *Partition) releaseFiles() error {
	for start := int64(-1); start != p.fileStart.Load(); {
		start = p.fileStart.Load()
		p.deleteSegments()
	}
	err := p.log.Suspend()
	if err != nil && !errors.Is(err, segment.ErrFailed) && p.log.Durable(p.log.LastIndex()) {
		// Only the record of a clean shutdown is missing, for example on a full disk.
		p.logger.Warn("cannot record that the log is complete", "error", err)
		return nil
	}
	return err
}

func (p *Partition) shrink() {
	for _, rider := range []any{p.o.Machine, p.o.Shares} {
		if s, ok := rider.(Shrinker); ok {
			s.Shrink()
		}
	}
}
