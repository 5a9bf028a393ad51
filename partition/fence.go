package partition

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// fenceWanted reports whether a fence (an empty barrier entry) is due now, or else how long to wait before checking
// again. A fence is needed in four cases. A new leader must apply a fence before it serves. After a failed leadership
// transfer, a fence shows that Raft accepts entries again. If appends have not reached the log, a fence shows whether
// Raft has dropped them. If replication was interrupted while writes wait, a fence makes Raft send again.
func (p *Partition) fenceWanted(now time.Time) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leadership.leads() || p.leader.broken {
		return 0, false
	}
	// The disk is stalled. A new entry would only wait too, and Raft blocks once its queue is full.
	if p.store.storing.Longer(stuckAfter) {
		return stuckAfter, false
	}
	if p.wakeup.resume.Swap(false) && len(p.leader.inflight)+len(p.leader.awaitingISR) > 0 {
		return 0, true
	}

	// An append gets some time to reach the log by itself.
	wait := time.Duration(0)
	inRaft, _ := p.leader.split()
	switch {
	case p.leadership.needsFence():
	case len(inRaft) > 0 && p.leader.storedTickets <= inRaft[len(inRaft)-1].ticket.n:
		// The oldest append that was not stored.
		i, _ := slices.BinarySearchFunc(p.leader.inflight, p.leader.storedTickets, func(o *proposal, n uint64) int {
			return cmp.Compare(o.ticket.n, n)
		})
		wait = p.leader.inflight[i].since.Add(stuckAfter).Sub(now)
	case len(p.leader.inflight) > 0:
		return stuckAfter, false
	default:
		return 0, false
	}
	wait = max(wait, p.leadership.nextFence(p.o.Now).Sub(now))
	return wait, wait <= 0
}

// sendFence submits a fence (an empty barrier entry) to Raft, after all proposals that Raft has received.
func (p *Partition) sendFence() {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.mu.Lock()
	t := ticket{kind: kindFence, term: p.leadership.currentTerm(), epoch: p.leader.epoch, n: p.leader.submittedTickets}
	p.leadership.sentFence(time.Now())
	p.mu.Unlock()
	if t.term != 0 {
		p.group.Raft().ApplyLog(raft.Log{Extensions: t.put(new([ticketSize]byte))}, fenceEvery)
	}
}

// fenceApplied marks the leader as ready, and resumes appends after a failed transfer. mu must be held.
func (p *Partition) fenceApplied(t ticket) {
	if t.term != p.leadership.currentTerm() || t.epoch != p.leader.epoch {
		return
	}
	if p.leadership.fenceApplied() {
		p.signalCapacity()
	}
}
