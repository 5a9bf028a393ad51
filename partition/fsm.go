package partition

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// fsm adapts the Partition to Raft's BatchingFSM. Raft calls it from one goroutine, with commands and configurations
// but not with no-ops and barriers.
type fsm Partition

func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries, advances the high watermark, and only then completes the appends. So a client
// that has an acknowledgement can read its records.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	p := (*Partition)(f)
	p.applyMu.Lock()
	defer p.applyMu.Unlock()
	stalled, last := p.store.stalledEntry.Load(), logs[len(logs)-1]
	if stalled != nil && (last.Term > stalled.Term || (last.Term == stalled.Term && last.Index >= stalled.Index)) {
		p.store.stalledEntry.Store(nil)
	}
	out := make([]any, len(logs))
	var done []*proposal
	kick := false
	for _, l := range logs {
		if p.failed() != nil {
			break // Raft considers the remaining entries applied, but this replica is stopping
		}
		e, data, t, own, err := p.entryOf(l)
		if err == nil {
			p.captureBefore(l.Index, false)
			var resp any
			if resp, err = p.apply(e, data); err == nil && own {
				if t.kind == kindFence {
					// A new leader may serve as soon as its fence (an empty barrier entry) is applied, so readers must
					// already see all earlier entries.
					p.raiseApplied()
				}
				var o *proposal
				o, err = p.finishProposal(t, e, resp)
				if o != nil {
					// Raft and stopped timers keep their last objects for seconds. These must not pin a large request.
					l.Data, o.data = nil, nil
					done = append(done, o)
				}
				kick = kick || t.kind == kindFence || (o != nil && o.minReplicas > 0)
			}
		}
		if err != nil {
			p.failStop(fmt.Errorf("apply entry %d: %w", l.Index, err))
			break
		}
	}
	p.raiseApplied()
	for _, o := range done {
		if o.minReplicas == 0 {
			o.complete()
		}
	}
	if kick {
		p.wakeLoop()
	}
	p.wakeLoopSoon()
	return out
}

// entryOf describes a committed entry. The leader's own entries carry their data; others are read from the log.
func (p *Partition) entryOf(l *raft.Log) (e segment.Entry, data []byte, t ticket, own bool, err error) {
	e = segment.Entry{Index: l.Index, Term: l.Term}
	if l.Type == raft.LogConfiguration {
		e.Type, e.Payload = segment.Configuration, l.Data
		return e, nil, t, false, nil
	}
	k, t, own := parseExt(l.Extensions)
	switch k {
	case kindSkip:
		g := skipGap(l)
		e.Type, e.BaseOffset, e.NextOffset = segment.Gap, g.BaseOffset, g.NextOffset
		return e, nil, t, own, nil
	case kindBatch, kindCopy:
		b := record.Batch(l.Data)
		e.Type, e.Header, e.Size = segment.Batch, b[:record.HeaderSize], len(b)
		e.BaseOffset, e.NextOffset = b.BaseOffset(), b.LastOffset()+1
		return e, b, t, own, nil
	case kindCommand:
		e.Type, e.Payload = segment.Command, l.Data
		return e, nil, t, own, nil
	case kindVoid, kindFence:
		e.Type = segment.Void
		return e, nil, t, own, nil
	}
	e, err = p.log.Entry(l.Index)
	if err == nil && p.wantsData(e) {
		data, err = p.readFrame(l.Index)
	}
	return e, data, ticket{}, false, err
}

// wantsData reports whether apply needs the whole batch, not only its header.
func (p *Partition) wantsData(e segment.Entry) bool {
	return e.Type == segment.Batch && (p.ownRecords() || record.Batch(e.Header).Control())
}

// ownRecords reports whether the state machine is built from the records, as on an internal topic.
func (p *Partition) ownRecords() bool { return p.o.Machine != nil && p.ledger == nil }

