package queue

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// tending is what a leader does for its queue by the clock and by the content of its messages: it logs settings that have changed and
// retries that are due, lets messages expire, and publishes dead letters. It runs when something is due, and never twice at a time.
type tending struct {
	mu      sync.Mutex // guards the following
	timer   *time.Timer
	planned int64 // ms since 1970: when the timer ends; 0: it does not run
	running bool
	again   bool
	head    head

	// seen says that the oldest ready message was looked at since one became ready. Messages expire at the head of the queue only.
	seen   atomic.Bool
	limits atomic.Pointer[limits]

	image atomic.Pointer[meta.Image] // from which limits were made
	// tended is the metadata at the last tendOnce. It can be older than image, because requests also bring the limits up to date.
	tended atomic.Pointer[meta.Image]
	// setting is held while settings of the ledger are compared and logged: MaxLength must not be set after screening has begun.
	setting iolock.Mutex

	used      atomic.Int64 // when a client last asked for the queue, in ns since 1970
	consumers atomic.Int64
	closed    atomic.Int64 // when the queue was found closed, in ns since 1970; 0: it is open
	leaving   atomic.Bool  // the queue is being deleted, because nobody uses it

	halves   *halves      // of tendOnce; nil: they have to be read from the ledger
	examined atomic.Int64 // halves.next

	weighing iolock.Mutex // guards weight
	weight   weight
	bytes    atomic.Int64 // the weight, as it was found last
}

// head is a message at the head of the queue, and when it expires.
type head struct {
	offset, deadline int64
	limits           *limits
}

const (
	// headWait is how long after a queue has got its first message its leader looks whether it expires.
	headWait = 20 * time.Millisecond
	// expireAtOnce bounds the messages of one command that removes expired ones. Each may become a dead letter.
	expireAtOnce = 10_000
)

// plan has the queue tended after d, or earlier if that was planned.
func (l *lead) plan(d time.Duration) {
	t := &l.tending
	at := time.Now().Add(d).UnixMilli()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.planned > 0 && t.planned <= at || l.ctx.Err() != nil || !l.s.serving.Load() {
		return
	}
	t.planned = at
	if t.timer == nil {
		t.timer = time.AfterFunc(d, func() { l.s.wg.Go(l.tend) })
	} else {
		t.timer.Reset(d)
	}
}

// planIn is plan for a time in ms, which may be too long for a Duration.
func (l *lead) planIn(ms int64) {
	l.plan(time.Duration(min(max(ms, 0), time.Hour.Milliseconds())) * time.Millisecond)
}

// planAt is plan for a time of the cluster's clock, in ms since 1970.
func (l *lead) planAt(ms int64) {
	if l.s.serving.Load() {
		now, _ := l.s.clock()
		l.planIn(ms - now)
	}
}

// tend does all that is due. Calls that come meanwhile have it done once more.
func (l *lead) tend() {
	t := &l.tending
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
		l.tendOnce()
		t.mu.Lock()
		more = t.again && l.leads()
	}
	t.running = false
	t.mu.Unlock()
}

func (l *lead) tendOnce() {
	if !l.leads() {
		return
	}
	if !l.s.node.Leased() { // a policy may have changed
		l.plan(clockRetry)
		return
	}
	l.tending.tended.Store(l.s.node.Image())
	limits := l.keepSettings()
	if limits == nil {
		return
	}
	now, trusted := l.clock()
	l.wake(now, trusted)
	if trusted {
		l.expire(l.ctx, limits)
	}
	l.shorten(limits)
	l.weigh(limits)
	if limits.checking != nil {
		l.tendHalves(limits.checking)
	}
	l.bury(limits)
	l.leaveUnused(limits)
	l.openAbandoned()
}

// apparent is what a change of the ledger tells at a glance.
type apparent struct {
	ready, dead int64
	due         int64 // of the next retry; 0: there is none
	consumers   int64
	unread      int64 // messages that the ledger takes when the leader has read them
	counted     int64 // ready messages that count for x-max-length
	next        int64 // of the ledger
}

