package amqp

import (
	"cmp"
	"math"
	"time"

	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

const (
	// requeued is the value of delivery.number for a delivery that was requeued after a consumer timeout.
	requeued = math.MaxUint64
	// overduePause is the minimum time between two checks of a channel for consumer timeouts. Each check scans all
	// unacknowledged deliveries of the channel.
	overduePause = 100 * time.Millisecond
)

// overdueTimer fires when the next delivery of a channel may exceed its consumer timeout. The connection's lock guards
// it.
type overdueTimer struct {
	timer *time.Timer
	at    time.Duration // the ConsumerTime that the timer was set for; 0 if it is not running
}

func (o *overdueTimer) stop() {
	if o.timer != nil {
		o.timer.Stop()
	}
	o.at = 0
}

// checkOverdueBy ensures that the channel's deliveries are checked for timeouts no later than the given time. The
// caller holds the lock.
func (ch *channel) checkOverdueBy(at time.Duration) {
	o := &ch.overdue
	if o.at != 0 && o.at <= at {
		return
	}
	o.stop()
	o.at = at
	o.timer = time.AfterFunc(at-ch.c.ConsumerTime(), func() {
		ch.c.Mu.Lock()
		defer ch.c.Mu.Unlock()
		if !ch.closed && !ch.c.Ended {
			ch.refreshTimeouts()
			ch.requeueOverdue()
		}
	})
}

// refreshTimeout reloads the consumer timeout, and reports whether it has changed.
func (k *consumer) refreshTimeout() bool {
	c, old := k.ch.c, k.timeout
	k.timeout = cmp.Or(k.ownTimeout, c.Queues.ConsumerTimeout(c.VHost, k.name))
	return k.timeout != old
}

// refreshTimeouts calls refreshTimeout for the consumers that must acknowledge. The caller holds the lock.
func (ch *channel) refreshTimeouts() (changed bool) {
	for k := range ch.open {
		changed = (!k.noAck && k.refreshTimeout()) || changed
	}
	return changed
}

// Tick applies changes of policies and settings to the consumer timeouts of all channels. The caller holds the lock.
func (c *conn) Tick() {
	for _, ch := range c.channels {
		if ch.refreshTimeouts() {
			ch.requeueOverdue()
		}
	}
}

// requeueOverdue requeues the deliveries that have exceeded their consumer timeout, cancels their consumers, and plans the next check.
// The client may still settle these deliveries, which then has no effect. The caller holds the lock.
func (ch *channel) requeueOverdue() {
	ch.overdue.stop()
	now, next := ch.c.ConsumerTime(), options.NoTimeout
	overdue := map[*consumer][]uint64{}
	list := ch.unacked.List()
	for i := range list {
		d := &list[i]
		switch {
		case d.Consumer == nil || d.Number == requeued:
		case now < d.At+d.Consumer.timeout:
			next = min(next, d.At+d.Consumer.timeout)
		default:
			overdue[d.Consumer] = append(overdue[d.Consumer], d.Number)
			d.Number = requeued
		}
	}
	if next < options.NoTimeout {
		ch.checkOverdueBy(max(next, now+overduePause))
	}
	for k, numbers := range overdue {
		k.timedOut(numbers)
	}
}

// timedOut requeues deliveries and cancels the consumer. The caller holds the lock.
func (k *consumer) timedOut(numbers []uint64) {
	c, timeout := k.ch.c, k.timeout
	c.Log.Warn("a client has not settled its messages in time", "channel", k.ch.id, "consumer", k.tag, "messages", len(numbers), "limit", timeout)
	c.Metrics.Overdue.Add(float64(len(numbers)))
	k.releasing.Add(1)
	cancel := k.ch.consumers[k.tag] == k
	if cancel {
		k.active, k.stopped = false, true
		k.ch.notifyCancelled(k)
	}
	go func() {
		k.queue.Settle(queue.Released, numbers...)
		k.releasing.Done()
		if !cancel {
			return
		}
		_ = k.queue.Cancel(c.Ctx)
		// A client that does not accept basic.cancel would wait for messages forever, so close its connection.
		if wants, _ := c.capabilities["consumer_cancel_notify"].(bool); !wants {
			c.Stop(preconditionFailed("delivery acknowledgement on channel %d timed out. Timeout value used: %d ms", k.ch.id, timeout.Milliseconds()))
		}
	}()
}