// apply applies one committed entry, with the same result on every replica. The FSM calls it, and so does the replay
// before Raft starts.
func (p *Partition) apply(e segment.Entry, data []byte) (resp any, err error) {
	switch e.Type {
	case segment.Batch:
		b := record.Batch(e.Header)
		if p.ledger != nil {
			resp = p.applyToLedger(e, nil)
		} else if p.o.Machine != nil {
			resp = p.o.Machine.Apply(e, data)
		}
		p.mu.Lock()
		if e.BaseOffset < p.state.next {
			err = fmt.Errorf("%w: entry %d begins at offset %d, applied up to %d",
				ErrCorrupt, e.Index, e.BaseOffset, p.state.next)
		} else {
			p.state.next = e.NextOffset
			if b.ProducerID() >= 0 {
				p.applyProducer(b, data)
			}
		}
		p.mu.Unlock()
	case segment.Command:
		if len(e.Payload) > 0 && e.Payload[0] == cmdMachine {
			e.Payload = e.Payload[1:]
			if p.ledger != nil {
				resp = p.applyToLedger(e, e.Payload)
				// A ledger that rejects a command would diverge from those of the other replicas.
				err, _ = resp.(error)
			} else if p.o.Machine != nil {
				resp = p.o.Machine.Apply(e, e.Payload)
			}
			break
		}
		if isShares(e.Payload) {
			err = p.applyShares(e.Payload)
			break
		}
		if isTierCommand(e.Payload) {
			err = p.applyTierCommand(e)
			break
		}
		var ended []record.Batch
		needed := p.ledgerStart() // read before locking p.mu: the ledger's lock is never taken under p.mu
		p.mu.Lock()
		ended, err = p.applyCommand(e.Payload, needed)
		p.mu.Unlock()
		for _, b := range ended {
			if p.ownRecords() { // not for a Ledger, which must see the same entries on every replica
				p.o.Machine.Apply(segment.Entry{Index: e.Index, Term: e.Term, Type: segment.Batch, Header: b[:record.HeaderSize]}, b)
			}
		}
	case segment.Gap:
		p.mu.Lock()
		p.state.next = max(p.state.next, e.NextOffset)
		p.mu.Unlock()
	case segment.Configuration:
		p.mu.Lock()
		p.state.conf, p.state.confIndex = append([]byte(nil), e.Payload...), e.Index
		p.rewindTier(e)
		p.mu.Unlock()
		p.setQuorum(e.Payload)
	}
	if err == nil {
		p.applied.Store(e.Last())
	}
	return resp, err
}

// applyToLedger passes an entry to the ledger. Leaders and followers fill in different fields of an entry, so it
// normalizes them first.
func (p *Partition) applyToLedger(e segment.Entry, command []byte) any {
	if e.Type == segment.Command {
		e.BaseOffset, e.NextOffset = p.state.next, p.state.next
	}
	e.Size = 0
	return p.ledger.Apply(e, command)
}

func (p *Partition) setQuorum(conf []byte) {
	c, err := raftconf.Decode(conf)
	if err != nil {
		return // there is none yet; a stored configuration has been checked
	}
	voters := 0
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	p.quorum.Store(int32(voters/2 + 1))
}

// raiseHighWatermark advances the high watermark, recomputes the last stable offset, and notifies the waiters if either
// has changed. The high watermark never decreases.
func (p *Partition) raiseHighWatermark(next int64) {
	p.mu.Lock()
	hw := max(next, p.hw.Load())
	stable := p.state.txns.stableAt(hw, p.LogStart())
	moved := hw != p.hw.Load() || stable != p.stable.Load()
	if moved {
		p.watches.mark() // see Watch.awaitOffsets
	}
	p.hw.Store(hw) // stored first, so that it is never seen below the last stable offset
	p.stable.Store(stable)
	p.mu.Unlock()
	if moved {
		p.notifyChanged()
	}
}

// raiseApplied advances the high watermark to the end of the applied records.
func (p *Partition) raiseApplied() {
	p.mu.Lock()
	next := p.state.next
	p.mu.Unlock()
	p.raiseHighWatermark(next)
}

// notifyChanged closes the channel that Changed has returned, and marks the watches.
func (p *Partition) notifyChanged() {
	p.watches.mark()
	p.mu.Lock()
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
	p.mu.Unlock()
}

// rolled is called by the log when a new segment begins at the given index. It requests a checkpoint of the state
// before that index.
func (p *Partition) rolled(base uint64) {
	p.mu.Lock()
	p.checkpoints.rolls = append(p.checkpoints.rolls, base)
	p.mu.Unlock()
}

// captureBefore writes the requested checkpoints that lie before index, the next entry to be applied. If the argument
// all is false, it skips checkpoints for which worthCapture returns false.
func (p *Partition) captureBefore(index uint64, all bool) {
	for {
		p.mu.Lock()
		if len(p.checkpoints.rolls) == 0 || p.checkpoints.rolls[0] > index {
			p.mu.Unlock()
			return
		}
		at := p.checkpoints.rolls[0] - 1
		p.checkpoints.rolls = p.checkpoints.rolls[1:]
		p.mu.Unlock()
		if at < p.applied.Load() {
			continue // that segment was truncated and rolled again
		}
		if !all && !p.worthCapture() {
			continue
		}
		p.writeCapture(at)
	}
}

