package share

import (
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// book is the leader's copy of one group's ledger, with the locks. Each change of it goes into the log by flush.
type book struct {
	l     *lead
	group string

	// Guarded by the lead's mu.
	id       uint64 // of the ledger, as the submitted frames have it; 0: there is none
	checkers int    // calls of check that are under way

	asking iolock.Mutex // held from a question to the coordinator until its answer is carried out (rule S4)

	mu       iolock.Mutex // guards the following. It is held while batches are read
	ledger   *ledger      // nil: the group has not begun to read the partition
	checked  uint64       // the tick before the last question whose answer was carried out
	unlogged []span
	sessions map[*Session]bool // those that have fetched and are not closed
	changed  chan struct{}     // see changes
	alarm    *time.Timer       // goes off when a lock may have run out; nil: it is not set
	alarmAt  time.Time
	burying  bool // writeLetters runs
	stalled  bool // the latest dead letters failed or were late, so rejections do not wait for theirs
}

func (b *book) lives() bool { return b.l.leads() }

func (b *book) release(c *Session) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.sessions, c)
	b.failHeld(func(s *span) bool { return s.holder == c })
	b.wake() // the last session need not leave records to others
}

// write changes how records stand.
func (b *book) write(s span) {
	b.ledger.write(s)
	s.claim = claim{}
	if n := len(b.unlogged); n > 0 && b.unlogged[n-1].joins(&s) {
		b.unlogged[n-1].last = s.last
	} else {
		b.unlogged = append(b.unlogged, s)
	}
}

func (b *book) settle(first, last int64) { b.write(span{first: first, last: last}) }

// flush submits what was written, and returns its commit; nil if nothing was. It is called before b.mu is given back.
func (b *book) flush() *commit {
	if len(b.unlogged) == 0 {
		return nil
	}
	c := b.l.submit(func(c *commit) { c.frame = appendWrite(c.frame, b.ledger.id, b.unlogged) })
	b.unlogged = b.unlogged[:0]
	return c
}

// changes returns a channel that is closed when records become ready or are settled.
func (b *book) changes() <-chan struct{} {
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

func (b *book) wake() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// publish follows the end of deliveries: it logs them, wakes who waits, and sees to the dead letters.
func (b *book) publish() *commit {
	c := b.flush()
	if c != nil {
		b.wake()
		b.bury()
	}
	return c
}

// othersFirst is how long a record is kept from the session that has failed with it, if the group has others. So one faulty consumer does not
// use up all deliveries at once.
const othersFirst = time.Second

// fail ends deliveries that were not accepted. The records are ready again, unless that has happened too often.
func (b *book) fail(s span, set *settings) {
	s.claim = claim{failed: s.holder, until: time.Now().Add(othersFirst)}
	s.failures = min(s.failures+1, maxDeliveries)
	b.l.s.count(returnedRecords, s.size())
	if int(s.failures) >= set.DeliveryLimit {
		b.l.s.count(exhaustedRecords, s.size())
		b.kill(s, exhausted, set)
		return
	}
	b.write(s)
}

// kill gives records up. They wait for their dead letters if the group has a topic for them.
func (b *book) kill(s span, why fate, set *settings) {
	if set.DeadLetterTopic == "" {
		b.settle(s.first, s.last)
		return
	}
	s.fate, s.claim = why, claim{}
	b.write(s)
}

// failHeld fails the held records that which chooses.
func (b *book) failHeld(which func(*span) bool) {
	if b.ledger == nil || b.l.ctx.Err() != nil {
		return
	}
	var chosen []span
	for i := range b.ledger.spans {
		if s := &b.ledger.spans[i]; s.holder != nil && which(s) {
			chosen = append(chosen, *s)
		}
	}
	for _, s := range chosen {
		b.fail(s, b.l.s.settings(b.group))
	}
	b.publish()
}

// watch sees to it that the locks are looked at when until has come.
func (b *book) watch(until time.Time) {
	if b.alarm != nil {
		if !until.Before(b.alarmAt) {
			return
		}
		b.alarm.Stop()
	}
	b.alarm, b.alarmAt = time.AfterFunc(time.Until(until), b.expire), until
}

// expire ends the locks that have run out, and wakes the sessions from which records were kept.
func (b *book) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.alarm = nil
	now := time.Now()
	b.failHeld(func(s *span) bool {
		if s.until.After(now) {
			b.watch(s.until)
			return false
		}
		b.l.s.count(expiredLocks, s.size())
		return true
	})
	b.wake()
}

// trim settles what lies below the log start. Records that wait for their dead letters go on waiting.
func (b *book) trim() {
	start := b.l.log.LogStart()
	if start <= b.ledger.start() {
		return
	}
	for _, s := range b.ledger.within(0, start-1) {
		if !s.dead() {
			b.settle(s.first, s.last)
		}
	}
	if b.ledger.next < start {
		b.settle(b.ledger.next, start-1)
	}
	b.publish()
}

// end is the offset below which the group may read.
func (b *book) end(set *settings) int64 {
	if set.ReadCommitted {
		return b.l.log.LastStableOffset()
	}
	return b.l.log.HighWatermark()
}
