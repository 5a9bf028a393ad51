package partition

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/segment"
)

// Intervals and limits of the loop. An idle partition wakes once every reconcileEvery.
const (
	reconcileEvery = 10 * time.Second
	markEvery      = 5 * time.Second        // Kafka's replica.high.watermark.checkpoint.interval.ms
	markSoonEvery  = time.Second            // replaces markEvery with flush.policy=replicated, to detect crash losses
	markSyncEvery  = 10 * time.Second       // how often the high watermark is synced with flush.policy=replicated
	fenceEvery     = 200 * time.Millisecond // retry interval for a barrier entry (kindFence) that Raft has dropped
	stuckAfter     = time.Second            // an append that is not stored after this long is checked with a barrier entry
	isrPoll        = 5 * time.Millisecond
	expiryEvery    = 10 * time.Minute
	expireAtOnce   = 1000
	retryWindow    = 5 * time.Minute // how long librdkafka retries a batch by default
	// The MaxProducers/keptIdleShare most recently used producers never expire by age, because an expired producer has
	// to send its next batch twice (see Sender).
	keptIdleShare = 100
)

func (p *Partition) wakeLoop() {
	select {
	case p.wakeup.now <- struct{}{}:
	default:
	}
}

// wakeLoopSoon makes the loop check the in-flight proposals and the high watermark file within a second. Calls in that
// time share one wakeup: most partitions get only an occasional batch, and a wakeup costs more than the batch.
func (p *Partition) wakeLoopSoon() {
	if !p.wakeup.scheduled.Swap(true) {
		p.wakeup.timer.Reset(stuckAfter)
	}
}

// run is the loop, the partition's own goroutine. It handles leadership changes, housekeeping and restarts. It examines
// the current state instead of receiving events, so it cannot miss one. It ends when the replica falls asleep.
func (p *Partition) run() {
	timer := time.NewTimer(reconcileEvery)
	defer timer.Stop()
	for {
		next := p.step()
		wait, asleep := p.sleepIfDue()
		if asleep {
			return
		}
		timer.Reset(min(next, wait))
		select {
		case <-p.wakeup.now:
		case <-timer.C:
		case <-p.life.closing:
			p.setLeaderTerm(0)
			return
		}
	}
}

// step does the work that is due, and returns the time until the next step.
func (p *Partition) step() time.Duration {
	next := reconcileEvery
	soon := func(d time.Duration) { next = min(next, max(d, time.Millisecond)) }
	p.restartIfAsked()
	if wait := p.awaitElection(); wait > 0 {
		return wait
	}
	p.setLeaderTerm(leadingTerm(p.Raft()))
	if p.failed() != nil {
		return next
	}
	now := time.Now()
	p.followPolicy()
	if p.applied.Load() != p.loop.mark.last.index {
		if d := p.loop.markDue.Sub(now); d > 0 {
			soon(d)
		} else {
			p.saveMark(false)
			p.loop.markDue = now.Add(markEvery)
			if !p.loop.fsynced {
				p.loop.markDue, p.loop.markSyncing = now.Add(markSoonEvery), true
			}
		}
	}
	if p.loop.markSyncing {
		if d := p.loop.markSyncDue.Sub(now); d > 0 {
			soon(d)
		} else {
			p.loop.markSyncing = false
			p.saveMark(true)
			p.loop.markSyncDue = now.Add(markSyncEvery)
		}
	}
	if d, due := p.fenceWanted(now); due {
		p.sendFence()
		soon(fenceEvery)
	} else if d > 0 {
		soon(d)
	}
	if p.completeAwaitingISR(now) {
		soon(isrPoll)
	}
	p.retrySave(now)
	p.requestRetention()
	p.fillSegment()
	p.deleteSegments()
	p.expireProducers(now)
	return next
}

