package partition

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// An in-flight proposal ends in one of three ways: it is applied, the log rejects it or an earlier proposal, or this
// replica stops being the leader.

// finishProposal removes the proposal of an applied entry from the in-flight list and fills in its result. The caller
// completes it after advancing the high watermark. A proposal that needs more than a majority is added to awaitingISR
// instead.
func (p *Partition) finishProposal(t ticket, e segment.Entry, resp any) (*proposal, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.kind == kindFence {
		p.fenceApplied(t)
		return nil, nil
	}
	// The proposal is the first in the list, unless earlier proposals were rejected.
	i := slices.IndexFunc(p.leader.inflight, func(o *proposal) bool {
		return o.ticket.epoch == t.epoch && o.ticket.n == t.n
	})
	if i < 0 {
		return nil, nil // leadership was lost meanwhile, and the proposal has been answered
	}
	o := p.leader.inflight[i]
	p.leader.inflight = slices.Delete(p.leader.inflight, i, i+1)
	p.untrack(o)
	if o.slot != nil {
		p.o.Scheduler.commit(o.slot)
	}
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
		p.leader.awaitingISR = append(p.leader.awaitingISR, o)
	}
	p.signalCapacity()
	return o, nil
}

// untrack removes a proposal that is no longer in flight from the byte count and from its producer's state. mu must be
// held.
func (p *Partition) untrack(o *proposal) {
	p.leader.inflightBytes -= int64(len(o.data))
	p.leader.moved = time.Now()
	o.owner.Release(int64(len(o.data)))
	if o.slot != nil {
		p.leader.slots--
	}
	if o == p.mirror.writerChange {
		p.mirror.writerChange = nil
	}
	if o.producerID < 0 {
		return
	}
	if st := p.state.producer(o.producerID); st != nil {
		st.removeInflight(o)
		if !st.known && len(st.inflight) == 0 {
			p.dropProducer(o.producerID, st)
		}
	}
}

// capacityChanged returns the channel that signalCapacity closes next.
func (l *leaderState) capacityChanged() <-chan struct{} {
	if l.capacity == nil {
		l.capacity = make(chan struct{})
	}
	return l.capacity
}

// signalCapacity wakes the callers that wait for capacity. It also begins a new ticket epoch if a proposal of the
// current epoch was rejected and no proposals remain in flight. mu must be held.
func (p *Partition) signalCapacity() {
	if p.leader.broken && len(p.leader.inflight) == 0 {
		p.newEpoch()
	}
	if p.leader.capacity != nil {
		close(p.leader.capacity)
		p.leader.capacity = nil
	}
}

// newEpoch begins a new ticket epoch. mu must be held, and nothing of the old epoch may be in flight.
func (p *Partition) newEpoch() {
	p.leader.epoch++
	p.leader.submittedTickets = 0
	p.leader.nextTicket, p.leader.storedTickets, p.leader.broken = 0, 0, false
	p.wakeup.signal()
}

// breakEpoch fails the proposals of a ticket epoch whose ticket number is n or higher, because the log has rejected
// them or will reject them (safety rule 15). Earlier proposals are already stored and are not affected. mu must be
// held.
func (p *Partition) breakEpoch(epoch, n uint64, err error) {
	if epoch != p.leader.epoch || !p.leadership.leads() {
		return
	}
	if n >= p.leader.nextTicket {
		return // all submitted proposals are stored
	}
	p.leader.broken = true
	p.failInflight(func(o *proposal) bool { return o.ticket.n >= n }, rejected(err))
}

// failInflight fails the chosen proposals with err. Those that Raft has not received are rejected. The followers may
// have the others, even if this replica has failed to store them. mu must be held.
func (p *Partition) failInflight(chosen func(*proposal) bool, err error) {
	kept := p.leader.inflight[:0]
	var gone []*proposal
	for _, o := range p.leader.inflight {
		if chosen(o) {
			gone = append(gone, o)
		} else {
			kept = append(kept, o)
		}
	}
	clear(p.leader.inflight[len(kept):])
	p.leader.inflight = kept
	for _, o := range gone {
		p.untrack(o)
		if o.slot != nil {
			p.o.Scheduler.cancel(o.slot)
		}
		o.result = p.noAppend(err)
		if o.ticket.n >= p.leader.submittedTickets {
			o.result.Err = rejected(err)
		}
		o.complete()
	}
	p.signalCapacity()
}

// stored copies the number of stored proposals to p.leader. If the gate has rejected a proposal of the current ticket
// epoch, stored fails that proposal and all later ones. Rejections in older epochs are ignored.
func (p *Partition) stored(gate ticketGate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if gate.epoch == p.leader.epoch {
		p.leader.storedTickets = gate.next
	}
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
	takesOffsets := func(o *proposal) bool { return o.ticket.kind != kindCommand }
	return len(p.state.txns.open) > 0 || slices.ContainsFunc(p.leader.inflight, takesOffsets)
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
	p.leader.awaitingISR = append(wait, p.leader.awaitingISR...)
	p.mu.Unlock()
	return true
}