// writeCapture writes the current state as the checkpoint at index, in the background if Raft runs. See capture.
func (p *Partition) writeCapture(index uint64) {
	c, body, err := p.capture(index)
	if err != nil {
		p.logger.Error("cannot write a checkpoint", "index", index, "error", err)
		return
	}
	p.captured = captured{index, int64(len(c.machine))}
	keep := func() { p.saveOrDefer(c.index, body) }
	if p.group.Load() == nil {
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
	c.producers, c.txns, c.purge = s.producers, s.txns, s.purge
	c.sections[sectionMirror] = s.mirror.encode()
	body := c.encode()
	if len(body) > maxCheckpoint {
		return nil, nil, fmt.Errorf("the state is too large: %d bytes", len(body))
	}
	return c, body, nil
}

// unsavedCheckpoint is a checkpoint that could not be written, with the time of the next attempt.
type unsavedCheckpoint struct {
	index uint64
	body  []byte
	due   time.Time
}

// saveOrDefer writes a checkpoint. If the write fails, it keeps the newest unsaved checkpoint for a retry. Segments
// cannot be deleted without a checkpoint, and an idle partition produces no new checkpoint.
func (p *Partition) saveOrDefer(index uint64, body []byte) {
	err := p.saveCheckpoint(index, body)
	if err == nil {
		return
	}
	p.logger.Error("cannot write a checkpoint", "index", index, "error", err)
	p.mu.Lock()
	if p.checkpoints.unsaved == nil || p.checkpoints.unsaved.index < index {
		p.checkpoints.unsaved = &unsavedCheckpoint{index, body, time.Now().Add(reconcileEvery)}
	}
	p.mu.Unlock()
}

// retrySave retries the unsaved checkpoint when it is due, unless a newer one is durable. Compaction may already rely
// on the newer one.
func (p *Partition) retrySave(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	u := p.checkpoints.unsaved
	if u == nil || now.Before(u.due) {
		return
	}
	p.checkpoints.unsaved = nil
	if p.checkpoints.newest() < u.index {
		p.life.bg.Go(func() { p.saveOrDefer(u.index, u.body) })
	}
}

// saveCheckpoint writes a checkpoint durably and removes the obsolete ones.
func (p *Partition) saveCheckpoint(index uint64, body []byte) error {
	p.ckptMu.Lock()
	defer p.ckptMu.Unlock()
	if err := writeCheckpoint(p.o.FS, p.o.Dir, index, checkpointSuffix, body); err != nil {
		return err
	}
	p.mu.Lock()
	p.checkpoints.durable[index] = true
	p.mu.Unlock()
	p.prune()
	p.wakeLoop() // the deletion of segments may be waiting for this checkpoint
	return nil
}

// prune removes every checkpoint except the newest and those directly below a segment. ckptMu must be held.
func (p *Partition) prune() {
	if p.failed() != nil {
		return // the files may begin earlier than the in-memory state says
	}
	needed := map[uint64]bool{}
	for _, s := range p.log.Segments() {
		if s.FirstIndex > 0 {
			needed[s.FirstIndex-1] = true
		}
	}
	p.mu.Lock()
	var drop []uint64
	newest := p.checkpoints.newest()
	for i := range p.checkpoints.durable {
		if i != newest && !needed[i] {
			drop = append(drop, i)
			delete(p.checkpoints.durable, i)
		}
	}
	p.mu.Unlock()
	for _, i := range drop {
		p.removeOldCheckpoint(i, checkpointSuffix)
	}
}

// removeOldCheckpoint removes an obsolete checkpoint file. A leftover is harmless, so an error is only logged.
func (p *Partition) removeOldCheckpoint(index uint64, suffix string) {
	if err := vfs.Remove(p.o.FS, checkpointPath(p.o.Dir, index, suffix)); err != nil {
		p.logger.Warn("cannot remove an old checkpoint", "index", index, "error", err)
	}
}

// Snapshot is never called: checkpoints are written at segment boundaries instead.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("partition: Raft takes no snapshots")
}

// Restore replaces the log and the state with a checkpoint from the leader.
func (f *fsm) Restore(r io.ReadCloser) error {
	p := (*Partition)(f)
	body, err := io.ReadAll(io.LimitReader(r, maxCheckpoint))
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	c, err := decodeCheckpoint(body)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	p.ckptMu.Lock()
	defer p.ckptMu.Unlock()
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	if c.index <= p.log.LastIndex() || c.index <= p.Committed() {
		return fmt.Errorf("restore: the log already reaches entry %d", c.index)
	}
	if len(c.shares) > 0 {
		if err := p.enableShares(); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
	}
	if err := p.install(c, body); err != nil {
		p.failStop(err)
		return err
	}
	p.mu.Lock()
	old := p.checkpoints.durable
	p.checkpoints = checkpointSet{durable: map[uint64]bool{c.index: true}}
	p.mu.Unlock()
	if err := p.load(c); err != nil {
		p.failStop(err)
		return err
	}
	p.hasConf.Store(c.confIndex > 0)
	for i := range old {
		p.removeOldCheckpoint(i, checkpointSuffix)
	}
	p.logger.Info("log replaced by the leader's checkpoint", "index", c.index, "offset", c.next)
	p.wakeLoopSoon()
	return nil
}
