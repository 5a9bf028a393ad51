package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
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

	image atomic.Pointer[meta.Image] // the metadata from which the field above was parsed
	// maintained is the metadata that the last call of maintainOnce saw. It can be older than t.image, which requests
	// also update.
	maintained atomic.Pointer[meta.Image]
	// settingsMu is held while ledger settings are compared and logged, so that the setting MaxLength is never turned
	// on after NeedsAdmission.
	settingsMu iolock.Mutex

	used      atomic.Int64 // when a client last used the queue, in Unix ns
	consumers atomic.Int64
	closed    atomic.Int64 // when the queue was found closed, in Unix ns; 0 if it is open
	deleting  atomic.Bool  // deleteIfUnused is deleting the queue

	halves   *halves      // used only by maintainOnce; nil if it must be loaded from the ledger
	examined atomic.Int64 // a copy of halves.next for other goroutines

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
		return
	}
	if !l.s.Node.Leased() { // without the metadata lease, this broker may have missed a policy change
		l.schedule(clockRetry)
		return
	}
	l.maintenance.maintained.Store(l.s.Node.Image())
	limits := l.syncSettings()
	if limits == nil {
		return
	}
	now, trusted := l.clock()
	l.releaseDue(now, trusted)
	if trusted {
		l.expire(l.ctx, limits)
	}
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
}

func summarize(state *ledger.Ledger) ledgerSummary {
	due, _ := state.NextDue()
	return ledgerSummary{
		state.Ready(), state.Dead(), due, int64(state.Consumers()), state.Unadmitted(), counted(state),
		state.Next(),
	}
}

// ledgerChanged schedules the work that a change of the ledger requires.
func (l *Leadership) ledgerChanged(a ledgerSummary) {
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

// scheduleIfStale schedules l.maintain in three cases: the metadata has changed; the queue has messages, so its first
// message may have changed; or a deletion is in progress and may have been abandoned.
func (l *Leadership) scheduleIfStale() {
	t, img := &l.maintenance, l.s.Node.Image()
	if t.headChecked.Load() || t.closed.Load() > 0 || t.image.Load() != img || t.maintained.Load() != img {
		l.schedule(0)
	}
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
		l.schedule(clockRetry)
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

// limits returns the options of the queue. It returns nil if the queue is being deleted or l is nil.
func (l *Leadership) limits() *options.Queue {
	if l == nil {
		return nil
	}
	if known := l.maintenance.limits.Load(); known != nil {
		return known
	}
	return options.ForQueue(l.s.Node.Image(), l.key.Topic) // this broker has only just become the leader
}

// initSettings logs the ledger settings of a new queue, before its first leader logs any other command.
func (l *Leadership) initSettings() {
	if !l.s.Serving() {
		return // the queue is being reopened at startup, so it is not new
	}
	limits := options.ForQueue(l.s.Node.Image(), l.key.Topic)
	if limits == nil {
		return
	}
	l.maintenance.limits.Store(limits)
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) { commands = limits.Changes(state) })
	if len(commands) > 0 {
		l.submit(&proposal{commands: commands})
	}
}

// syncSettings parses the queue's options again if the metadata has changed, and logs commands that update the ledger's
// settings to match.
func (l *Leadership) syncSettings() *options.Queue {
	if l.maintenance.image.Load() == l.s.Node.Image() {
		return l.maintenance.limits.Load()
	}
	l.maintenance.settingsMu.Lock()
	defer l.maintenance.settingsMu.Unlock()
	img := l.s.Node.Image() // read under the lock, so that older settings never replace newer ones
	if old := l.maintenance.image.Load(); old != nil && old.Policies == img.Policies &&
		old.TopicsByID[l.key.Topic] == img.TopicsByID[l.key.Topic] {
		l.maintenance.image.Store(img)
		return l.maintenance.limits.Load()
	}
	limits := options.ForQueue(img, l.key.Topic)
	if limits == nil { // the queue is being deleted
		return l.maintenance.limits.Load()
	}
	var commands []ledger.Command
	l.View(func(state *ledger.Ledger) { commands = limits.Changes(state) })
	logged := len(commands) == 0 || l.propose(&proposal{commands: commands}) == nil
	l.maintenance.limits.Store(limits)
	if logged {
		l.maintenance.image.Store(img)
	}
	return limits
}

// applyPolicies logs the settings from the newest policies in all queues that this broker leads. A request that changes
// a policy waits for this function. Once the request returns, the policy therefore also applies to records from Kafka
// producers.
func (s *Leaders) applyPolicies(ctx context.Context) {
	img := s.Node.Image()
	if applied := s.policiesApplied.Load(); applied != nil && applied.Policies == img.Policies {
		return
	}
	leads := s.all()
	done := make(chan struct{})
	s.Go(func() {
		defer close(done)
		var all sync.WaitGroup
		for _, l := range leads {
			all.Go(func() { l.syncSettings() })
		}
		all.Wait()
		s.policiesApplied.Store(img)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-s.Ctx.Done():
	}
}

// acceptsAppends reports whether the ledger's settings reflect every completed policy change. If they do not, a limit
// that has been removed could still drop a new message.
func (l *Leadership) acceptsAppends() bool {
	if !l.s.Node.Leased() {
		return false
	}
	img := l.s.Node.Image()
	l.syncSettings()
	logged := l.maintenance.image.Load()
	return logged != nil && logged.Version >= img.Version
}

// limitsCurrent reports whether the given options reflect every completed policy change. Call it after choosing the
// messages that exceed a limit, and before logging their removal. This ensures that a limit never removes a message
// that was confirmed after the limit was deleted.
func (l *Leadership) limitsCurrent(limits *options.Queue) bool {
	if l.s.Node.Leased() && l.syncSettings() == limits {
		return true
	}
	l.schedule(clockRetry)
	return false
}

// dropExcess logs the removal of messages over the length limit. It returns true if it removed any.
func (l *Leadership) dropExcess(limits *options.Queue, gone []ledger.Range) bool {
	return len(gone) > 0 && l.limitsCurrent(limits) &&
		l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Remove, Reason: ledger.ReasonMaxLength, Ranges: gone}}}) == nil
}
