package partition

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/invariants"
)

// fullRound is the size from which proposals do not wait for the Scheduler, because a larger round would save little.
const fullRound = 256 << 10

// maxSlots is how many rounds of one partition the Scheduler counts, so that a stuck partition cannot take all slots.
const maxSlots = 2

// pipeline holds the leader's proposals from their ticket to their answer. Only the Partition uses it, under
// Partition.mu. It does no I/O, and completes no proposal: a method that removes proposals returns them to its caller.
//
// A proposal waits for a round, is submitted to Raft, is stored, and leaves the in-flight list when it is applied or
// fails. So storedTickets <= submittedTickets <= nextTicket, and the tickets in the list ascend within one epoch.
type pipeline struct {
	epoch            uint64 // the ticket epoch; never reused in this process
	nextTicket       uint64
	submittedTickets uint64 // proposals with later tickets wait for the next round
	storedTickets    uint64
	slots            int  // in-flight proposals that hold a slot of the Scheduler
	awaitsTurn       bool // the Scheduler will call Partition.takeTurn
	broken           bool // a proposal was rejected; no more are accepted until inflight is empty

	inflight      []*proposal
	inflightBytes int64
	moved         time.Time     // when a proposal last left the list, or was added to the empty list
	awaitingISR   []*proposal   // committed, and waiting for min.insync.replicas
	capacity      chan struct{} // closed when a blocked proposal should retry; nil if none is waiting
}

// count returns the number of proposals in flight.
func (pl *pipeline) count() int { return len(pl.inflight) }

// hasUnanswered reports whether a proposal is in flight or waits for min.insync.replicas.
func (pl *pipeline) hasUnanswered() bool { return len(pl.inflight)+len(pl.awaitingISR) > 0 }

// holds reports whether o is in flight.
func (pl *pipeline) holds(o *proposal) bool { return slices.Contains(pl.inflight, o) }

// takesOffsets reports whether an entry that takes offsets is in flight.
func (pl *pipeline) takesOffsets() bool {
	return slices.ContainsFunc(pl.inflight, func(o *proposal) bool { return o.ticket.kind != kindCommand })
}

// stalledFor reports whether proposals are in flight, and none has left for at least d.
func (pl *pipeline) stalledFor(d time.Duration) bool {
	return len(pl.inflight) > 0 && time.Since(pl.moved) >= d
}

// fitsBytes reports whether an entry of the given size keeps the in-flight bytes within limit. An entry that exceeds
// the limit by itself fits when nothing else is in flight.
func (pl *pipeline) fitsBytes(size int, limit int64) bool {
	return len(pl.inflight) == 0 || pl.inflightBytes+int64(size) <= limit
}

// capacityChanged returns the channel that signalCapacity closes next.
func (pl *pipeline) capacityChanged() <-chan struct{} {
	if pl.capacity == nil {
		pl.capacity = make(chan struct{})
	}
	return pl.capacity
}

// signalCapacity wakes the callers that wait for capacity.
func (pl *pipeline) signalCapacity() {
	if pl.capacity != nil {
		close(pl.capacity)
		pl.capacity = nil
	}
}

// add puts o in flight, with the next ticket of the given term. The ticket fixes its place in the order of the log.
func (pl *pipeline) add(o *proposal, term uint64) {
	pl.issueTicket(o, term)
	if len(pl.inflight) == 0 {
		pl.moved = time.Now()
	}
	pl.inflight = append(pl.inflight, o)
	pl.inflightBytes += int64(len(o.data))
	pl.check()
}

func (pl *pipeline) issueTicket(o *proposal, term uint64) {
	o.ticket.term = term
	o.ticket.epoch = pl.epoch
	o.ticket.n = pl.nextTicket
	pl.nextTicket++
}

// fenceTicket returns the ticket of a fence that follows all proposals that Raft has received.
func (pl *pipeline) fenceTicket(term uint64) ticket {
	return ticket{kind: kindFence, term: term, epoch: pl.epoch, n: pl.submittedTickets}
}

// isCurrent reports whether t belongs to the current ticket epoch.
func (pl *pipeline) isCurrent(t ticket) bool { return t.epoch == pl.epoch }

// newEpoch begins a new ticket epoch. Nothing of the old epoch may be in flight.
func (pl *pipeline) newEpoch() {
	pl.resetTickets()
	pl.check()
}

// renumber is newEpoch for the proposals that a stand-in has held, which get the first tickets of the given term. Raft
// must not have received any of them.
func (pl *pipeline) renumber(term uint64) {
	pl.resetTickets()
	for _, o := range pl.inflight {
		pl.issueTicket(o, term)
	}
	pl.check()
}

func (pl *pipeline) resetTickets() {
	pl.epoch++
	pl.storedTickets, pl.submittedTickets, pl.nextTicket = 0, 0, 0
	pl.broken = false
}

// split divides the in-flight proposals into those that Raft has received and those that wait for a round.
func (pl *pipeline) split() (inRaft, waiting []*proposal) {
	i := len(pl.inflight)
	for i > 0 && !pl.wasSubmitted(pl.inflight[i-1]) {
		i--
	}
	return pl.inflight[:i], pl.inflight[i:]
}

// wasSubmitted reports whether Raft has received o, a proposal of the current ticket epoch.
func (pl *pipeline) wasSubmitted(o *proposal) bool { return o.ticket.n < pl.submittedTickets }

// roundIsFull reports whether the waiting proposals are so many or so large that they should not wait for more.
func (pl *pipeline) roundIsFull() bool {
	_, waiting := pl.split()
	bytes := 0
	for _, o := range waiting {
		bytes += len(o.data)
	}
	return bytes >= fullRound || len(waiting) >= maxInflight/2
}

