package partition

import (
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// An in-flight proposal ends in one of three ways: it is applied, the log rejects it or an earlier proposal, or this
// replica stops being the leader.

// finishProposal removes the proposal of an applied entry from the in-flight list and fills in its result. The caller
// completes it after advancing the high watermark. A proposal that needs more than a majority is added to awaitingISR
// instead.
func (p *Partition) finishProposal(t ticket, e segment.Entry, resp any) *proposal {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.kind == kindFence {
		p.fenceApplied(t)
		return nil
	}

	// Take the proposal out of flight.
	o := p.pipeline.remove(t)
	if o == nil {
		return nil // leadership was lost meanwhile, and the proposal has been answered
	}
	p.untrack(o)
	p.producers.checkInflight(o.producerID, &p.pipeline)
	if o.slot != nil {
		p.o.Scheduler.commit(o.slot)
	}

	// Prepare its answer.
	o.index = e.Index
	o.result = AppendResult{
		BaseOffset: e.BaseOffset, LogAppendTime: -1, LogStartOffset: p.LogStart(), Response: resp,
	}
	if e.Type == segment.Batch {
		if b := record.Batch(e.Header); b.LogAppendTime() {
			o.result.LogAppendTime = b.MaxTimestamp()
		}
	}
	if o.minReplicas > 0 {
		o.committed.Store(true)
		p.pipeline.awaitISR(o)
	}
	p.signalCapacity()
	return o
}

// untrack undoes what track has recorded outside the pipeline, for a proposal that has left it. mu must be held.
func (p *Partition) untrack(o *proposal) {
	o.owner.Release(int64(len(o.data)))
	if o == p.mirror.writerChange {
		p.mirror.writerChange = nil
	}
	if o.producerID >= 0 {
		p.producers.untrack(o)
	}
}

// signalCapacity wakes the callers that wait for capacity. It also begins a new ticket epoch if a proposal of the
// current epoch was rejected and no proposals remain in flight. mu must be held.
func (p *Partition) signalCapacity() {
	if p.pipeline.isBroken() && p.pipeline.count() == 0 {
		p.newEpoch()
	}
	p.pipeline.signalCapacity()
}

// newEpoch begins a new ticket epoch. mu must be held, and nothing of the old epoch may be in flight.
func (p *Partition) newEpoch() {
	p.pipeline.newEpoch()
	p.wakeup.signal()
}

// breakEpoch fails the proposals of a ticket epoch whose ticket number is n or higher, because the log has rejected
// them or will reject them (safety rule 15). Earlier proposals are already stored and are not affected. mu must be
// held.
func (p *Partition) breakEpoch(epoch, n uint64, err error) {
	if p.leadership.leads() && p.pipeline.breakAt(epoch, n) {
		p.failInflight(n, rejected(err))
	}
}

// failInflight fails the proposals with ticket number n or higher. Those that Raft has not received are rejected. The
// followers may have the others, even if this replica has failed to store them. mu must be held.
func (p *Partition) failInflight(n uint64, err error) {
	for _, o := range p.pipeline.removeFrom(n) {
		p.untrack(o)
		if o.slot != nil {
			p.o.Scheduler.cancel(o.slot)
		}
		o.result = p.noAppend(err)
		if !p.pipeline.wasSubmitted(o) {
			o.result.Err = rejected(err)
		}
		o.complete()
	}
	p.signalCapacity()
}

// stored tells the pipeline how many proposals are stored. If the gate has rejected a proposal of the current ticket
// epoch, stored fails that proposal and all later ones. Rejections in older epochs are ignored.
func (p *Partition) stored(gate ticketGate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pipeline.markStored(gate)
	if gate.void {
		p.breakEpoch(gate.epoch, gate.next, ErrNotLeader)
	}
}

// rejectFrom fails the proposal with a ticket that the log could not store, and all later ones.
func (p *Partition) rejectFrom(t ticket, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.breakEpoch(t.epoch, t.n, err)
}

// writesPending reports whether a transaction is open, or whether an entry that takes offsets is in flight. mu must be
// held.
func (p *Partition) writesPending() bool {
	return len(p.producers.openTxns()) > 0 || p.pipeline.takesOffsets()
}

// completeAwaitingISR completes each committed proposal that min.insync.replicas replicas have stored, or that can no
// longer reach that number in time. It reports whether any proposals are still waiting.
func (p *Partition) completeAwaitingISR(now time.Time) bool {
	p.mu.Lock()
	late := p.pipeline.takeAwaitingISR()
	p.mu.Unlock()
	var wait []*proposal
	for _, o := range late {
		switch {
		case !p.applier.isReadable(o): // the FSM is about to raise the high watermark, and then wakes the loop
			wait = append(wait, o)
		case p.followers.replicasWith(o.index) >= o.minReplicas:
			o.complete()
		case now.After(o.deadline) || p.followers.inSyncCount() < o.minReplicas:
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
	p.pipeline.returnAwaitingISR(wait)
	p.mu.Unlock()
	return true
}