func glance(book *ledger.Ledger) apparent {
	due, _ := book.NextDue()
	return apparent{book.Ready(), book.Dead(), due, int64(book.Consumers()), book.Unadmitted(), counted(book), book.Next()}
}

// glanced plans what a change of the ledger makes necessary.
func (l *lead) glanced(a apparent) {
	if a.unread > 0 {
		l.screen()
	}
	if a.ready == 0 {
		l.tending.seen.Store(false)
	} else if !l.tending.seen.Swap(true) {
		l.plan(headWait)
	}
	if a.due > 0 {
		l.planAt(min(a.due, l.messages.ahead.nextPass(a.due)))
	}
	if l.half && a.next > l.tending.examined.Load() {
		l.plan(0)
	}
	if l.tending.consumers.Swap(a.consumers) > a.consumers {
		l.use()
		l.plan(0) // it may have been the last one
	}
	if limits := l.tending.limits.Load(); a.dead > l.letters.inHand.Load() || limits != nil && (limits.maxBytes >= 0 || limits.tooMany(a.counted) > 0) {
		l.plan(0)
	}
}

// beginSettings logs the settings of a new queue before any other command of its first leader.
func (l *lead) beginSettings() {
	if !l.s.serving.Load() {
		return // the queue is not new
	}
	limits := limitsOf(l.s.node.Image(), l.key)
	if limits == nil {
		return
	}
	l.tending.limits.Store(limits)
	var commands []ledger.Command
	l.view(func(book *ledger.Ledger) { commands = limits.changes(book) })
	if len(commands) > 0 {
		l.submit(&proposal{commands: commands})
	}
}

// look has the queue tended if the metadata has changed, if its first message may have, or if somebody deletes it, who may fail.
func (l *lead) look() {
	t, img := &l.tending, l.s.node.Image()
	if t.seen.Load() || t.closed.Load() > 0 || t.image.Load() != img || t.tended.Load() != img {
		l.plan(0)
	}
}

// keepSettings logs settings of the ledger that are not as the queue's arguments and policy say.
func (l *lead) keepSettings() *limits {
	if l.tending.image.Load() == l.s.node.Image() {
		return l.tending.limits.Load()
	}
	l.tending.setting.Lock()
	defer l.tending.setting.Unlock()
	img := l.s.node.Image() // read under the lock, so that older settings never replace newer ones
	if old := l.tending.image.Load(); old != nil && old.Policies == img.Policies && old.TopicsByID[l.key.Topic] == img.TopicsByID[l.key.Topic] {
		l.tending.image.Store(img)
		return l.tending.limits.Load()
	}
	limits := limitsOf(img, l.key)
	if limits == nil { // the queue is being deleted
		return l.tending.limits.Load()
	}
	var commands []ledger.Command
	l.view(func(book *ledger.Ledger) { commands = limits.changes(book) })
	logged := len(commands) == 0 || l.propose(&proposal{commands: commands}) == nil
	l.tending.limits.Store(limits)
	if logged {
		l.tending.image.Store(img)
	}
	return limits
}

// clockRetry is the pause before a leader asks again for a clock that it can trust.
const clockRetry = 100 * time.Millisecond

// wake makes delayed messages ready whose time has come, and plans the next look.
func (l *lead) wake(now int64, trusted bool) {
	var due int64
	l.view(func(book *ledger.Ledger) { due, _ = book.NextDue() })
	if due == 0 {
		return
	}
	if !trusted {
		l.plan(clockRetry)
		return
	}
	l.readAhead(now, due)
	if due > now {
		l.planIn(due - now)
	} else if l.propose(&proposal{}) != nil { // any frame brings the time
		l.plan(clockRetry)
	}
}

// deadline is when a message expires, in ms since 1970.
func (l *limits) deadline(m *stored) int64 {
	ttl, ok := m.message.Expiration()
	if !ok || l.ttl >= 0 && l.ttl < ttl {
		ttl = l.ttl
	}
	if ttl < 0 {
		return math.MaxInt64
	}
	from := max(m.time, l.due(m)) // a delayed message begins to age when its time has come
	if ttl > math.MaxInt64-from {
		return math.MaxInt64
	}
	return from + ttl
}

