package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/partition"
)

// phase is a step in the life of a replica. These are the transitions:
//
//	fresh -> resting -> opening -> open -> closing -> failed -> opening
//	fresh -> opening               opening -> failed
//	resting -> fresh                                      a joining replica is needed
//	opening -> fresh                                      stale metadata may not open a recovered replica
//	any idle phase -> rewriting -> fresh, resting, failed a recovery or a restore
//	any idle phase -> removing
//	open, resting -> fresh                                the broker stops
type phase uint8

// In the first four phases, a replica is idle. In the others, exactly one operation runs.
const (
	fresh   phase = iota // it waits for its turn to rest or to open
	resting              // it is not needed; see RestKind
	open                 // it has a partition, which may sleep
	failed               // see cause
	opening
	closing
	rewriting
	removing // this phase is final
)

func (p phase) String() string {
	return [...]string{"fresh", "resting", "open", "failed", "opening", "closing", "rewriting", "removing"}[p]
}

// cause says what ends the failure of a replica.
type cause uint8

const (
	noFailure cause = iota
	retryable       // it is opened again after a pause
	damaged         // it must be rebuilt from the other replicas
	unclean         // it must be recovered after a power loss (safety rule 13)
)

const (
	// RetryPause is the least time between two attempts to open or to recover a replica.
	RetryPause     = 5 * time.Second
	maxReopenPause = 30 * time.Second
	// reportPause is the time between two reports of a damaged replica to its leader.
	reportPause = time.Second
)

// failure says why a replica is not open. It lasts through the operation that tries to end it.
type failure struct {
	cause   cause
	err     error
	retryAt time.Time
	waits   string                 // why the replica has not been rebuilt or recovered yet
	log     *partition.LogPosition // of an unclean replica
}

// lifecycle is the state of a replica. It is a value without locks or I/O, and only next changes it.
type lifecycle struct {
	phase phase
	// rest lasts through opening, because other brokers are answered from it, and through a restore.
	rest       RestKind
	classified bool  // rest has been decided
	unwanted   bool  // the metadata no longer lists the replica; this can happen in any phase
	found      bool  // the directory existed at startup, so stale metadata may open the replica
	old        bool  // the replica was opened from stale metadata
	stops      uint8 // how often in a row it has stopped soon after it was opened

	point   *partition.SleepPoint // set with RestStored
	refused uint64                // the term of a recovery that the replica has rejected
	failure
}

// event is one of the types below.
type event any

type (
	// listed says whether the metadata places the replica here.
	listed bool
	// classify decides whether a fresh replica rests.
	classify struct {
		rest  RestKind
		point *partition.SleepPoint
	}
	// join ends the rest of a replica that is being added to its group.
	join struct{}

	// startOpen opens a replica that does not rest. Like the next two, it says whether the metadata is current.
	startOpen struct {
		now     time.Time
		current bool
	}
	// startLoad opens a resting replica.
	startLoad    struct{ current bool }
	startRestore struct{ current bool }
	// startRecovery rewrites a replica whose log the recovery of the given term has chosen.
	startRecovery struct {
		term uint64
		now  time.Time
	}
	startClose  struct{}
	startRemove struct{}

	// unloaded says that an operation, or the stop of the broker, has taken the partition away.
	unloaded struct{}
	endOpen  struct {
		err error
		now time.Time
	}
	// endClose has the error with which a partition has stopped, and the time for which it had run.
	endClose struct {
		err error
		now time.Time
		ran time.Duration
	}
	endRecovery struct {
		term uint64
		err  error
		now  time.Time
	}
	endRestore struct{ written bool }

	// report is the turn of a damaged replica to be reported to its leader.
	report struct{ now time.Time }
	// explain says why a failed replica still waits.
	explain string
)

func (l lifecycle) isIdle() bool { return l.phase <= failed }

// mayOpen reports whether it is time to open or to classify a replica.
func (l lifecycle) mayOpen(now time.Time, metadataIsCurrent bool) bool {
	// Stale metadata may list a replica that has moved away. Creating it again would let it vote twice in a term.
	if !l.found && !metadataIsCurrent {
		return false
	}

	retryIsDue := l.phase == failed && l.cause == retryable && !now.Before(l.retryAt)
	return l.phase == fresh || retryIsDue
}

// accepts reports whether an event can happen now.
func (l lifecycle) accepts(e event) bool {
	switch e := e.(type) {
	case classify:
		return l.phase == fresh && !l.classified
	case join:
		return l.rest == RestJoining && !l.unwanted
	case startOpen:
		return l.classified && l.mayOpen(e.now, e.current)
	case startLoad:
		return l.phase == resting && l.rest != RestRestoring && !l.unwanted
	case startRestore:
		// Stale metadata may list a replica that has voted and was deleted since (safety rule 1).
		return l.phase == resting && l.rest == RestRestoring && !l.unwanted && e.current
	case startRecovery:
		return l.isIdle() && l.refused != e.term && !e.now.Before(l.retryAt)
	case startClose:
		return l.phase == open
	case startRemove:
		return l.isIdle() && l.unwanted
	case endOpen:
		return l.phase == opening
	case endClose:
		return l.phase == closing
	case endRecovery, endRestore:
		return l.phase == rewriting
	case report:
		return l.phase == failed && l.cause == damaged && !e.now.Before(l.retryAt)
	case explain:
		return l.cause != noFailure && l.waits != string(e)
	case listed, unloaded:
		return true
	}
	panic(fmt.Sprintf("replica: unknown event %T", e))
}