// leadingTerm returns the term in which r leads, or 0. It reads the term both before and after reading r.State(). Terms
// never decrease, so equal terms prove that the state belongs to that term.
func leadingTerm(r *raft.Raft) uint64 {
	before := r.CurrentTerm()
	if r.State() != raft.Leader || r.CurrentTerm() != before {
		return 0
	}
	return before
}

// setLeaderTerm records the term in which this replica leads (0: none), and reports changes to OnLeader in order.
func (p *Partition) setLeaderTerm(term uint64) {
	if p.failed() != nil {
		term = 0
	}
	p.mu.Lock()
	if p.leader.term != 0 && p.leader.term != term {
		p.leading.Store(-1)
		p.leader.term, p.leader.ready, p.leader.paused, p.leader.refence = 0, false, false, false
		p.sleep.held.Store(false)
		p.sleep.presumed.Store(nil)
		cause := ErrNotLeader
		if p.failed() != nil { // the loop may get here before failStop has answered the proposals
			cause = ErrStorage
		}
		p.failInflight(func(*proposal) bool { return true }, cause)
		late := p.leader.awaitingISR
		p.leader.awaitingISR = nil
		for _, o := range late {
			o.result.Err, o.result.BaseOffset = ErrNotLeader, -1
			o.complete()
		}
		p.newEpoch()
	}
	if term != 0 && p.leader.term == 0 {
		p.beginLeadership(term)
	}
	serve := p.leader.term != 0 && p.leader.ready
	p.mu.Unlock()
	if p.loop.announced && (!serve || uint64(p.loop.announcedEpoch) != term) {
		p.loop.announced = false
		p.notifyChanged()
		p.o.OnLeader(p, false, p.loop.announcedEpoch)
	}
	if serve && !p.loop.announced {
		p.loop.announced, p.loop.announcedEpoch = true, int32(term)
		p.leading.Store(int32(term))
		p.notifyChanged()
		p.o.OnLeader(p, true, int32(term))
	}
}

// beginLeadership records that this replica leads in the given term. mu must be held.
func (p *Partition) beginLeadership(term uint64) {
	p.leader.term = term
	p.firstTerm.Store(term)
	p.leader.fenceSent = time.Time{}
	p.leader.since = p.o.Now().UnixMilli()
	p.newEpoch()
}

// fenceWanted reports whether a fence (an empty barrier entry) is due now, or else how long to wait before checking
// again. A fence is needed in four cases. A new leader must apply a fence before it serves. After a failed leadership
// transfer, a fence shows that Raft accepts entries again. If appends have not reached the log, a fence shows whether
// Raft has dropped them. If replication was interrupted while writes wait, a fence makes Raft send again.
func (p *Partition) fenceWanted(now time.Time) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader.term == 0 || p.leader.broken {
		return 0, false
	}
	// The disk is stalled. A new entry would only wait too, and Raft blocks once its queue is full.
	if p.store.storing.Longer(stuckAfter) {
		return stuckAfter, false
	}
	if p.wakeup.resume.Swap(false) && len(p.leader.inflight)+len(p.leader.awaitingISR) > 0 {
		return 0, true
	}
	wait, every := time.Duration(0), fenceEvery
	inRaft, _ := p.leader.split()
	switch {
	// Retry less and less often: the new leader may be waiting until a majority has disk space, and every attempt adds
	// an entry to the log, which a slow follower must sync.
	case !p.leader.ready:
		led := time.Duration(p.o.Now().UnixMilli()-p.leader.since) * time.Millisecond
		every = min(max(led/2, fenceEvery), reconcileEvery)
	case p.leader.refence:
	case len(inRaft) > 0 && p.leader.storedTickets <= inRaft[len(inRaft)-1].ticket.n:
		// The oldest append that was not stored.
		i, _ := slices.BinarySearchFunc(p.leader.inflight, p.leader.storedTickets, func(o *proposal, n uint64) int {
			return cmp.Compare(o.ticket.n, n)
		})
		wait = p.leader.inflight[i].since.Add(stuckAfter).Sub(now)
	case len(p.leader.inflight) > 0:
		return stuckAfter, false
	default:
		return 0, false
	}
	wait = max(wait, p.leader.fenceSent.Add(every).Sub(now))
	return wait, wait <= 0
}

