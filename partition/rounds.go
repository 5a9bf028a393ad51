package partition

import (
	"time"

	"github.com/hashicorp/raft"
)

// dueRound is called for each new proposal. It returns the proposals to submit now, or nil if they wait for the
// partition's turn. appendMu and mu must be held.
func (p *Partition) dueRound() []*proposal {
	// A full round gains nothing by waiting, and needs no slot.
	if p.o.Scheduler == nil || p.pipeline.roundIsFull() {
		return p.pipeline.takeWaiting(time.Now())
	}

	// Ask for a slot, once for all waiting proposals. If none is free, the Scheduler calls takeTurn later.
	if p.pipeline.isQueued() {
		return nil
	}
	if x := p.o.Scheduler.begin(p.o.Team, p.o.Topic, p.takeTurn); x != nil {
		return p.useSlot(x)
	}
	p.pipeline.setQueued(true)
	return nil
}

// takeTurn submits the waiting proposals as the round that the Scheduler has opened.
func (p *Partition) takeTurn(x *slot) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.mu.Lock()
	p.pipeline.setQueued(false)
	round := p.useSlot(x)
	p.mu.Unlock()
	p.submitRound(round)
}

// useSlot returns the waiting proposals, the last of which holds the slot. appendMu and mu must be held.
func (p *Partition) useSlot(x *slot) (round []*proposal) {
	if !p.sleep.standsIn() {
		round = p.pipeline.takeWaiting(x.began)
	}
	if !p.pipeline.holdSlot(round, x) {
		p.o.Scheduler.cancel(x)
	}
	return round
}

// submitRound passes proposals to Raft. appendMu must be held.
//
// The futures are ignored, because they may hang forever at shutdown. The FSM reports applied entries, and ticketGate
// reports rejected entries. If Raft drops an entry, ticketGate sees the missing number when the next entry arrives. The
// loop sends an empty entry (a fence) if no other entry follows.
func (p *Partition) submitRound(round []*proposal) {
	r := p.group.Raft()
	if len(round) == 0 || r == nil { // without Raft, the proposals have failed
		return
	}
	p.wakeup.signalSoon()
	for _, o := range round {
		r.ApplyLog(raft.Log{Data: o.data, Extensions: o.ticket.put(&o.ext)}, 0)
	}
}
