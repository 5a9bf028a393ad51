package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/options"
)

// maintenance is what a leader does for its queue by the clock and by the content of its messages: it logs settings that have changed and
// retries that are due, lets messages expire, and publishes dead letters. It runs when something is due, and never twice at a time.
type maintenance struct {
	mu      sync.Mutex // guards the following
	timer   *time.Timer
	planned int64 // ms since 1970: when the timer ends; 0: it does not run
	running bool
	again   bool
	head    head

	// headChecked says that the oldest ready message was looked at since one became ready. Messages expire at the head of the queue only.
	headChecked atomic.Bool
	limits      atomic.Pointer[options.Queue]

	image atomic.Pointer[meta.Image] // from which limits were made
	// maintained is the metadata at the last tendOnce. It can be older than image, because requests also bring the limits up to date.
	maintained atomic.Pointer[meta.Image]
	// settingsMu is held while settings of the ledger are compared and logged: MaxLength must not be set after screening has begun.
	settingsMu iolock.Mutex

	used      atomic.Int64 // when a client last asked for the queue, in ns since 1970
	consumers atomic.Int64
	closed    atomic.Int64 // when the queue was found closed, in ns since 1970; 0: it is open
	deleting  atomic.Bool  // the queue is being deleted, because nobody uses it

	halves   *halves      // of tendOnce; nil: they have to be read from the ledger
	examined atomic.Int64 // halves.next

	backlogMu iolock.Mutex // guards weight
	backlog   backlogBytes
	bytes     atomic.Int64 // the weight, as it was found last
}

const (
	// headWait is how long after a queue has got its first message its leader looks whether it expires.
	headWait = 20 * time.Millisecond
	// expireAtOnce bounds the messages of one command that removes expired ones. Each may become a dead letter.
	expireAtOnce = 10_000
)

// schedule has the queue tended after d, or earlier if that was planned.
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

// scheduleIn is plan for a time in ms, which may be too long for a Duration.
func (l *Leadership) scheduleIn(ms int64) {
	l.schedule(time.Duration(min(max(ms, 0), time.Hour.Milliseconds())) * time.Millisecond)
}

// scheduleAt is plan for a time of the cluster's clock, in ms since 1970.
func (l *Leadership) scheduleAt(ms int64) {
	if l.s.Serving() {
		now, _ := l.s.Clock()
		l.scheduleIn(ms - now)
	}
}

// maintain does all that is due. Calls that come meanwhile have it done once more.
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
	if !l.s.Node.Leased() { // a policy may have changed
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

// ledgerSummary is what a change of the ledger tells at a glance.
type ledgerSummary struct {
	ready, dead int64
	due         int64 // of the next retry; 0: there is none
	consumers   int64
	unread      int64 // messages that the ledger takes when the leader has read them
	counted     int64 // ready messages that count for x-max-length
	next        int64 // of the ledger
}

func summarize(state *ledger.Ledger) ledgerSummary {
	due, _ := state.NextDue()
	return ledgerSummary{state.Ready(), state.Dead(), due, int64(state.Consumers()), state.Unadmitted(), counted(state), state.Next()}
}

// ledgerChanged plans what a change of the ledger makes necessary.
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
		l.schedule(0) // it may have been the last one
	}
	if limits := l.maintenance.limits.Load(); a.dead > l.republisher.inFlight.Load() || limits != nil && (limits.MaxBytes >= 0 || limits.Excess(a.counted) > 0) {
		l.schedule(0)
	}
}

// scheduleIfStale has the queue tended if the metadata has changed, if its first message may have, or if somebody deletes it, who may fail.
func (l *Leadership) scheduleIfStale() {
	t, img := &l.maintenance, l.s.Node.Image()
	if t.headChecked.Load() || t.closed.Load() > 0 || t.image.Load() != img || t.maintained.Load() != img {
		l.schedule(0)
	}
}

// clockRetry is the pause before a leader asks again for a clock that it can trust.
const clockRetry = 100 * time.Millisecond

// releaseDue makes delayed messages ready whose time has come, and plans the next look.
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
	} else if l.propose(&proposal{}) != nil { // any frame brings the time
		l.schedule(clockRetry)
	}
}