// sendFence submits a fence (an empty barrier entry) to Raft, after all proposals that Raft has received.
func (p *Partition) sendFence() {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.mu.Lock()
	t := ticket{kind: kindFence, term: p.leader.term, epoch: p.leader.epoch, n: p.leader.submittedTickets}
	p.leader.fenceSent = time.Now()
	p.mu.Unlock()
	if t.term != 0 {
		p.Raft().ApplyLog(raft.Log{Extensions: t.put(new([ticketSize]byte))}, fenceEvery)
	}
}

// fenceApplied marks the leader as ready, and resumes appends after a failed transfer. mu must be held.
func (p *Partition) fenceApplied(t ticket) {
	if t.term != p.leader.term || t.epoch != p.leader.epoch {
		return
	}
	p.leader.ready = true
	if p.leader.refence {
		p.leader.refence, p.leader.paused = false, false
		p.signalCapacity()
	}
}

// completeAwaitingISR completes each committed proposal that min.insync.replicas replicas have stored, or that can no
// longer reach that number in time. It reports whether any proposals are still waiting.
func (p *Partition) completeAwaitingISR(now time.Time) bool {
	p.mu.Lock()
	late := p.leader.awaitingISR
	p.leader.awaitingISR = nil
	p.mu.Unlock()
	var wait []*proposal
	for _, o := range late {
		switch {
		case p.replicasWith(o.index) >= o.minReplicas:
			o.complete()
		case now.After(o.deadline) || p.inSyncCount() < o.minReplicas:
			// A coordinator's write succeeds regardless: it is committed, so the next leader has it too.
			if o.inEpoch < 0 {
				o.result.Err = ErrNotEnoughAfterAppend
			}
			o.complete()
		default:
			wait = append(wait, o)
		}
	}
	if len(wait) == 0 {
		return false
	}
	p.mu.Lock()
	p.leader.awaitingISR = append(wait, p.leader.awaitingISR...)
	p.mu.Unlock()
	return true
}

// followPolicy syncs the existing entries after a switch to flush.policy=fsync, without waiting for an append.
func (p *Partition) followPolicy() {
	fsync := p.o.Config().Fsync
	if fsync && !p.loop.fsynced {
		if err := p.log.ApplyPolicy(); err != nil {
			p.logger.Warn("cannot sync what was appended under flush.policy replicated", "error", err)
			return
		}
	}
	p.loop.fsynced = fsync
}

func (p *Partition) saveMark(sync bool) {
	if err := p.writeMark(sync); err != nil {
		p.logger.Warn("cannot write the high watermark", "error", err)
	}
}

// writeMark writes the applied index and the high watermark to the high watermark file.
func (p *Partition) writeMark(sync bool) error {
	index := p.applied.Load()
	term, ok := p.log.Term(index)
	if index == 0 || !ok {
		return nil
	}
	k := hwMark{index: index, term: term, durable: p.log.Durable(index), offset: p.HighWatermark()}
	if t := p.log.Flushed(); !t.IsZero() {
		k.flushed = t.UnixMilli()
	}
	return p.loop.mark.write(k, sync)
}

