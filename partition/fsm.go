package partition

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// fsm is Raft's BatchingFSM: it passes committed entries to the applier, and answers their proposals. Raft calls it
// from one goroutine, with commands and configurations but not with no-ops and barriers.
type fsm struct{ p *Partition }

func (f fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries, advances the high watermark, and only then completes the appends.
func (f fsm) ApplyBatch(logs []*raft.Log) []any {
	p := f.p
	p.applier.lock()
	defer p.applier.unlock()

	// A commit after a stalled write shows that this replica was not deposed meanwhile.
	stalled, last := p.store.stalledEntry.Load(), logs[len(logs)-1]
	if stalled != nil && (last.Term > stalled.Term || (last.Term == stalled.Term && last.Index >= stalled.Index)) {
		p.store.stalledEntry.Store(nil)
	}

	// Apply the entries. After a failure Raft considers the remaining ones applied, but this replica is stopping.
	out := make([]any, len(logs))
	var done []*proposal
	kick := false
	for _, l := range logs {
		if p.life.failed() != nil {
			break
		}
		o, isFence, err := f.applyEntry(l)
		if err != nil {
			p.life.failStop(fmt.Errorf("apply entry %d: %w", l.Index, err))
			break
		}
		if o != nil {
			done = append(done, o)
		}
		kick = kick || isFence || (o != nil && o.minReplicas > 0)
	}

	// Make the records readable, and then answer. The loop answers those that wait for min.insync.replicas.
	p.applier.raiseApplied()
	for _, o := range done {
		if o.minReplicas == 0 {
			p.applier.checkReadable(o)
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

	// A follower will not read these entries again, unless it compacts its own copy.
	if !p.group.Leads(last.Term) && !p.o.Config().CleanupCompact {
		p.log.Uncache(last.Index)
	}
	p.wakeup.signalSoon()
	return out
}

// applyEntry applies one entry. It returns the entry's proposal if that was still in flight, and whether the entry is a
// fence of this replica.
func (f fsm) applyEntry(l *raft.Log) (o *proposal, isFence bool, err error) {
	p := f.p
	e, data, t, own, err := f.entryOf(l)
	if err != nil {
		return nil, false, err
	}
	p.applier.captureBefore(l.Index, false)
	resp, err := p.applier.apply(e, data)
	if err != nil || !own {
		return nil, false, err
	}

	// A new leader may serve as soon as its fence (an empty barrier entry) is applied, so readers must already see all
	// earlier entries.
	if t.kind == kindFence {
		p.applier.raiseApplied()
	}
	o = p.finishProposal(t, e, resp)
	if o != nil {
		// Raft and stopped timers keep their last objects for seconds. These must not pin a large request.
		l.Data, o.data = nil, nil
	}
	return o, t.kind == kindFence, nil
}

// entryOf describes a committed entry. The leader's own entries carry their data; others are read from the log.
func (f fsm) entryOf(l *raft.Log) (e segment.Entry, data []byte, t ticket, own bool, err error) {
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
	e, err = f.p.log.Entry(l.Index)
	if err == nil && f.p.applier.wantsData(e) {
		data, err = f.p.readFrame(l.Index)
	}
	return e, data, ticket{}, false, err
}

// Snapshot is never called: checkpoints are written at segment boundaries instead.
func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("partition: Raft takes no snapshots")
}

// Restore replaces the log and the state with a checkpoint from the leader.
func (f fsm) Restore(r io.ReadCloser) error {
	p := f.p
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
	if err := p.applier.load(c); err != nil {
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
