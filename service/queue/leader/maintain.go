package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// maintenance is the state of a leader's background work for its partition: logging changed settings, releasing delayed
// messages, expiring messages, enforcing limits and dead-lettering. The work runs when something is due, and never
// concurrently with itself.
type maintenance struct {
	mu      sync.Mutex // guards the five fields below
	timer   *time.Timer
	planned int64 // when the timer fires, in Unix ms; 0 if it is not running
	running bool
	again   bool
	head    head

	// headChecked is set once an expiry check has been scheduled for a non-empty queue, and is cleared when the queue
	// is empty. Messages expire only at the head of the queue.
	headChecked atomic.Bool
	limits      atomic.Pointer[options.Queue]

	// The options of a queue change only with the policies and its hold. These are results of policiesOf, or nil.
	parsed     atomic.Pointer[meta.Policies] // the policies from which t.limits was parsed
	logged     atomic.Pointer[meta.Policies] // the policies that the ledger's settings reflect
	maintained atomic.Pointer[meta.Policies] // the policies that maintainOnce saw; nil if it must run again
	// settingsMu is held while ledger settings are compared and logged, so that the setting MaxLength is never turned
	// on after NeedsAdmission.
	settingsMu iolock.Mutex
	// backlogTTL is the policy's TTL from before the cluster could record it in ledgers, or nil. settingsMu guards it.
	backlogTTL *int64

	used      atomic.Int64 // when a client last used the queue, as a duration since Leadership.began
	consumers atomic.Int64
	closed    atomic.Int64 // when the queue was found closed, in Unix ns; 0 if it is open
	deleting  atomic.Bool  // deleteIfUnused is deleting the queue

	// For a queue on hold; see noticeProducers.
	producersBack atomic.Int64 // when a new message was stored, in Unix ms
	onlyRestored  atomic.Int64 // the end of the log when it was last found to have no new message

	halves       *halves      // used only by maintainOnce; nil if it must be loaded from the ledger
	halvesLoaded bool         // used only by maintainOnce
	examined     atomic.Int64 // a copy of halves.next for other goroutines

	backlogMu iolock.Mutex // guards backlog
	backlog   backlogBytes
	bytes     atomic.Int64 // the last measured size of the ready messages
}

const (
	// headWait is how long after a queue becomes non-empty its leader checks the first message for expiry.
	headWait = 20 * time.Millisecond
	// expireAtOnce bounds the expired messages that one command removes. Each of them may have to be dead-lettered.
	expireAtOnce = 10_000
)

// schedule runs l.maintain after the duration d, unless an earlier run is already scheduled.
func (l *Leadership) schedule(d time.Duration) {
	t := &l.maintenance
	at := time.Now().Add(d).UnixMilli()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.planned > 0 && t.planned <= at || l.ctx.Err() != nil || !l.s.Serving() {
		return
	}
	t.planned = at
	if t.timer == nil {
		t.timer = time.AfterFunc(d, func() { l.s.Go(l.maintain) })
	} else {
		t.timer.Reset(d)
	}
}

// stopTimer cancels the scheduled run.
func (t *maintenance) stopTimer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	t.timer, t.planned = nil, 0
}

// dropTimer releases the timer unless a run is scheduled.
func (t *maintenance) dropTimer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.planned == 0 {
		t.timer = nil
	}
}

// markStale makes Leaders.Maintain schedule the maintenance.
func (l *Leadership) markStale() {
	l.maintenance.maintained.Store(nil)
	l.touch()
}

// retrySoon repeats the maintenance, which has found that the clock is not trusted or the metadata lease is missing.
// That affects all queues of the broker at once, so Leaders.Maintain paces the sleeping ones.
func (l *Leadership) retrySoon() {
	if l.log.Sleep().Asleep() {
		l.markStale()
	} else {
		l.schedule(clockRetry)
	}
}

// scheduleIn calls l.schedule with a delay in ms. It caps the delay, which could otherwise overflow a time.Duration.
func (l *Leadership) scheduleIn(ms int64) {
	l.schedule(time.Duration(min(max(ms, 0), time.Hour.Milliseconds())) * time.Millisecond)
}

// scheduleAt calls l.schedule for a time on the cluster's clock, in Unix ms.
func (l *Leadership) scheduleAt(ms int64) {
	if l.s.Serving() {
		now, _ := l.s.Clock()
		l.scheduleIn(ms - now)
	}
}

// maintain does all work that is due. If it is called while it is already running, the running call repeats the work
// once more.
func (l *Leadership) maintain() {
	t := &l.maintenance
	t.mu.Lock()
	t.planned = 0
	if t.running {
		t.again = true
		t.mu.Unlock()
		return
	}
	t.running = true
	for more := true; more; {
		t.again = false
		t.mu.Unlock()
		l.maintainOnce()
		t.mu.Lock()
		more = t.again && l.Active()
	}
	t.running = false
	t.mu.Unlock()
}

