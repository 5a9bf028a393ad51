package partition

import (
	"fmt"

	"github.com/balsa-broker/balsa/segment"
)

// This file converts between the applied state and checkpoints.

// captured is the index of the last checkpoint, and the size of the state machine's snapshot in it.
type captured struct {
	index uint64
	size  int64
}

// checkpointGrowth is how much the log must grow between two checkpoints, as a multiple of the ledger's size. So
// checkpoints add at most a quarter to the writes, and a restart replays at most four times the ledger's size.
const checkpointGrowth = 4

// perRecord and perLedger give an upper bound for the size of a ledger's snapshot, not counting its consumers. The
// bound shrinks when a large queue has drained, so the next checkpoint is due sooner, and segments can be deleted
// without waiting for the log to grow.
const (
	perRecord = 64
	perLedger = 64 << 10
)

// worthCapture reports whether the log has grown enough since the last checkpoint. Without a ledger every segment gets
// a checkpoint, which compaction relies on. applyMu must be held.
func (a *applier) worthCapture() bool {
	if a.ledger == nil {
		return true
	}
	size := min(a.captured.size, perLedger+perRecord*(a.state.next-a.ledger.Start()))
	n, err := a.log.SizeFrom(a.captured.index + 1)
	return err != nil || n >= checkpointGrowth*size
}

// captureForSleep writes a checkpoint at index, the last applied entry, if a restart would have much to replay. applyMu
// must be held.
func (a *applier) captureForSleep(index uint64) {
	if n, err := a.log.SizeFrom(a.captured.index + 1); err == nil && n > maxSleepReplay && a.worthCapture() {
		a.writeCapture(index)
	}
}

// captureBefore writes the requested checkpoints that lie before index, the next entry to be applied. If the argument
// all is false, it skips checkpoints for which worthCapture returns false.
func (a *applier) captureBefore(index uint64, all bool) {
	for {
		at, ok := a.checkpoints.takeRequest(index)
		if !ok {
			return
		}
		if at < a.applied.Load() {
			continue // that segment was truncated and rolled again
		}
		if !all && !a.worthCapture() {
			continue
		}
		a.writeCapture(at)
	}
}

// captureIdle writes the checkpoint for the end of the last closed segment. Normally that checkpoint is written when
// the next entry is applied, but an idle partition gets no next entry.
func (a *applier) captureIdle() {
	a.applyMu.Lock()
	defer a.applyMu.Unlock()
	if a.life.isClosing() {
		return
	}
	at := a.checkpoints.firstRequest()
	if at == 0 || at > a.group.Committed() {
		return
	}
	for i := a.applied.Load() + 1; i <= at; i++ { // only entries that Raft never passes to the FSM may be skipped
		if t, _, ok := a.log.Type(i); !ok || t != segment.Noop && t != segment.Barrier {
			return
		}
	}
	a.captureBefore(at+1, true)
}

// writeCapture writes the current state as the checkpoint at index, in the background if Raft runs. See capture.
func (a *applier) writeCapture(index uint64) {
	c, body, err := a.capture(index)
	if err != nil {
		a.logger.Error("cannot write a checkpoint", "index", index, "error", err)
		return
	}
	a.captured = captured{index, int64(len(c.machine))}
	keep := func() { a.checkpoints.saveOrDefer(c.index, body) }
	if a.group.running.Load() == nil {
		keep()
		return
	}
	a.life.bg.Go(keep)
}

// capture encodes the current state as the checkpoint at index. Any entries up to index that are not yet applied must
// be entries that leave the state unchanged.
func (a *applier) capture(index uint64) (*checkpoint, []byte, error) {
	term, ok := a.log.Term(index)
	if !ok {
		return nil, nil, fmt.Errorf("entry %d is not in the log", index)
	}
	c := &checkpoint{index: index, term: term, logStart: a.logStart.Load()}
	if a.o.Machine != nil {
		c.machine = a.o.Machine.Snapshot()
	}
	if a.o.Shares != nil {
		c.shares = a.o.Shares.Snapshot()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &a.state
	c.tier = a.tier.list.Load()
	c.sections[sectionTier] = c.tier.encode()
	c.next, c.confIndex, c.conf = s.next, s.confIndex, s.conf
	c.producers, c.txns = a.producers.snapshot()
	c.purge = a.compactor.purgeState()
	c.sections[sectionMirror] = a.mirror.state.encode()
	body := c.encode()
	if len(body) > maxCheckpoint {
		return nil, nil, fmt.Errorf("the state is too large: %d bytes", len(body))
	}
	return c, body, nil
}

// load replaces the state with a checkpoint. No entry may be applied concurrently.
func (a *applier) load(c *checkpoint) error {
	mirror, err := decodeMirrorState(c.sections[sectionMirror])
	if err != nil {
		return err
	}
	if a.o.Machine != nil {
		state := c.machine
		if len(state) == 0 {
			state = nil // written by a replica without a state machine
		}
		if err := a.o.Machine.Restore(state); err != nil {
			return fmt.Errorf("restore the state machine at entry %d: %w", c.index, err)
		}
	}
	if err := a.restoreShares(c.shares); err != nil {
		return fmt.Errorf("restore the share groups at entry %d: %w", c.index, err)
	}
	a.mu.Lock()
	a.tier.reset(c.tier)
	a.state = appliedState{next: c.next, confIndex: c.confIndex, conf: c.conf, resets: a.state.resets + 1}
	a.producers.load(c.producers, c.txns)
	a.mirror.state = mirror
	a.compactor.setPurge(c.purge)
	a.mu.Unlock()
	a.logStart.Store(c.logStart)
	a.fileStart.Store(a.log.StartOffset())
	a.applied.Store(c.index)
	a.captured = captured{c.index, int64(len(c.machine))}
	a.raiseHighWatermark(c.next)
	a.setQuorum(c.conf)
	return nil
}

// wipeState resets the in-memory state after finishWipe. The loop calls it while Raft is stopped.
func (a *applier) wipeState() error {
	if a.o.Machine != nil {
		if err := a.o.Machine.Restore(nil); err != nil {
			return fmt.Errorf("wipe the state machine: %w", err)
		}
	}
	if err := a.restoreShares(nil); err != nil {
		return fmt.Errorf("wipe the share groups: %w", err)
	}
	a.mu.Lock()
	a.state = appliedState{resets: a.state.resets + 1}
	a.producers.reset()
	a.checkpoints.reset()
	a.mirror.state = mirrorState{}
	a.compactor.setPurge(purge{})
	a.captured = captured{}
	a.tier.reset(nil)
	a.mu.Unlock()
	a.logStart.Store(0)
	a.fileStart.Store(0)
	a.group.hasConf.Store(false)
	// The in-memory high watermark is kept: committed records stay committed.
	return nil
}

// forgetApplied is called before the log is wiped.
func (a *applier) forgetApplied() { a.applied.Store(0) }
