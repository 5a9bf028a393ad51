package partition

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/raftconf"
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
		if p.life.failed() != nil {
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
			p.life.failStop(fmt.Errorf("apply entry %d: %w", l.Index, err))
			break
		}
	}
	p.raiseApplied()
	for _, o := range done {
		if o.minReplicas == 0 {
			o.complete()
			continue
		}
		for _, w := range o.waiters {
			w.noteCommit(markCommitted)
		}
	}
	if kick {
		p.wakeup.signal()
	}
	if !p.group.Leads(last.Term) && !p.o.Config().CleanupCompact { // a follower compacts its own copy
		p.log.Uncache(last.Index)
	}
	p.wakeup.signalSoon()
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
				p.producers.apply(b, data)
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
		if p.tier.rewind(e, p.state.next) {
			p.watches.mark()
		}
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
	stable := p.producers.stableAt(hw, p.LogStart())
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
	p.checkpoints.filesMu.Lock()
	defer p.checkpoints.filesMu.Unlock()
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	if c.index <= p.log.LastIndex() || c.index <= p.group.Committed() {
		return fmt.Errorf("restore: the log already reaches entry %d", c.index)
	}
	if len(c.shares) > 0 {
		if err := p.store.enableShares(); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
	}
	if err := p.checkpoints.install(c, body); err != nil {
		p.life.failStop(err)
		return err
	}
	old := p.checkpoints.reset(c.index)
	if err := p.load(c); err != nil {
		p.life.failStop(err)
		return err
	}
	p.group.hasConf.Store(c.confIndex > 0)
	for i := range old {
		p.checkpoints.removeOld(i, checkpointSuffix)
	}
	p.logger.Info("log replaced by the leader's checkpoint", "index", c.index, "offset", c.next)
	p.wakeup.signalSoon()
	return nil
}