func (l *Leadership) maintainOnce() {
	if !l.Active() {
		l.markStale() // the leader of a stalled disk may continue
		return
	}
	if !l.s.Node.Lease.Leased() { // without the metadata lease, this broker may have missed a policy change
		l.retrySoon()
		return
	}
	l.maintenance.maintained.Store(policiesOf(l.s.Node.Image()))
	limits := l.currentLimits()
	if limits == nil {
		return
	}
	if l.log.Sleep().Asleep() {
		defer l.finishAsleep()
	}
	standby := l.standby.Load()
	if l.followed.Swap(false) { // This may be the first run since the ledger became a standby.
		l.forgetRecords()
	}
	if standby { // rule M22
		return
	}
	l.admitIfNeeded() // the leadership may have begun before the broker started to serve
	l.releaseIfNeeded()
	now, trusted := l.clock()
	l.releaseDue(now, trusted)
	l.forgetExpiredIDs(now, trusted)
	l.expire(l.ctx, limits)
	l.enforceMaxLength(limits)
	l.enforceMaxBytes(limits)
	if limits.HalfCheck != nil {
		l.maintainHalves(limits.HalfCheck)
	}
	l.publishDeadLetters(limits)
	l.deleteIfUnused(limits)
	l.reopenAbandoned()
}

// ledgerSummary holds the counts that the leader uses to decide what to do after the ledger has changed.
type ledgerSummary struct {
	ready, dead int64
	due         int64 // when the next delayed message is due, or 0
	consumers   int64
	unread      int64 // messages that await admission
	counted     int64 // ready messages that count against x-max-length
	next        int64 // see ledger.Ledger.Next
	lastDue     int64 // see ledger.Ledger.LastDue
	idsDue      int64 // see ledger.Ledger.IDsDue
}

func summarize(state *ledger.Ledger) ledgerSummary {
	due, _ := state.NextDue()
	return ledgerSummary{
		state.Ready(), state.Dead(), due, int64(state.Consumers()), state.Unadmitted(), counted(state),
		state.Next(), state.LastDue(), state.IDsDue(),
	}
}

// ledgerChanged schedules the work that a change of the ledger requires.
func (l *Leadership) ledgerChanged(a ledgerSummary) {
	if l.standby.Load() {
		return
	}
	if a.unread > 0 {
		l.startAdmitting()
	}
	if a.ready == 0 {
		l.maintenance.headChecked.Store(false)
	} else if !l.maintenance.headChecked.Swap(true) {
		l.schedule(headWait)
	}
	if a.due > 0 {
		l.scheduleAt(min(a.due, l.messages.ahead.nextPass(a.due)))
	}
	if a.lastDue >= Held {
		l.startReleasing()
	}
	if a.idsDue > 0 && l.large.Load() {
		l.scheduleAt(a.idsDue + forgetIDsAfter)
	}
	if l.half && a.next > l.maintenance.examined.Load() {
		l.schedule(0)
	}
	if l.maintenance.consumers.Swap(a.consumers) > a.consumers {
		l.markUsed()
		l.schedule(0) // the last consumer may have left
	}
	if limits := l.maintenance.limits.Load(); a.dead > l.republisher.inFlight.Load() || limits != nil &&
		(limits.MaxBytes >= 0 || limits.Excess(a.counted) > 0) {
		l.schedule(0)
	}
}

// stale reports whether the maintenance must run although nothing has scheduled it. There are four cases: the policies
// have changed; markStale was called; a deletion is in progress and may have been abandoned; or the queue is awake and
// has messages, so its first message may have changed.
func (l *Leadership) stale(policies *meta.Policies) bool {
	t := &l.maintenance
	return t.maintained.Load() != policies || t.closed.Load() > 0 || (t.headChecked.Load() && !l.log.Sleep().Asleep())
}

// clockRetry is the pause before a leader checks again whether its clock is trusted and it has the metadata lease.
const clockRetry = 100 * time.Millisecond

// releaseDue ends the delay of the messages that are due, and schedules the next check.
func (l *Leadership) releaseDue(now int64, trusted bool) {
	var due int64
	l.View(func(state *ledger.Ledger) { due, _ = state.NextDue() })
	if due == 0 {
		return
	}
	if !trusted {
		l.retrySoon()
		return
	}
	l.readAhead(now, due)
	if due > now {
		l.scheduleIn(due - now)
		// Every frame carries the leader's clock, so an empty frame is enough to release due messages.
	} else if l.propose(&proposal{}) != nil {
		l.schedule(clockRetry)
	}
}

// dropExcess logs the removal of messages over the length limit. It returns true if it removed any.
func (l *Leadership) dropExcess(limits *options.Queue, gone []ledger.Range) bool {
	return len(gone) > 0 && l.limitsCurrent(limits) &&
		l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonMaxLength, Ranges: gone}}}) == nil
}
