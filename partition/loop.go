package partition

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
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
	retryWindow    = 5 * time.Minute // how long librdkafka retries by default; no producer is evicted earlier
	// The MaxProducers/keptIdleShare most recently used producers never expire by age, because an expired producer has
	// to send its next batch twice (see Sender).
	keptIdleShare = 100
)

// loopState belongs to the loop's goroutine. While the replica sleeps, it is guarded by Sleep.transition.
type loopState struct {
	announced      bool // the last call of OnLeader had leading set to true
	announcedEpoch int32

	expiryDue   time.Time // the next check for idle producers
	evictionDue time.Time // the earliest next check for too many producers
}

// run is the loop, the partition's own goroutine. It handles leadership changes, housekeeping and restarts. It examines
// the current state instead of receiving events, so it cannot miss one. It ends when the replica falls asleep.
func (p *Partition) run() {
	timer := time.NewTimer(reconcileEvery)
	defer timer.Stop()
	for {
		next := p.step()
		wait, asleep := p.sleep.sleepIfDue()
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
	if wait := p.sleep.awaitElection(); wait > 0 {
		return wait
	}
	p.setLeaderTerm(leadingTerm(p.group.Raft()))
	if p.life.failed() != nil {
		return next
	}
	now := time.Now()
	p.marks.step(now, soon)
	if d, due := p.fenceWanted(now); due {
		p.sendFence()
		soon(fenceEvery)
	} else if d > 0 {
		soon(d)
	}
	if p.completeAwaitingISR(now) {
		soon(isrPoll)
	}
	p.checkpoints.retrySave(now)
	p.retention.request()
	p.fillSegment()
	p.retention.deleteSegments()
	p.expireProducers(now)
	return next
}

// restartIfAsked restarts the Raft group if requestRestart was called. A restart is needed when Raft's in-memory state
// no longer matches the log.
func (p *Partition) restartIfAsked() {
	r := p.group.takeRestart()
	if r == nil || p.life.failed() != nil {
		return
	}
	p.logger.Warn("group restarts", "why", r.why)
	p.setLeaderTerm(0)
	p.group.running.Load().stop()
	wipe := func() error {
		p.applier.lock() // keeps captureIdle from checkpointing a log that is being wiped
		defer p.applier.unlock()
		p.life.bg.Wait()
		if r.floor > 0 && !p.group.differs(r.floor, r.term) {
			p.logger.Info("the log no longer differs from the leader's, and is not wiped", "index", r.floor)
		} else if r.floor > 0 {
			if err := p.integrity.startWipe(r.floor); err != nil {
				return err
			}
			if err := p.applier.wipeState(); err != nil {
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
		p.life.failStop(err)
	}
}

// fillSegment makes the leader append a filler batch when a segment is full but contains only commands. Segments are
// named by their first offset, so a segment without a record cannot be closed. It would grow without limit, and every
// restart would read all of it.
func (p *Partition) fillSegment() {
	if (p.ledger == nil && !p.store.sharesEnabled.Load()) || p.log.RecordlessSize() < p.o.Config().SegmentBytes {
		return
	}
	epoch, ok := p.Leading()
	if !ok || p.mirror.Mirrored() { // a mirror has no offset to spare
		return
	}
	p.life.background(func(ctx context.Context) error {
		now := p.o.Now().UnixMilli()
		b := record.BuildFiller(now)
		if p.o.Config().LogAppendTime {
			b.SetLogAppendTime(now)
		}
		o := &proposal{data: b, acks: 1, inEpoch: epoch, producerID: -1}
		o.ticket.kind = kindBatch
		return p.submit(o, 30*time.Second, ctx.Done()).Result().Err
	})
}
