package partition

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/stopwatch"
	"github.com/balsa-broker/balsa/segment"
)

// The phases of a replica.
const (
	phaseRunning  int32 = iota // Raft runs
	phaseStopping              // fallAsleep is stopping Raft
	phaseAsleep
	phaseStarting // Start is running; the replica still counts as sleeping
)

// transitions lists the phases that may follow each phase.
var transitions = [...][]int32{
	phaseRunning:  {phaseStopping},             // the leader is idle, or has told its follower to sleep
	phaseStopping: {phaseAsleep, phaseRunning}, // it runs again if a vote or a change of members came first
	phaseAsleep:   {phaseStarting},
	phaseStarting: {phaseRunning, phaseAsleep}, // it stays asleep if it has failed
}

// Sleep is the state machine that stops and starts the Raft instance of an idle replica. A sleeping replica has no
// goroutine or open file, and keeps what it has applied (docs/design/sleep.md).
type Sleep struct {
	*env
	replica interface {
		replicaView
		whileIdle(term uint64, leads bool, stop func() bool) bool
		rest(at *SleepPoint) error
		startRaft() error
		run()
		leadAsStandIn(term uint64)
		standInAt(at *SleepPoint)
		appendDurably(e segment.NewEntry) error
		resume(at *SleepPoint, term uint64)
		setLeaderTerm(term uint64)
		notifyChanged()
	}
	followers *Followers
	group     *Group
	integrity *Integrity
	reserve   *Reserve

	// transition serializes the changes of the phase. While the replica sleeps, its holder takes the place of the loop.
	transition iolock.Mutex
	phase      atomic.Int32
	held       atomic.Bool // see standsIn; it changes along with the leadership, under Partition.mu

	point     atomic.Pointer[SleepPoint] // where the replica last slept, or nil
	ballot    atomic.Pointer[ballot]     // the vote for a change of voters that is not complete, or nil
	creating  stopwatch.Watch            // times the creation of the directory
	early     atomic.Bool                // see Early
	idleSince atomic.Int64               // when the loop first saw the log end at idleIndex, in Unix ns
	idleIndex uint64                     // owned by the loop
	// firstSleep is the term since which every election up to point was a wake. It is 0 until the replica falls asleep.
	firstSleep atomic.Uint64

	mu         sync.Mutex  // guards the fields below, and is held to leave phaseRunning
	told       *SleepPoint // the point at which this follower should fall asleep
	polledTerm uint64      // the term of the last entry at polledAt; see Polled
	polledAt   time.Time
	electingAt time.Time // when the replica started, or ElectionContinues was last called
}

// beginAsleep sets the first phase of a replica that opens without Raft.
func (s *Sleep) beginAsleep() { s.phase.Store(phaseAsleep) }

// enter changes the phase. transition must be held.
func (s *Sleep) enter(next int32) {
	if last := s.phase.Swap(next); !slices.Contains(transitions[last], next) {
		panic(fmt.Sprintf("partition: sleep phase %d follows phase %d", next, last))
	}
}

// whileAsleep calls f if the replica sleeps, and keeps it from waking meanwhile.
func (s *Sleep) whileAsleep(f func()) {
	s.transition.Lock()
	defer s.transition.Unlock()
	if s.Point() != nil {
		f()
	}
}

// standsIn reports whether this replica serves as the leader without being Raft's leader. Proposals are then accepted,
// but held until it has won an election.
func (s *Sleep) standsIn() bool { return s.held.Load() }

// Asleep reports whether the replica sleeps. It also reports true for a stand-in that is being woken, until that
// replica has won the election.
func (s *Sleep) Asleep() bool { return s.standsIn() || s.phase.Load() != phaseRunning }

// Point returns the point at which the replica sleeps, or nil if its Raft instance runs. The replica has the log up
// to that point only if the point counts it as in sync.
func (s *Sleep) Point() *SleepPoint {
	if now := s.phase.Load(); now != phaseAsleep && now != phaseStarting {
		return nil
	}
	return s.point.Load()
}
