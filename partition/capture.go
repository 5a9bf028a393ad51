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
func (p *Partition) worthCapture() bool {
	if p.ledger == nil {
		return true
	}
	size := min(p.captured.size, perLedger+perRecord*(p.state.next-p.ledger.Start()))
	n, err := p.log.SizeFrom(p.captured.index + 1)
	return err != nil || n >= checkpointGrowth*size
}

// captureBefore writes the requested checkpoints that lie before index, the next entry to be applied. If the argument
// all is false, it skips checkpoints for which worthCapture returns false.
func (p *Partition) captureBefore(index uint64, all bool) {
	for {
		at, ok := p.checkpoints.takeRequest(index)
		if !ok {
			return
		}
		if at < p.applied.Load() {
			continue // that segment was truncated and rolled again
		}
		if !all && !p.worthCapture() {
			continue
		}
		p.writeCapture(at)
	}
}

// captureIdle writes the checkpoint for the end of the last closed segment. Normally that checkpoint is written when
// the next entry is applied, but an idle partition gets no next entry.
func (p *Partition) captureIdle() {
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	if p.life.isClosing() {
		return
	}
	at := p.checkpoints.firstRequest()
	if at == 0 || at > p.group.Committed() {
		return
	}
	for i := p.applied.Load() + 1; i <= at; i++ { // only entries that Raft never passes to the FSM may be skipped
		if t, _, ok := p.log.Type(i); !ok || t != segment.Noop && t != segment.Barrier {
			return
		}
	}
	p.captureBefore(at+1, true)
}

// writeCapture writes the current state as the checkpoint at index, in the background if Raft runs. See capture.
func (p *Partition) writeCapture(index uint64) {
	c, body, err := p.capture(index)
	if err != nil {
		p.logger.Error("cannot write a checkpoint", "index", index, "error", err)
		return
	}
	p.captured = captured{index, int64(len(c.machine))}
	keep := func() { p.checkpoints.saveOrDefer(c.index, body) }
	if p.group.running.Load() == nil {
		keep()
		return
	}
	p.life.bg.Go(keep)
}

// capture encodes the current state as the checkpoint at index. Any entries up to index that are not yet applied must
// be entries that leave the state unchanged.
func (p *Partition) capture(index uint64) (*checkpoint, []byte, error) {
	term, ok := p.log.Term(index)
	if !ok {
		return nil, nil, fmt.Errorf("entry %d is not in the log", index)
	}
	c := &checkpoint{index: index, term: term, logStart: p.logStart.Load()}
	if p.o.Machine != nil {
		c.machine = p.o.Machine.Snapshot()
	}
	if p.o.Shares != nil {
		c.shares = p.o.Shares.Snapshot()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.state
	c.tier = p.tier.list.Load()
	c.sections[sectionTier] = c.tier.encode()
	c.next, c.confIndex, c.conf = s.next, s.confIndex, s.conf
	c.producers, c.txns = p.producers.snapshot()
	c.purge = p.compactor.purgeState()
	c.sections[sectionMirror] = p.mirror.state.encode()
	body := c.encode()
	if len(body) > maxCheckpoint {
		return nil, nil, fmt.Errorf("the state is too large: %d bytes", len(body))
	}
	return c, body, nil
}

// load replaces the state with a checkpoint. No entry may be applied concurrently.
func (p *Partition) load(c *checkpoint) error {
	mirror, err := decodeMirrorState(c.sections[sectionMirror])
	if err != nil {
		return err
	}
	if p.o.Machine != nil {
		state := c.machine
		if len(state) == 0 {
			state = nil // written by a replica without a state machine
		}
		if err := p.o.Machine.Restore(state); err != nil {
			return fmt.Errorf("restore the state machine at entry %d: %w", c.index, err)
		}
	}
	if err := p.restoreShares(c.shares); err != nil {
		return fmt.Errorf("restore the share groups at entry %d: %w", c.index, err)
	}
	p.mu.Lock()
	p.tier.reset(c.tier)
	p.state = appliedState{next: c.next, confIndex: c.confIndex, conf: c.conf, resets: p.state.resets + 1}
	p.producers.load(c.producers, c.txns)
	p.mirror.state = mirror
	p.compactor.setPurge(c.purge)
	p.mu.Unlock()
	p.logStart.Store(c.logStart)
	p.fileStart.Store(p.log.StartOffset())
	p.applied.Store(c.index)
	p.captured = captured{c.index, int64(len(c.machine))}
	p.raiseHighWatermark(c.next)
	p.setQuorum(c.conf)
	return nil
}

// wipeState resets the in-memory state after finishWipe. The loop calls it while Raft is stopped.
func (p *Partition) wipeState() error {
	if p.o.Machine != nil {
		if err := p.o.Machine.Restore(nil); err != nil {
			return fmt.Errorf("wipe the state machine: %w", err)
		}
	}
	if err := p.restoreShares(nil); err != nil {
		return fmt.Errorf("wipe the share groups: %w", err)
	}
	p.mu.Lock()
	p.state = appliedState{resets: p.state.resets + 1}
	p.producers.reset()
	p.checkpoints.reset()
	p.mirror.state = mirrorState{}
	p.compactor.setPurge(purge{})
	p.captured = captured{}
	p.tier.reset(nil)
	p.mu.Unlock()
	p.logStart.Store(0)
	p.fileStart.Store(0)
	p.group.hasConf.Store(false)
	// The in-memory high watermark is kept: committed records stay committed.
	return nil
}

// forgetApplied is called before the log is wiped.
func (p *Partition) forgetApplied() { p.applied.Store(0) }
