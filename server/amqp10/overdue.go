package amqp10

import (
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
	// overduePause is how long a link gets no deliveries after a timeout, so that others can take its messages.
	overduePause = 3 * time.Second
)

// place is the position of a link's oldest unsettled delivery in its session. It changes when the client makes
// progress.
type place struct {
	tag   uint64
	ahead int // the session's unsettled deliveries before this one
}

// progress is what the checks for timeouts know of a link.
type progress struct {
	place place
	since time.Duration // when a check first found this place, measured from the start of the connection; 0 before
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
	s.requeueOverdueLocked(time.Since(s.c.Started))
}

// requeueOverdueLocked takes the overdue deliveries from the links that have made no progress for their timeouts.
func (s *session) requeueOverdueLocked(now time.Duration) {
	c := s.c
	for o, at := range s.placesLocked() {
		if o.progress.since == 0 || o.progress.place != at {
			o.progress = progress{place: at, since: now}
		}

		switch timeout := c.Queues.ConsumerTimeout(c.VHost, o.queue); {
		case now-o.progress.since < timeout:
		case o.excludesOthers():
			c.Metrics.Overdue.Add(float64(o.held))
			o.closeLocked(wire.Errorf(wire.PreconditionFailed,
				"the single active consumer has settled nothing within the consumer timeout of %d ms", timeout.Milliseconds()))
		default:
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

// placesLocked returns the place of each active link that has unsettled deliveries.
func (s *session) placesLocked() map[*outgoing]place {
	holders := 0
	s.eachOutgoingLocked(func(o *outgoing) {
		if o.held > 0 {
			holders++
		}
	})

	places, ahead := map[*outgoing]place{}, 0
	for _, d := range s.unsettled.List() {
		if len(places) == holders {
			break
		}
		if d.Consumer == nil {
			continue
		}
		if _, found := places[d.Consumer]; !found && !d.Consumer.closing {
			places[d.Consumer] = place{d.Tag, ahead}
		}
		ahead++
	}
	return places
}

// requeueLocked requeues the link's deliveries that were sent up to the given time. The client is not notified, and its
// later outcomes for them are ignored.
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
	c.Log.Warn("an AMQP link has exceeded the consumer timeout", "queue", o.queue, "requeued", len(numbers))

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
	if o.pauses > 0 {
		return 0
	}
	return o.credit
}
