package amqp10

import (
	"math"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// This file applies the consumer timeout. Clients buffer up to a thousand deliveries, and do not attach a lost link
// again. The timeout therefore runs only while a client settles none of the earlier deliveries of its session, and it
// leaves the link attached, unless that would keep the messages from all other consumers.

const (
	// overdueInterval is how often a session with unsettled deliveries checks their consumer timeouts.
	overdueInterval = time.Second
	// overduePause is the minimum time without deliveries after a timeout, so that others can take the messages.
	overduePause = 3 * time.Second
)

// progress is what the checks for timeouts know of a link.
type progress struct {
	oldest uint64        // the tag of its oldest unsettled delivery
	since  time.Duration // the ConsumerTime of the last check that found progress; 0 before the first
}

// responses sums up the outcomes that a session has received. It includes those for requeued deliveries, because the
// client must work these off before it reaches any later ones.
type responses struct {
	earliest uint64 // the lowest tag with an outcome since the last check
	end      uint64 // one more than the highest tag with an outcome
	awaited  bool   // a link may be parked
}

// noteOutcomeLocked records an outcome for an inclusive range of tags, and resumes the session's parked links.
func (s *session) noteOutcomeLocked(first, last uint64) {
	r := &s.responses
	r.earliest = min(r.earliest, first)
	r.end = max(r.end, min(last+1, s.nextDelivery))
	if !r.awaited {
		return
	}

	r.awaited = false
	s.eachOutgoingLocked(func(o *outgoing) {
		if o.parked {
			o.parked = false
			o.regrant = true
			o.wakeLocked()
		}
	})
}

func (s *session) watchOverdueLocked() {
	if s.overdue == nil {
		s.overdue = time.AfterFunc(overdueInterval, func() { s.c.locked(s.checkOverdueLocked) })
	}
}

func (s *session) checkOverdueLocked() {
	s.overdue = nil
	if s.ending || s.unsettled.Count() == 0 {
		return
	}

	s.watchOverdueLocked()
	s.requeueOverdueLocked(s.c.ConsumerTime())
}

// requeueOverdueLocked takes the overdue deliveries from the links that have made no progress for their timeouts.
func (s *session) requeueOverdueLocked(now time.Duration) {
	c := s.c
	earliest := s.responses.earliest
	s.responses.earliest = math.MaxUint64

	for o, oldest := range s.oldestLocked() {
		if o.progress.since == 0 || o.progress.oldest != oldest || earliest < oldest {
			o.progress = progress{oldest: oldest, since: now}
		}

		switch timeout := c.Queues.ConsumerTimeout(c.VHost, o.queue); {
		case now-o.progress.since < timeout:
		case o.excludesOthers():
			c.Metrics.Overdue.Add(float64(o.held))
			o.closeLocked(wire.Errorf(wire.PreconditionFailed,
				"the single active consumer has settled nothing within the consumer timeout of %d ms",
				timeout.Milliseconds()))
		default:
			// A client that has settled a later delivery has only skipped this one. Any other client may be hung.
			if s.responses.end <= oldest {
				o.parked = true
				s.responses.awaited = true
			}
			o.requeueLocked(now - timeout)
		}
	}
}

// excludesOthers reports whether the link's queue has a single active consumer. No other consumer gets its messages
// for as long as the link is attached.
func (o *outgoing) excludesOthers() bool {
	q, exists := o.c.Queues.Queue(o.c.VHost, o.queue)
	return exists && q.Topic.Queue != nil && options.FlagsOf(q.Topic.Queue.Arguments).SingleActive
}

// oldestLocked returns the tag of the oldest unsettled delivery of each active link that has one.
func (s *session) oldestLocked() map[*outgoing]uint64 {
	holders := 0
	s.eachOutgoingLocked(func(o *outgoing) {
		if o.held > 0 {
			holders++
		}
	})

	oldest := map[*outgoing]uint64{}
	for _, d := range s.unsettled.List() {
		if len(oldest) == holders {
			break
		}
		if _, found := oldest[d.Consumer]; !found && d.Consumer != nil && !d.Consumer.closing {
			oldest[d.Consumer] = d.Tag
		}
	}
	return oldest
}

// requeueLocked requeues the link's deliveries that were sent up to the given time. The client is not notified, and its
// later outcomes for them do not reach the queue.
func (o *outgoing) requeueLocked(sentBy time.Duration) {
	c, s := o.c, o.s
	var last uint64
	for _, d := range s.unsettled.List() {
		if d.At <= sentBy {
			last = d.Tag
		}
	}

	var numbers []uint64
	for _, d := range s.unsettled.TakeRange(nil, 0, last, o) {
		numbers = append(numbers, d.Number)
	}
	o.held -= len(numbers)
	c.Metrics.Overdue.Add(float64(len(numbers)))
	c.Log.Warn("an AMQP link has exceeded the consumer timeout",
		"queue", o.queue, "requeued", len(numbers), "parked", o.parked)

	// The queue must learn of the pause first, or it could assign the messages to this link again.
	o.pauses++
	o.busy.Add(1)
	c.spawn(func() {
		defer o.busy.Done()
		c.delivering.Lock()
		defer c.delivering.Unlock()

		o.consumer.Grant(0, false)
		o.consumer.Settle(queue.Released, numbers...)
		time.AfterFunc(overduePause, func() { c.locked(o.endPauseLocked) })
	})
}

func (o *outgoing) endPauseLocked() {
	o.pauses--
	o.regrant = true
	o.wakeLocked()
}

// usableCreditLocked returns the credit that the broker may use now.
func (o *outgoing) usableCreditLocked() uint32 {
	if o.pauses > 0 || o.parked {
		return 0
	}
	return o.credit
}