// next returns the state after an event. If ok is false, the event cannot happen now and has changed nothing. After an
// accepted start event, the caller must run the operation, and report its end.
func (l lifecycle) next(e event) (_ lifecycle, ok bool) {
	if !l.accepts(e) {
		return l, false
	}

	// Apply the event. One that leaves the replica without an operation or a partition sets the phase fresh.
	switch e := e.(type) {
	case listed:
		l.unwanted = !bool(e)
	case classify:
		l.classified = true
		l.rest, l.point = e.rest, e.point
	case join:
		l.rest = RestNone
	case startOpen:
		l.phase, l.old = opening, !e.current
	case startLoad:
		l.phase, l.old = opening, !e.current
	case startRestore:
		l.phase = rewriting
	case startRecovery:
		l.phase, l.classified = rewriting, true
	case startClose:
		l.phase = closing
	case startRemove:
		l.phase = removing
	case unloaded:
		l.rest, l.point = RestNone, nil
		if l.phase == open {
			l.phase = fresh
		}
	case endOpen:
		l.afterOpen(e)
	case endClose:
		l.afterClose(e)
	case endRecovery:
		l.afterRecovery(e)
	case endRestore:
		l.phase = fresh
		if e.written {
			l.found, l.classified = true, false
			l.rest = RestNone
		}
	case report:
		l.retryAt = e.now.Add(reportPause)
	case explain:
		l.waits = string(e)
		if l.cause == unclean {
			l.err = fmt.Errorf("%w: %w", ErrNeedsRecovery, &partition.Unclean{LogPosition: *l.log})
		}
	}

	// The phase of such a replica follows from why it has no partition.
	switch {
	case !l.isIdle() || l.phase == open:
	case l.rest != RestNone:
		l.phase = resting
	case l.cause != noFailure:
		l.phase = failed
	default:
		l.phase = fresh
	}
	return l, true
}

func (l *lifecycle) afterOpen(e endOpen) {
	l.phase = fresh
	l.rest, l.point = RestNone, nil
	switch {
	case e.err == nil:
		l.phase, l.failure = open, failure{}
	case errors.Is(e.err, partition.ErrChosen):
		// A recovery has rewritten the log. Only current metadata can say that the recovery is over.
		l.found = false
	default:
		l.fail(e.err, e.now, RetryPause)
	}
}

// afterClose doubles the pause with each failure. The pause is reset if the replica has run for a minute.
func (l *lifecycle) afterClose(e endClose) {
	const maxDoublings = 10
	if e.ran > 2*maxReopenPause {
		l.stops = 0
	}
	l.phase = fresh
	l.fail(e.err, e.now, min(RetryPause<<l.stops, maxReopenPause))
	l.stops = min(l.stops+1, maxDoublings)
}

func (l *lifecycle) afterRecovery(e endRecovery) {
	l.phase = fresh
	switch {
	case e.err == nil:
		l.failure = failure{}
	case errors.Is(e.err, partition.ErrLogChanged):
		// The replica continues unchanged, and a log is chosen again.
		l.refused = e.term
	default:
		// The recovery is repeated, so an earlier cause remains.
		l.cause = max(l.cause, retryable)
		l.err, l.retryAt = e.err, e.now.Add(RetryPause)
	}
}

// fail records an error of the replica's partition. Damage is reported without the pause.
func (l *lifecycle) fail(err error, now time.Time, pause time.Duration) {
	l.failure = failure{cause: retryable, err: err, retryAt: now.Add(pause)}
	if partition.IsDamage(err) {
		l.cause, l.retryAt = damaged, now
	} else if u, ok := errors.AsType[*partition.Unclean](err); ok {
		l.cause, l.log = unclean, &u.LogPosition
	}
}

// violation describes a broken invariant, given whether the replica has a partition. It is "" for a valid state.
func (l lifecycle) violation(hasPartition bool) string {
	switch {
	case l.isIdle() && (l.phase == open) != hasPartition:
		return "an idle replica has a partition exactly if it is open"
	case l.isIdle() && (l.phase == resting) != (l.rest != RestNone):
		return "an idle replica rests exactly if it has a reason"
	case l.isIdle() && (l.phase == failed) != (l.cause != noFailure):
		return "an idle replica has failed exactly if it has a cause"
	case (l.cause != noFailure) != (l.err != nil) || (l.cause == unclean) != (l.log != nil):
		return "a failure has an error, and that of an unclean replica has the position of its log"
	case l.phase == opening && (l.cause == damaged || l.cause == unclean):
		return "a damaged or unclean replica is not opened"
	}
	return ""
}
