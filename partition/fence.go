package partition

import (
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
	if !p.leadership.leads() || p.pipeline.isBroken() {
		return 0, false
	}
	// The disk is stalled. A new entry would only wait too, and Raft blocks once its queue is full.
	if p.store.storing.Longer(stuckAfter) {
		return stuckAfter, false
	}
	if p.wakeup.resume.Swap(false) && p.pipeline.hasUnanswered() {
		return 0, true
	}

	// An append gets some time to reach the log by itself.
	wait := time.Duration(0)
	unstored := p.pipeline.oldestUnstored()
	switch {
	case p.leadership.needsFence():
	case unstored != nil:
		wait = unstored.since.Add(stuckAfter).Sub(now)
	case p.pipeline.count() > 0:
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
	t := p.pipeline.fenceTicket(p.leadership.currentTerm())
	p.leadership.sentFence(time.Now())
	p.mu.Unlock()
	if t.term != 0 {
		p.group.Raft().ApplyLog(raft.Log{Extensions: t.put(new([ticketSize]byte))}, fenceEvery)
	}
}

// fenceApplied marks the leader as ready, and resumes appends after a failed transfer. mu must be held.
func (p *Partition) fenceApplied(t ticket) {
	if t.term != p.leadership.currentTerm() || !p.pipeline.isCurrent(t) {
		return
	}
	if p.leadership.fenceApplied() {
		p.signalCapacity()
	}
}