// deleteSegments deletes a limited number of segments below the log start. The first remaining segment must have a
// durable checkpoint directly before it (safety rule 19).
func (p *Partition) deleteSegments() {
	if to, _ := p.deletableUpTo(); to < 0 {
		return
	}
	p.ckptMu.Lock() // keeps the checkpoint for the new log start from being removed meanwhile
	defer p.ckptMu.Unlock()
	to, first := p.deletableUpTo()
	if to < 0 || p.deletionHeld() {
		return
	}
	p.store.mu.Lock()
	err := p.failed()
	if err == nil {
		err = p.log.AdvanceStart(to, first)
	}
	p.store.mu.Unlock()
	p.fileStart.Store(p.log.StartOffset())
	p.watches.mark()
	if errors.Is(err, segment.ErrFailed) {
		p.failStop(err) // the files may still begin at the old start, so no checkpoint may be removed
	}
	if errors.Is(err, segment.ErrMoved) {
		return // a later step retries
	}
	if err != nil {
		p.logger.Error("cannot delete segments below the log start", "offset", to, "error", err)
		return
	}
	p.prune()
	p.logger.Debug("segments deleted", "offset", to, "first", p.log.FirstIndex())
	p.wakeLoop()
}

// FollowStart allows deleting segments below the leader's log start. A follower that rejects records for lack of disk
// space (Options.DiskReserved) may never receive the command that moves the log start, because the command follows
// those records. The offset is capped at the end of the applied records, because a recovery that chooses this log
// assigns the later offsets to new records.
func (p *Partition) FollowStart(offset int64) {
	p.mu.Lock()
	offset = min(offset, p.state.next)
	p.mu.Unlock()
	if offset > p.leaderStart.Load() {
		p.leaderStart.Store(offset)
		p.wakeLoop()
	}
}

// deletableUpTo returns the offset below which segments may be deleted now, and the log's first index after that
// deletion. The offset is -1 if no segment may be deleted.
func (p *Partition) deletableUpTo() (to int64, first uint64) {
	start := max(p.logStart.Load(), p.leaderStart.Load(), p.evictedBelow())
	const step = 16
	to = -1
	if start <= p.fileStart.Load() || !p.log.Expired(start) {
		return to, 0
	}
	segments := p.log.Segments()
	p.mu.Lock()
	for i := 1; i < len(segments) && segments[i].BaseOffset <= start && (i <= step || to < 0); i++ {
		// Find the first segment that remains. A segment without records is deleted with its predecessor.
		k := i
		for k < len(segments)-1 && segments[k].NextOffset <= segments[i].BaseOffset {
			k++
		}
		if f := segments[k].FirstIndex; f > 0 && p.checkpoints.durable[f-1] {
			to, first = segments[i].BaseOffset, f
		}
	}
	p.mu.Unlock()
	return to, first
}

// expireProducers expires the producers that have been idle for too long, and the least recently used ones if there are
// too many. The leader decides and logs a command, so that all replicas keep the same producers.
func (p *Partition) expireProducers(now time.Time) {
	p.mu.Lock()
	tooMany := len(p.state.producers) > p.o.MaxProducers && !now.Before(p.loop.evictionDue)
	if p.leader.term == 0 || !p.leader.ready || (!tooMany && now.Before(p.loop.expiryDue)) || p.life.proposing.Load() {
		p.mu.Unlock()
		return
	}
	p.loop.expiryDue = now.Add(expiryEvery)
	// Producers with open transactions are never evicted, so the excess may persist.
	p.loop.evictionDue = now.Add(time.Second)
	type candidate struct {
		id, used int64
		last     int64 // offset of the producer's last batch; orders producers after a leader change
	}
	var all []candidate
	for id, st := range p.state.producers {
		if len(st.inflight) == 0 && st.txnFirst < 0 {
			c := candidate{id: id, used: max(st.used, p.leader.since)}
			if st.n > 0 {
				c.last = st.batches[st.n-1].offset
			}
			all = append(all, c)
		}
	}
	excess, decided := len(p.state.producers)-p.o.MaxProducers*9/10, p.state.next
	p.mu.Unlock()
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.last, b.last), cmp.Compare(a.id, b.id))
	})
	wall := p.o.Now()
	limit := wall.Add(-p.o.ProducerExpiry()).UnixMilli()
	if p.o.ClockTrusted(wall) != nil {
		limit = math.MinInt64 // no producer expires by age
	}
	var ids []int64
	evictedUse := int64(0) // the latest use of a producer that is evicted before it is old
	for i, c := range all {
		old := c.used < limit && i < len(all)-p.o.MaxProducers/keptIdleShare
		if (old || (tooMany && i < excess)) && len(ids) < expireAtOnce {
			ids = append(ids, c.id)
			if !old {
				evictedUse = c.used
			}
		}
	}
	if len(ids) == 0 {
		return
	}
	if idle := wall.Sub(time.UnixMilli(evictedUse)); idle < retryWindow && !now.Before(p.loop.evictionLogDue) {
		p.loop.evictionLogDue = now.Add(expiryEvery)
		p.logger.Warn("too many idempotent producers: recent ones are evicted, and their retries may be stored twice",
			"limit", p.o.MaxProducers, "idle", idle.Round(time.Second))
	}
	p.background(func(ctx context.Context) error {
		_, err := p.propose(ctx, encodeExpire(ids, decided))
		return err
	})
}

