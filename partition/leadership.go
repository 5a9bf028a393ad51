package partition

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/invariants"
)

// leadership says in which term this replica leads, and whether it accepts proposals. Only the Partition uses it, under
// Partition.mu. It does no I/O.
//
// Nothing is accepted before the term's barrier, a fence (kindFence), is applied (safety rule 16), or while the
// leadership is being transferred (rule 15).
type leadership struct {
	term      uint64 // 0 if this replica does not lead; the three flags are then false
	since     int64  // when it became the leader, in Unix ms
	ready     bool   // the barrier is applied, or is not needed
	paused    bool   // a transfer is in progress, or has failed
	refence   bool   // a transfer has failed; appends resume after the next fence
	fenceSent time.Time
}

// currentTerm returns the term in which this replica leads, or 0.
func (l *leadership) currentTerm() uint64 { return l.term }

// sinceMillis returns when the last leadership began.
func (l *leadership) sinceMillis() int64 { return l.since }

func (l *leadership) leads() bool    { return l.term != 0 }
func (l *leadership) isReady() bool  { return l.term != 0 && l.ready }
func (l *leadership) isPaused() bool { return l.paused }

// begin starts a leadership, which is not ready yet.
func (l *leadership) begin(term uint64, now time.Time) {
	l.term = term
	l.since = now.UnixMilli()
	l.fenceSent = time.Time{}
}

// skipBarrier makes a leader ready that has applied its whole log.
func (l *leadership) skipBarrier() {
	l.ready = true
	l.check()
}

// continueIn moves a stand-in's leadership to a later term, without a new barrier.
func (l *leadership) continueIn(term uint64) {
	l.term = term
	l.check()
}

// end ends the leadership, and any transfer with it.
func (l *leadership) end() {
	l.term = 0
	l.ready = false
	l.paused, l.refence = false, false
}

// pause holds new proposals back for a transfer.
func (l *leadership) pause() {
	l.paused = true
	l.check()
}

// transferFailed asks for a fence at once. Raft may reject entries for a moment longer, so the pause ends only when
// that fence is applied.
func (l *leadership) transferFailed() {
	l.refence = true
	l.fenceSent = l.fenceSent.Add(-fenceEvery)
	l.check()
}

// needsFence reports whether proposals must wait until a fence is applied.
func (l *leadership) needsFence() bool { return !l.ready || l.refence }

// nextFence returns the earliest time for another fence. wall is the clock from which begin got its time.
func (l *leadership) nextFence(wall func() time.Time) time.Time {
	if l.ready {
		return l.fenceSent.Add(fenceEvery)
	}

	// Retry the barrier less and less often: the new leader may be waiting until a majority has disk space, and every
	// attempt adds an entry to the log, which a slow follower must sync.
	led := time.Duration(wall().UnixMilli()-l.since) * time.Millisecond
	return l.fenceSent.Add(min(max(led/2, fenceEvery), reconcileEvery))
}

// sentFence records that a fence was submitted.
func (l *leadership) sentFence(now time.Time) { l.fenceSent = now }

// fenceApplied records that a fence of the current term and ticket epoch is applied. It reports whether that has ended
// a pause.
func (l *leadership) fenceApplied() (resumed bool) {
	l.ready = true
	resumed = l.refence
	if resumed {
		l.paused, l.refence = false, false
	}
	l.check()
	return resumed
}

// check panics if a replica that does not lead has a leader's flags.
func (l *leadership) check() {
	if !invariants.Enabled {
		return
	}
	if l.term == 0 && (l.ready || l.paused || l.refence) {
		panic(fmt.Sprintf("partition: a replica that does not lead has the state %+v", *l))
	}
}

// checkAccepts panics unless a proposal may be put in flight now.
func (l *leadership) checkAccepts() {
	if !invariants.Enabled {
		return
	}
	if !l.isReady() || l.paused {
		panic(fmt.Sprintf("partition: a proposal is accepted in the state %+v", *l))
	}
}
