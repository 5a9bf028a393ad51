package partition

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// fullRound is the size from which proposals do not wait for the Scheduler, because a larger round would save little.
const fullRound = 256 << 10

// maxSlots is how many rounds of one partition the Scheduler counts, so that a stuck partition cannot take all slots.
const maxSlots = 2

// split divides the in-flight proposals into those that Raft has received and those that wait for a round.
func (l *leaderState) split() (inRaft, waiting []*proposal) {
	i := len(l.inflight)
	for i > 0 && l.inflight[i-1].ticket.n >= l.submittedTickets {
		i--
	}
	return l.inflight[:i], l.inflight[i:]
}

// takeWaiting returns the proposals that wait for a round, which the caller must pass to submitRound. appendMu and mu
// must be held.
func (l *leaderState) takeWaiting(now time.Time) []*proposal {
	_, waiting := l.split()
	for _, o := range waiting {
		o.since = now
	}
	l.submittedTickets = l.nextTicket
	return slices.Clone(waiting)
}

// isFull reports whether a round has so many bytes or proposals that it should not wait for more.
func isFull(round []*proposal) bool {
	bytes := 0
	for _, o := range round {
		bytes += len(o.data)
	}
	return bytes >= fullRound || len(round) >= maxInflight/2
}

// dueRound is called for each new proposal. It returns the proposals to submit now, or nil if they wait for the
// partition's turn. appendMu and mu must be held.
func (p *Partition) dueRound() []*proposal {
	l := &p.leader

	// A full round gains nothing by waiting, and needs no slot.
	if _, waiting := l.split(); p.o.Scheduler == nil || isFull(waiting) {
		return l.takeWaiting(time.Now())
	}

	// Ask for a slot, once for all waiting proposals. If none is free, the Scheduler calls takeTurn later.
	if l.awaitsTurn {
		return nil
	}
	if x := p.o.Scheduler.begin(p.o.Topic, p.takeTurn); x != nil {
		return p.useSlot(x)
	}
	l.awaitsTurn = true
	return nil
}

// takeTurn submits the waiting proposals as the round that the Scheduler has opened.
func (p *Partition) takeTurn(x *slot) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.mu.Lock()
	p.leader.awaitsTurn = false
	round := p.useSlot(x)
	p.mu.Unlock()
	p.submitRound(round)
}

// useSlot returns the waiting proposals, the last of which holds the slot. appendMu and mu must be held.
func (p *Partition) useSlot(x *slot) (round []*proposal) {
	if !p.sleep.standsIn() {
		round = p.leader.takeWaiting(x.began)
	}
	if len(round) == 0 || p.leader.slots == maxSlots {
		p.o.Scheduler.cancel(x)
	} else {
		round[len(round)-1].slot = x
		p.leader.slots++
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
