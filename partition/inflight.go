package partition

import (
	"slices"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// An in-flight proposal ends in one of three ways: it is applied, its ticket or an earlier one is rejected, or
// leadership is lost.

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
	// It is normally the first one, unless proposals were rejected.
	i := slices.IndexFunc(p.leader.inflight, func(o *proposal) bool {
		return o.ticket.epoch == t.epoch && o.ticket.n == t.n
	})
	if i < 0 {
		return nil, nil // leadership was lost meanwhile, and the proposal has been answered
	}
	o := p.leader.inflight[i]
	p.leader.inflight = slices.Delete(p.leader.inflight, i, i+1)
	p.untrack(o)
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

// untrack releases the accounting of a proposal that has left the in-flight list. mu must be held.
func (p *Partition) untrack(o *proposal) {
	p.leader.inflightBytes -= int64(len(o.data))
	if o.producerID < 0 {
		return
	}
	if st := p.state.producers[o.producerID]; st != nil {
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

// signalCapacity wakes the callers that wait for capacity. It begins a new ticket epoch if the current one is broken
// and has drained. mu must be held.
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
	p.leader.nextTicket, p.leader.storedTickets, p.leader.broken = 0, 0, false
	p.wakeLoop()
}

// breakEpoch fails the proposals of a ticket epoch from ticket n on, because the log has rejected them or will (safety
// rule 15). Earlier ones are stored and continue. mu must be held.
func (p *Partition) breakEpoch(epoch, n uint64, err error) {
	if epoch != p.leader.epoch || p.leader.term == 0 {
		return
	}
	if n >= p.leader.nextTicket {
		return // every ticket that was issued is stored
	}
	p.leader.broken = true
	p.failInflight(func(o *proposal) bool { return o.ticket.n >= n }, err)
}

// failInflight fails the chosen proposals with err. mu must be held.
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
		o.result = p.noAppend(err)
		o.complete()
	}
	p.signalCapacity()
}