// expired says whether a message that was assigned must not be delivered any more. What a consumer waited for when it was stored does not
// expire, unless a transaction has held it back.
func (l *lead) expired(d *ledger.Delivery, m *stored) bool {
	limits := l.tending.limits.Load()
	if (d.Immediate && d.Offset >= l.screened.heldBack.Load()) || limits == nil {
		return false
	}
	deadline := limits.deadline(m)
	if deadline == math.MaxInt64 {
		return false
	}
	now, trusted := l.clock()
	return trusted && deadline <= now
}

// expireNow removes what has expired before somebody counts the messages, or takes one.
func (l *lead) expireNow(ctx context.Context) {
	limits, ready := l.keepSettings(), int64(0)
	l.view(func(book *ledger.Ledger) { ready = book.Ready() })
	if limits != nil && ready > 0 {
		l.shorten(limits)
		l.expire(ctx, limits)
	}
}

// expire removes the expired messages at the head of the queue, and plans the next look.
func (l *lead) expire(ctx context.Context, limits *limits) {
	for l.leads() && ctx.Err() == nil {
		now, trusted := l.clock()
		if !trusted {
			return
		}
		gone, absent, next := l.doomed(ctx, limits, now)
		var commands []ledger.Command
		if len(gone) > 0 {
			commands = append(commands, ledger.Command{Kind: ledger.Remove, Reason: ledger.ReasonExpired, Ranges: gone})
		}
		if len(absent) > 0 {
			commands = append(commands, ledger.Command{Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: absent})
		}
		if next > now && next < math.MaxInt64 {
			l.planIn(next - now)
		}
		if len(commands) == 0 || !l.stillApply(limits) || l.propose(&proposal{commands: commands}) != nil {
			return
		}
	}
}

// first returns the deadline of the oldest ready message; 0 if it is not known yet. A message is looked at once.
func (t *tending) first(offset int64, limits *limits) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.head.offset != offset || t.head.limits != limits {
		return 0
	}
	return t.head.deadline
}

func (t *tending) setFirst(h head) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.head = h
}

// doomed finds the messages at the head of the queue that have expired, and offsets without a message. next is when the first of the others
// expires.
func (l *lead) doomed(ctx context.Context, limits *limits, now int64) (gone, absent []ledger.Range, next int64) {
	var oldest []ledger.Range
	var end int64
	screened := false
	l.view(func(book *ledger.Ledger) {
		end, screened = book.End(), book.Setting(ledger.NeedsAdmission) != 0
		oldest = book.OldestReady(deliverAtOnce, knownBelow(book))
	})
	if len(oldest) > 0 {
		if next = l.tending.first(int64(oldest[0].First), limits); next > now {
			return nil, nil, next
		}
	}
	for _, r := range oldest {
		for offset := r.First; offset <= r.Last; offset++ {
			m, err := l.messages.read(l, int64(offset), end)
			if errors.Is(err, errNoMessage) {
				absent = append(absent, ledger.Range{First: offset, Last: offset})
				continue
			}
			if err != nil {
				return gone, absent, math.MaxInt64 // a consumer's delivery tells of it
			}
			if next = limits.deadline(&m); next > now {
				l.tending.setFirst(head{int64(offset), next, limits})
				return gone, absent, next
			}
			if !screened && limits.ttl >= 0 && m.time+limits.ttl <= now { // so have all that are as old
				return l.older(ctx, now-limits.ttl, end), absent, 0
			}
			gone = append(gone, ledger.Range{First: offset, Last: offset})
		}
	}
	return gone, absent, 0
}

// older returns the oldest ready messages that were stored at a time or before it. All are below end.
func (l *lead) older(ctx context.Context, time, end int64) (ranges []ledger.Range) {
	newer, _, _, err := l.log.OffsetForTime(ctx, time+1)
	if err != nil {
		return nil
	}
	if newer >= 0 {
		end = min(end, newer)
	}
	l.view(func(book *ledger.Ledger) { ranges = book.OldestReady(expireAtOnce, end) })
	return ranges
}