// background runs f, which submits a proposal, in a goroutine. It does nothing if the previous such goroutine is still
// running.
func (p *Partition) background(f func(ctx context.Context) error) {
	if p.life.proposing.Swap(true) {
		return
	}
	p.life.bg.Go(func() {
		defer p.life.proposing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := f(ctx); err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrClosed) {
			p.logger.Warn("housekeeping failed", "error", err)
		}
	})
}

// restartIfAsked restarts the Raft group if requestRestart was called. A restart is needed when Raft's in-memory state
// no longer matches the log.
func (p *Partition) restartIfAsked() {
	p.mu.Lock()
	r := p.restart
	p.restart = nil
	p.mu.Unlock()
	if r == nil || p.failed() != nil {
		return
	}
	p.logger.Warn("group restarts", "why", r.why)
	p.setLeaderTerm(0)
	p.group.Load().stop()
	wipe := func() error {
		p.applyMu.Lock() // keeps captureIdle from checkpointing a log that is being wiped
		defer p.applyMu.Unlock()
		p.life.bg.Wait()
		if r.floor > 0 && !p.differs(r.floor, r.term) {
			p.logger.Info("the log no longer differs from the leader's, and is not wiped", "index", r.floor)
		} else if r.floor > 0 {
			if err := p.startWipe(r.floor); err != nil {
				return err
			}
			if err := p.wipeState(); err != nil {
				return err
			}
		}
		return nil
	}
	err := wipe()
	if err == nil {
		p.store.mu.Lock()
		p.store.truncated = false
		p.store.mu.Unlock()
		err = p.startRaft()
	}
	if err != nil {
		p.failStop(err)
	}
}

// group is one run of the partition's Raft instance. A restart creates a new one.
type group struct {
	raft      *raft.Raft
	trans     guarded
	elections Elections   // nil if the transport does not implement it
	early     EarlySender // the same
	// yielded is when the replica last learned of an election that waits for a disk, or nil.
	yielded     atomic.Pointer[time.Time]
	preVoteTerm atomic.Uint64 // of the last pre-vote request
	stopping    atomic.Bool
	ended       chan struct{}
}

// stop shuts down Raft and waits for its goroutines. It closes the transport before waiting, so that none of them is
// blocked on a peer.
func (g *group) stop() {
	if g.stopping.Swap(true) {
		<-g.ended
		return
	}
	f := g.raft.Shutdown()
	if c, ok := g.trans.(raft.WithClose); ok {
		_ = c.Close()
	}
	_ = f.Error()
	close(g.ended)
}

