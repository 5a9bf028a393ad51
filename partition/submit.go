package partition

import (
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// This file decides whether the leader accepts a proposal. rounds.go passes the accepted ones to Raft.

// submit waits for capacity, assigns the proposal a ticket (its sequence number), and submits it to Raft. It gives up
// when the channel stop is closed.
func (p *Partition) submit(o *proposal, timeout time.Duration, stop <-chan struct{}) *Pending {
	p.traffic.Written.Add(int64(len(o.data)))
	return p.engine.submit(o, timeout, stop)
}

// submit repeats trySubmit until the proposal is accepted, is answered, or has waited too long for capacity.
func (e raftEngine) submit(o *proposal, timeout time.Duration, stop <-chan struct{}) *Pending {
	p := e.p
	o.since = time.Now()
	o.deadline = o.since.Add(timeout)
	w := &Pending{done: make(chan struct{})}

	var timer *time.Timer // created at the first wait, which most proposals never reach
	for {
		select {
		case <-stop:
			return failedPending(ErrOverloaded)
		default:
		}

		// After an error, Raft has not received the proposal. Only a confirmed leader may report a final error.
		room, err := p.trySubmit(o, w)
		if isFinal(err) {
			go p.completeAfterVerify(w, err, o.deadline)
			return w
		}
		if err != nil {
			return failedPending(err)
		}
		if room == nil {
			return w
		}

		// Wait for capacity. The next attempt repeats all checks, because the leadership or the producer may change.
		left := time.Until(o.deadline)
		if left <= 0 || p.crowdsOthersOut(o) {
			return failedPending(ErrOverloaded)
		}
		if timer == nil {
			timer = time.NewTimer(left)
			defer timer.Stop()
		}
		timer.Reset(min(left, stallTime/4))
		select {
		case <-room:
		case <-timer.C:
		case <-stop:
		case <-p.life.closing:
			return failedPending(ErrClosed)
		}
	}
}

// stallTime is how long a partition may commit nothing before it counts as stalled.
const stallTime = 2 * time.Second

// crowdsOthersOut reports whether a client's batch would wait for a stalled partition in memory that others need.
func (p *Partition) crowdsOthersOut(o *proposal) bool {
	if o.ticket.kind != kindBatch || o.inEpoch >= 0 || o.mirror != nil {
		return false
	}
	if !p.o.Memory.Produce.Crowded() && !p.o.Memory.Forwarded.Crowded() {
		return false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pipeline.stalledFor(stallTime)
}

// trySubmit makes one attempt to submit o. If there is no capacity, it returns a channel that is closed when the caller
// should try again. If both results are nil, w will be completed, with the outcome of o or of the entry that o repeats.
func (p *Partition) trySubmit(o *proposal, w *Pending) (room <-chan struct{}, err error) {
	// appendMu is held until Raft has the round, so that proposals reach Raft in the order of their tickets.
	p.appendMu.Lock()
	defer p.appendMu.Unlock()

	// Raft may block, and its goroutines need mu to make progress, so nothing is submitted under mu.
	round, held, room, err := p.enqueue(o, w)
	if held {
		p.sleep.requestWake()
	}
	p.submitRound(round)
	return room, err
}

// enqueue is the part of trySubmit that needs mu. It also returns the round to submit now, if there is one, and whether
// o is held until the group has woken. appendMu must be held.
func (p *Partition) enqueue(o *proposal, w *Pending) (round []*proposal, held bool, room <-chan struct{}, err error) {
	// Check the proposal and put it in flight under one lock, so that the checks still hold when it gets its ticket.
	// The unlock is deferred, so that a test can still close the replica after a violated invariant.
	p.mu.Lock()
	defer p.mu.Unlock()
	accepted, room, err := p.tryAccept(o, w)
	if !accepted {
		return nil, false, room, err
	}

	// A sleeping group has no Raft leader. The proposal stays in flight, and resume submits it after the election.
	if p.sleep.standsIn() {
		return nil, true, nil, nil
	}

	// The waiting proposals are due, unless the Scheduler defers them to takeTurn.
	return p.dueRound(), false, nil, nil
}

// tryAccept puts o in flight if it is valid, is new and fits. Otherwise its other results are those of trySubmit.
// appendMu and mu must be held.
func (p *Partition) tryAccept(o *proposal, w *Pending) (accepted bool, room <-chan struct{}, err error) {
	if err := p.checkLeadership(o); err != nil {
		return false, nil, err
	}

	// Only its mirror writes to a mirrored partition. A coordinator's marker is redundant there, and is only answered.
	if v := p.mirror.checkWriter(o); v.err != nil || v.done {
		p.answerDuplicate(v, o, w)
		return false, nil, v.err
	}

	if err := p.checkFirstWrite(o); err != nil {
		return false, nil, err
	}

	// Check the producer before the capacity, because a duplicate or a rejected batch needs none.
	st, v := p.checkProducer(o)
	if !v.isNew() {
		p.answerDuplicate(v, o, w)
		if errors.Is(v.err, ErrNoRoom) || errors.Is(v.err, ErrOverloaded) {
			p.wakeup.signal() // the loop expires producers
		}
		return false, nil, v.err
	}

	// The caller waits during a leadership transfer, and while too much is in flight.
	if p.leadership.isPaused() || !p.fits(o) {
		return false, p.pipeline.capacityChanged(), nil
	}

	// From here on, only the functions in inflight.go end the proposal. A timeout ends only the caller's wait.
	p.track(o, st)
	p.await(o, w)
	return true, nil, nil
}

// checkLeadership returns an error unless this replica may log o as the leader. mu must be held.
func (p *Partition) checkLeadership(o *proposal) error {
	if err := p.servingLocked(); err != nil {
		return err
	}

	// A recovery continues the partition from another replica's log, so the entry would be lost (safety rule 13).
	if p.o.Overruled.Load() {
		return ErrLeaderNotReady
	}

	// The topic is about to be deleted, on the condition that it is empty.
	if p.isSealed(o) {
		return ErrLeaderNotReady
	}

	// The log has rejected an earlier proposal, and rejects the rest of its ticket epoch (safety rule 15).
	if p.pipeline.isBroken() {
		return ErrNotLeader
	}

	// A proposal or a transaction guard that was made under one leadership is not valid under the next.
	term := p.leadership.currentTerm()
	if (o.inEpoch >= 0 && !p.continues(uint64(o.inEpoch), term)) ||
		(o.guard.term != 0 && !p.continues(o.guard.term, term)) {
		return ErrNotLeader
	}
	return nil
}

// track puts o in flight. mu must have been held since checkProducer returned st.
func (p *Partition) track(o *proposal, st *producer) {
	p.leadership.checkAccepts()
	p.pipeline.add(o, p.leadership.currentTerm())

	// The proposal uses the broker's memory until untrack releases it.
	o.owner = p.o.Memory.Appends.OwnerOf(p.o.TopicID)
	o.owner.Add(int64(len(o.data)))

	// The checks of later proposals must take this one into account before it is applied.
	if o.mirror != nil && o.mirror.role.changesWriter() {
		p.mirror.writerChange = o
	}
	if o.producerID >= 0 {
		st = p.producers.admit(o, st, p.o.Now().UnixMilli())
		p.producers.track(o, st)
		p.producers.checkInflight(o.producerID, &p.pipeline)
	}
}

// checkProducer checks a batch or marker against the state of its producer, which it also returns. The state is nil if
// the producer is unknown, or if o has no producer. These checks make appends idempotent, both in replicated and in
// in-memory partitions. A valid marker invalidates the producer's guards. mu must be held.
func (p *Partition) checkProducer(o *proposal) (st *producer, v checkResult) {
	if o.producerID < 0 {
		return nil, v
	}
	st, v = p.producers.check(o, p.continues(o.guard.term, p.leadership.currentTerm()))

	// A marker needs no room, because a transaction must be able to end.
	if v.isNew() && st == nil && o.marker == nil {
		v.err = p.checkProducerRoom(o)
	}
	return st, v
}

// fits reports whether the in-flight limits leave room for o. mu must be held.
func (p *Partition) fits(o *proposal) bool {
	// The commands of ProposeIn have slots of their own, so that batches cannot keep them out.
	if o.ticket.kind == kindCommand && o.inEpoch >= 0 {
		return p.pipeline.count() < maxInflight+commandSlots
	}

	// Beyond its topic's share, a partition waits only for its own entries, so a slow one cannot stop the others.
	limit := p.o.MaxInflightBytes
	if pool := &p.o.Memory.Appends; pool.Crowded() && !pool.OwnerOf(p.o.TopicID).Admits(int64(len(o.data))) {
		limit = min(limit, memory.Small)
	}

	return p.pipeline.count() < maxInflight && p.pipeline.fitsBytes(len(o.data), limit)
}

// await adds a waiter with its own timeout. mu must be held.
func (p *Partition) await(o *proposal, w *Pending) {
	w.timer = time.AfterFunc(time.Until(o.deadline), func() {
		err := ErrTimedOut
		if o.committed.Load() {
			err = ErrNotEnoughAfterAppend
		}
		w.expire(p.noAppend(err))
	})
	o.waiters = append(o.waiters, w)
}

// answerDuplicate answers a duplicate batch. If the original batch is in flight, the duplicate shares its outcome. If
// the original is applied, the duplicate gets the original's offset. mu must be held.
func (p *Partition) answerDuplicate(v checkResult, o *proposal, w *Pending) {
	switch {
	case v.dup != nil: // the duplicate keeps its own timeout
		v.dup.waiters = append(v.dup.waiters, w)
		w.timer = time.AfterFunc(time.Until(o.deadline), func() { w.expire(p.noAppend(ErrTimedOut)) })

	case v.done: // a redundant marker
		go p.completeAfterVerify(w, nil, o.deadline)

	case v.applied != nil:
		o.result = v.applied.result(p.LogStart())
		// While the group sleeps, every replica that counts as in sync has the whole log.
		if o.minReplicas == 0 || p.sleep.standsIn() {
			w.complete(o.result)
			return
		}

		// Wait for min.insync.replicas. The original's index is not remembered, but is at most the applied index.
		// The wait has a proposal of its own, which does not keep the batch in memory.
		late := &proposal{
			inEpoch: o.inEpoch, minReplicas: o.minReplicas, index: p.applied.Load(), deadline: o.deadline,
			result: o.result,
		}
		late.committed.Store(true)
		w.noteCommit(markCommitted)
		p.await(late, w)
		p.pipeline.awaitISR(late)
		p.wakeup.signal()
	}
}

// isFinal reports whether a client treats err as the final verdict on its producer. A stale leader must not return such
// an error: a client that is wrongly told of a sequence gap starts a new epoch and resends batches that are already in
// the log.
func isFinal(err error) bool {
	if errors.Is(err, ErrUnknownProducer) {
		return false
	}
	return errors.Is(err, ErrOutOfOrderSequence) || errors.Is(err, ErrDuplicateSequence) ||
		errors.Is(err, ErrProducerFenced) || errors.Is(err, ErrInvalidTxnState) ||
		errors.Is(err, ErrCoordinatorFenced) || errors.Is(err, ErrUnknownCoordinator)
}

// completeAfterVerify completes w with err after a majority has confirmed that this replica still leads. err is a final
// error (see isFinal), or nil for a redundant transaction marker. A stale leader does not know what its successor has
// stored or fenced (safety rule 16).
func (p *Partition) completeAfterVerify(w *Pending, err error, deadline time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	if stale := p.VerifyLeader(ctx); stale != nil {
		err = stale
	}
	w.complete(p.noAppend(rejected(err)))
}