// takeWaiting returns the proposals that wait for a round. The caller must hold Partition.appendMu until it has passed
// them to Partition.submitRound.
func (pl *pipeline) takeWaiting(now time.Time) []*proposal {
	_, waiting := pl.split()
	for _, o := range waiting {
		o.since = now
	}
	pl.submittedTickets = pl.nextTicket
	return slices.Clone(waiting)
}

// isQueued reports whether the partition waits for its turn in the Scheduler.
func (pl *pipeline) isQueued() bool { return pl.awaitsTurn }

func (pl *pipeline) setQueued(queued bool) { pl.awaitsTurn = queued }

// holdSlot gives x to the last proposal of a round that takeWaiting has just returned. It returns false if the round is
// empty, or if the partition already has maxSlots.
func (pl *pipeline) holdSlot(round []*proposal, x *slot) bool {
	if len(round) == 0 || pl.slots == maxSlots {
		return false
	}
	round[len(round)-1].slot = x
	pl.slots++
	pl.check()
	return true
}

// markStored records how many tickets the log has accepted. It ignores the gate of an older epoch.
func (pl *pipeline) markStored(gate ticketGate) {
	if gate.epoch == pl.epoch {
		pl.storedTickets = gate.next
	}
	pl.check()
}

// oldestUnstored returns the first proposal that Raft has received but not stored, or nil.
func (pl *pipeline) oldestUnstored() *proposal {
	inRaft, _ := pl.split()
	i, _ := slices.BinarySearchFunc(inRaft, pl.storedTickets, func(o *proposal, n uint64) int {
		return cmp.Compare(o.ticket.n, n)
	})
	if i == len(inRaft) {
		return nil
	}
	return inRaft[i]
}

// remove takes the proposal of an applied entry out of flight. It returns nil if that has already happened.
func (pl *pipeline) remove(t ticket) *proposal {
	// The proposal is the first in the list, unless earlier proposals were rejected.
	i := slices.IndexFunc(pl.inflight, func(o *proposal) bool {
		return o.ticket.epoch == t.epoch && o.ticket.n == t.n
	})
	if i < 0 {
		return nil
	}

	o := pl.inflight[i]
	pl.inflight = slices.Delete(pl.inflight, i, i+1)
	pl.release(o)
	pl.check()
	return o
}

// removeFrom takes the proposals with ticket number n or higher out of flight, and returns them in order.
func (pl *pipeline) removeFrom(n uint64) (gone []*proposal) {
	kept := pl.inflight[:0]
	for _, o := range pl.inflight {
		if o.ticket.n >= n {
			gone = append(gone, o)
			pl.release(o)
		} else {
			kept = append(kept, o)
		}
	}
	clear(pl.inflight[len(kept):])
	pl.inflight = kept
	pl.check()
	return gone
}

// release frees the capacity of a proposal that leaves the in-flight list.
func (pl *pipeline) release(o *proposal) {
	pl.inflightBytes -= int64(len(o.data))
	pl.moved = time.Now()
	if o.slot != nil {
		pl.slots--
	}
}

// breakAt records that the log rejects ticket n of an epoch, and all later ones (safety rule 15). It returns false if
// that affects no ticket of the current epoch. Otherwise the caller must fail these proposals.
func (pl *pipeline) breakAt(epoch, n uint64) bool {
	if epoch != pl.epoch || n >= pl.nextTicket {
		return false
	}
	pl.broken = true
	return true
}

// isBroken reports whether the log would reject a new proposal, because it has rejected one of the current epoch.
func (pl *pipeline) isBroken() bool { return pl.broken }

// awaitISR adds a committed proposal to those that wait for min.insync.replicas.
func (pl *pipeline) awaitISR(o *proposal) { pl.awaitingISR = append(pl.awaitingISR, o) }

// takeAwaitingISR removes and returns the proposals that wait for min.insync.replicas, oldest first.
func (pl *pipeline) takeAwaitingISR() []*proposal {
	late := pl.awaitingISR
	pl.awaitingISR = nil
	return late
}

// returnAwaitingISR puts back the proposals from takeAwaitingISR that must wait longer.
func (pl *pipeline) returnAwaitingISR(late []*proposal) {
	pl.awaitingISR = append(late, pl.awaitingISR...)
}

// shrink frees the memory of the lists, which must be empty.
func (pl *pipeline) shrink() { pl.inflight, pl.awaitingISR = nil, nil }

// check panics if the tickets are out of order, or if the counts disagree with the in-flight list.
func (pl *pipeline) check() {
	if !invariants.Enabled {
		return
	}
	if pl.storedTickets > pl.submittedTickets || pl.submittedTickets > pl.nextTicket {
		panic(fmt.Sprintf("partition: tickets: stored %d, submitted %d, next %d",
			pl.storedTickets, pl.submittedTickets, pl.nextTicket))
	}

	bytes, slots, lowest := int64(0), 0, uint64(0)
	for _, o := range pl.inflight {
		if o.ticket.epoch != pl.epoch || o.ticket.n < lowest || o.ticket.n >= pl.nextTicket {
			panic(fmt.Sprintf("partition: ticket %+v is in flight, want epoch %d and a number in [%d, %d)",
				o.ticket, pl.epoch, lowest, pl.nextTicket))
		}
		lowest = o.ticket.n + 1
		bytes += int64(len(o.data))
		if o.slot != nil {
			slots++
		}
	}
	if bytes != pl.inflightBytes || slots != pl.slots {
		panic(fmt.Sprintf("partition: %d bytes and %d slots are in flight, but %d and %d are counted",
			bytes, slots, pl.inflightBytes, pl.slots))
	}
}
