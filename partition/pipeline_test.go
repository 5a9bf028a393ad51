package partition

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// pipelineRun drives a pipeline as the Partition does. Slices take the place of Raft and the log.
type pipelineRun struct {
	pipeline
	rnd    *rand.Rand
	gate   ticketGate
	queued []*proposal // submitted to Raft
	log    []*proposal // stored, and not yet applied

	accepted, applied, failed []*proposal
}

// step lets one random event happen.
func (r *pipelineRun) step() {
	switch event := r.rnd.IntN(10); {
	case event < 3 && !r.isBroken():
		o := &proposal{data: make([]byte, r.rnd.IntN(100)), ticket: ticket{kind: kindBatch}}
		r.add(o, 1)
		r.accepted = append(r.accepted, o)
	case event < 5:
		round := r.takeWaiting(time.Time{})
		r.holdSlot(round, &slot{})
		r.queued = append(r.queued, round...)
	case event < 8 && len(r.queued) > 0:
		o := r.queued[0]
		r.queued = r.queued[1:]
		if r.rnd.IntN(10) > 0 { // otherwise Raft drops it
			r.store(o, o.ticket)
		}
	case len(r.log) > 0:
		r.applyNext()
	}
	if r.isBroken() && r.count() == 0 {
		r.newEpoch()
	}
}

// store passes a ticket to the gate. o is nil for a fence.
func (r *pipelineRun) store(o *proposal, t ticket) {
	if r.gate.admit(t, 1) && o != nil {
		r.log = append(r.log, o)
	}
	r.markStored(r.gate)
	if r.gate.void && r.breakAt(r.gate.epoch, r.gate.next) {
		r.failed = append(r.failed, r.removeFrom(r.gate.next)...)
	}
}

func (r *pipelineRun) applyNext() {
	r.applied = append(r.applied, r.remove(r.log[0].ticket))
	r.log = r.log[1:]
}

// drain lets Raft store all that is left, followed by a fence, and applies the log.
func (r *pipelineRun) drain() {
	for _, o := range append(r.queued, r.takeWaiting(time.Time{})...) {
		r.store(o, o.ticket)
	}
	r.store(nil, r.fenceTicket(1))
	for len(r.log) > 0 {
		r.applyNext()
	}
}

// Whichever proposals Raft drops:
//   - each proposal leaves the pipeline exactly once, and none fails that the log has stored;
//   - proposals are applied in the order in which they were accepted;
//   - an empty pipeline has freed all its capacity.
func TestPipelineEndsEachProposalOnce(t *testing.T) {
	for seed := range uint64(300) {
		r := &pipelineRun{rnd: rand.New(rand.NewPCG(seed, 0))}
		r.newEpoch()
		for range 200 {
			r.step()
		}
		r.drain()

		hasFailed := func(o *proposal) bool { return slices.Contains(r.failed, o) }
		want := slices.DeleteFunc(slices.Clone(r.accepted), hasFailed)
		if !slices.Equal(r.applied, want) || len(r.applied)+len(r.failed) != len(r.accepted) {
			t.Fatalf("seed %d: of %d proposals, %d have failed and %d were applied; want all the others, in order",
				seed, len(r.accepted), len(r.failed), len(r.applied))
		}
		if r.hasUnanswered() || r.inflightBytes != 0 || r.slots != 0 {
			t.Fatalf("seed %d: after a fence, %d proposals hold %d bytes and %d slots, want none",
				seed, r.count(), r.inflightBytes, r.slots)
		}
	}
}

func TestPipelineRenumbersHeldProposals(t *testing.T) {
	var pl pipeline
	first, second := &proposal{}, &proposal{}
	pl.add(first, 1)
	pl.add(second, 1)
	pl.renumber(2)

	want := [2]ticket{{term: 2, epoch: 1, n: 0}, {term: 2, epoch: 1, n: 1}}
	if got := [2]ticket{first.ticket, second.ticket}; got != want {
		t.Errorf("after the election, the held proposals have the tickets %+v, want %+v", got, want)
	}
	if o := pl.oldestUnstored(); o != nil {
		t.Errorf("before any round, Raft is said to have the proposal %+v, want none", o.ticket)
	}
	pl.takeWaiting(time.Time{})
	pl.markStored(ticketGate{epoch: 1, next: 1})
	if pl.oldestUnstored() != second {
		t.Error("after the first proposal is stored, the oldest unstored one is not the second")
	}
}

func TestPipelineChecksItsTickets(t *testing.T) {
	var pl pipeline
	o := &proposal{}
	pl.add(o, 1)
	mustViolate(t, "a stored proposal that was not submitted", func() { pl.markStored(ticketGate{next: 1}) })
	mustViolate(t, "a new epoch while a proposal is in flight", pl.newEpoch)
	o.complete()
	mustViolate(t, "a second completion", o.complete)
}