// failStop stops this replica, and no other, after an error that Raft cannot tolerate (safety rule 7). It does not
// wait, because it is called on Raft's own goroutines.
func (p *Partition) failStop(err error) {
	select {
	case <-p.life.closed: // the replica is closed; its directory may be deleted or belong to another replica
		return
	default:
	}
	if !p.life.failure.CompareAndSwap(nil, &err) {
		return
	}
	p.leading.Store(-1)
	g := p.group.Load()
	term := uint64(0)
	if g != nil {
		term = g.raft.CurrentTerm()
	}
	p.logger.Error("replica stops", "term", term, "error", err)
	p.noteDamage(err)
	if g != nil {
		go g.stop()
	}
	p.mu.Lock()
	p.failInflight(func(*proposal) bool { return true }, ErrStorage)
	p.mu.Unlock()
	p.notifyChanged()
	p.wakeLoop()
	if p.o.Host != nil {
		p.o.Host.Stopped()
	}
}

func (p *Partition) failed() error {
	if e := p.life.failure.Load(); e != nil {
		return *e
	}
	return nil
}

func (p *Partition) isClosing() bool {
	select {
	case <-p.life.closing:
		return true
	default:
		return false
	}
}

// Close stops the group and closes the log cleanly, after writing a checkpoint of the applied state and the high
// watermark. The files are kept. A sleeping replica writes nothing, because its files are already complete.
func (p *Partition) Close() error { return p.end(p.closeLog) }

// Discard stops a replica that is about to be deleted. It writes nothing, so the directory looks as it would after a
// crash.
func (p *Partition) Discard() {
	_ = p.end(func() error {
		p.log.Abandon()
		return nil
	})
}

func (p *Partition) end(closeLog func() error) error {
	if p.mem != nil {
		p.closeMemory()
		return nil
	}
	if p.life.stopping.Swap(true) {
		<-p.life.closed
		return nil
	}
	close(p.life.closing)
	p.watches.mark()
	p.sleep.mu.Lock() // waits for a running Start; later calls see that the replica is closing
	if p.Sleeping() != nil {
		p.setLeaderTerm(0)
	}
	p.sleep.mu.Unlock()
	p.life.loop.Wait()
	p.wakeup.timer.Stop()
	p.cleanMu.Lock() // waits for a running compaction
	defer p.cleanMu.Unlock()
	if g := p.group.Load(); g != nil {
		g.stop()
	}
	p.applyMu.Lock() // keeps captureIdle from starting goroutines during the wait
	p.life.bg.Wait()
	p.applyMu.Unlock()
	p.notifyChanged()
	err := closeLog()
	close(p.life.closed)
	return err
}

// dropEmptyOK withdraws the permission for an empty log once the log has entries. If it does, the caller must write the
// identity that it returns, after syncing the log.
func (p *Partition) dropEmptyOK() (id identity, changed bool) {
	last := p.log.LastIndex()
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = p.identity.emptyOK && last >= max(1, p.identity.voteFloor)
	p.identity.emptyOK = p.identity.emptyOK && !changed
	return p.identity, changed
}

func (p *Partition) closeLog() error {
	if p.Sleeping() != nil {
		p.log.Abandon()
		return nil
	}
	if p.failed() != nil {
		return p.log.Close()
	}
	// Retry an unsaved checkpoint now, because the next start resumes after its index.
	p.retrySave(time.Now().Add(reconcileEvery))
	p.life.bg.Wait()
	var errs []error
	index := p.applied.Load()
	p.mu.Lock()
	have := p.checkpoints.durable[index]
	p.mu.Unlock()
	id, emptyOK := p.dropEmptyOK()
	errs = append(errs, p.log.Sync())
	if errs[0] == nil && index > 0 {
		if !have {
			c, body, err := p.capture(index)
			if err == nil {
				err = p.saveCheckpoint(c.index, body)
			}
			errs = append(errs, err)
		}
		errs = append(errs, p.writeMark(true))
		if emptyOK {
			errs = append(errs, writeIdentity(p.o.FS, p.o.Dir, id))
		}
	}
	return errors.Join(append(errs, p.log.Close())...)
}
