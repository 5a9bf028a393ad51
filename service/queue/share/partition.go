package share

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/service/queue/host"
)

// sharePartition is the leader's working copy of one group's ledger, together with the acquisition locks. Its method
// flush writes the changes to the log.
type sharePartition struct {
	l     *leadership
	group string

	// These two fields are guarded by b.l.mu.
	id       uint64 // the ledger's ID once all submitted frames are applied; 0 if there is no ledger
	checkers int    // number of running calls of syncGrant

	grantMu iolock.Mutex // held while the group's Grant is requested and applied (rule S4)

	mu            iolock.Mutex // guards the following fields, and is held while batches are read
	ledger        *ledger      // nil until the group begins to read the partition
	checked       uint64       // Service.tick just before the request for the last applied Grant
	unlogged      []span
	sessions      map[*Session]bool // open sessions that have fetched
	changed       chan struct{}     // see the method changes
	timer         *time.Timer       // fires when a lock may have expired; nil if not scheduled
	timerAt       time.Time
	deadLettering bool // writeLetters is running
	stalled       bool // the last dead-letter write failed or was slow, so rejections do not wait for it
}

func (b *sharePartition) alive() bool { return b.l.leads() }

func (b *sharePartition) release(c *Session) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.sessions, c)
	b.failHeld(func(s *span) bool { return s.holder == c })
	b.wake() // if only one session remains, it may now acquire the records that it has failed
}

// write changes the state of records, and queues the change for b.flush.
func (b *sharePartition) write(s span) {
	b.ledger.write(s)
	s.claim = claim{}
	if n := len(b.unlogged); n > 0 && b.unlogged[n-1].joins(&s) {
		b.unlogged[n-1].last = s.last
	} else {
		b.unlogged = append(b.unlogged, s)
	}
}

func (b *sharePartition) settle(first, last int64) { b.write(span{first: first, last: last}) }

// flush submits the queued changes and returns their commit, or nil if there are none. It must be called before b.mu is
// released.
func (b *sharePartition) flush() *commit {
	if len(b.unlogged) == 0 {
		return nil
	}
	c := b.l.submit(func(c *commit) { c.frame = appendWrite(c.frame, b.ledger.id, b.unlogged) })
	b.unlogged = b.unlogged[:0]
	return c
}

// changes returns a channel that is closed when records become ready or are settled.
func (b *sharePartition) changes() <-chan struct{} {
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

func (b *sharePartition) wake() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// publish is called after deliveries have ended. It flushes, wakes waiting sessions, and starts dead-lettering.
func (b *sharePartition) publish() *commit {
	c := b.flush()
	if c != nil {
		b.wake()
		b.startDeadLetters()
	}
	return c
}

// othersFirst is how long a record is withheld from the session that failed it, if the group has other sessions. It
// keeps one faulty consumer from using up all delivery attempts at once.
const othersFirst = time.Second

// fail ends deliveries that were not accepted. The records become ready again, unless they have reached the delivery
// limit.
func (b *sharePartition) fail(s span, set *settings) {
	s.claim = claim{failed: s.holder, until: time.Now().Add(othersFirst)}
	s.failures = min(s.failures+1, maxDeliveries)
	b.l.s.count(returnedRecords, s.size())
	if int(s.failures) >= set.DeliveryLimit {
		b.l.s.count(exhaustedRecords, s.size())
		b.archive(s, exhausted, set)
		return
	}
	b.write(s)
}

// archive ensures that records are never delivered again. If they have a dead-letter destination, the records stay in
// the ledger until they are written to it.
func (b *sharePartition) archive(s span, why status, set *settings) {
	// Older brokers would not apply the deny rules of a topic to its %FAILED% queue.
	protected := b.l.s.node.Image().Feature(meta.FeatureBalsa) >= meta.KeptLevel
	kept := set.DeadLetterTopic != "" || (why == exhausted && set.DefaultLimit && protected)
	if !kept {
		b.countSkipped(why, s.size())
		b.settle(s.first, s.last)
		return
	}
	s.status, s.claim = why, claim{}
	b.write(s)
}

// countSkipped counts records that the group has given up on, and that no dead-letter destination receives.
func (b *sharePartition) countSkipped(why status, records int64) {
	reason := drops.Rejected
	if why == exhausted {
		reason = drops.DeliveryLimit
	}
	if s, t := b.l.s, b.l.s.node.Image().TopicByID(b.l.m.key.Topic); t != nil && s.queues != nil {
		s.queues.Drops.Add(host.OwnerOf(t.Queue, t.Name), reason, records)
	}
}

// failHeld fails the deliveries of the acquired records that match the predicate.
func (b *sharePartition) failHeld(which func(*span) bool) {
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

// scheduleExpiry ensures that b.expire runs no later than the given time.
func (b *sharePartition) scheduleExpiry(until time.Time) {
	if b.timer != nil {
		if !until.Before(b.timerAt) {
			return
		}
		b.timer.Stop()
	}
	b.timer, b.timerAt = time.AfterFunc(time.Until(until), b.expire), until
}

// expire fails the deliveries whose locks have expired, and wakes the sessions from which records were withheld.
func (b *sharePartition) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timer = nil
	now := time.Now()
	b.failHeld(func(s *span) bool {
		if s.until.After(now) {
			b.scheduleExpiry(s.until)
			return false
		}
		b.l.s.count(expiredLocks, s.size())
		return true
	})
	b.wake()
}

// trim settles the records below the log start, except those that await dead-lettering.
func (b *sharePartition) trim() {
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

// end returns the offset below which the group may read.
func (b *sharePartition) end(set *settings) int64 {
	if set.ReadCommitted {
		return b.l.log.LastStableOffset()
	}
	return b.l.log.HighWatermark()
}
