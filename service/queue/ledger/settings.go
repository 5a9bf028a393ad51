package ledger

import "github.com/balsa-broker/balsa/internal/boolean"

// set changes a setting. Out-of-range values are clamped instead of rejected, so every replica handles them alike.
func (l *Ledger) set(s Setting, value int64) {
	l.extended = l.extended || s >= NeedsAdmission
	switch s {
	case DeliveryLimit:
		if value < 0 {
			value = noDeliveryLimit
		}
		l.deliveryLimit = int(min(value, noDeliveryLimit))
	case DeadLetters:
		l.deadLetters = value != 0
	case SingleActive:
		l.single = value != 0
		l.attached.each(l.refresh)
	case Closed:
		l.close(value)
	case Start:
		l.restart(min(max(value, 0), l.end))
	case Recovered:
		for _, s := range l.sessions {
			l.endSession(s, Released)
		}
		l.redeliveredBelow = l.end
	case UnackedLimit:
		l.unackedLimit = int(min(max(value, 1), MaxLimit))
	case PendingLimit:
		l.pendingLimit = int(min(max(value, 1), MaxLimit))
	case MaxLength:
		l.maxLength = max(value, -1)
	case RetryOn:
		l.retry.on = value & (RetryReleased | RetryModified)
	case RetryDelay:
		l.retry.delay = min(max(value, 0), maxDelay)
	case RetryDelayLimit:
		l.retry.limit = min(max(value, 0), maxDelay)
	case NeedsAdmission:
		l.needsAdmission = value != 0
	case OrderByKey:
		l.byKey = value != 0
	case Forward:
		l.forward = value != 0
	case RetryBackoff:
		l.retry.backoff = min(max(value, BackoffLinear), BackoffRocketMQ)
	case Purged:
		l.purged = max(l.purged, min(value, l.end))
		l.linked = l.linked || l.purged > 0
		l.addDropped(ReasonPurged, l.removed) // ReasonPurged alone also removes what is moved, or is no message
	case KeepFailed:
		l.keepFailed = value != 0
	case TTL:
		l.setTTL(max(value, -1))
	case BacklogTTL:
		l.setBacklogTTL(value)
	case Paused:
		l.paused = value != 0
	case Standby:
		l.setStandby(value)
	case DedupSize:
		l.seen.size = int(min(max(value, 0), MaxLimit))
		if l.seen.size == 0 && !l.standby {
			l.seen.replace(nil)
		}
	case DedupWindow:
		l.seen.window = min(max(value, 0), maxDelay)
	case Independent:
		l.independent = value != 0
	case Replay:
		l.replay(max(value, l.purged))
	}
	l.linked = l.linked || l.keepFailed || l.ttls != nil || s >= Paused
}

// maxDelay exceeds any useful retry delay, and cannot overflow when multiplied by the number of failures.
const maxDelay = 1 << 40 // ms, 34 years

// rocketMQRetries are RocketMQ's retry delays in seconds, after the first failure, the second, and so on.
var rocketMQRetries = [...]int64{10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200}

// due returns when a record that is requeued now may be redelivered. 0 means immediately.
func (r *retry) due(now int64, outcome Outcome, failures uint16) int64 {
	if r.on&RetryReleased == 0 && outcome == Released || r.on&RetryModified == 0 && outcome == Modified {
		return 0
	}
	n := int(max(failures, 1))
	delay := r.delay * int64(n)
	switch r.backoff {
	case BackoffExponential:
		delay = maxDelay
		if shift := min(n-1, 40); r.delay <= maxDelay>>shift {
			delay = r.delay << shift
		}
	case BackoffRocketMQ:
		delay = 1000 * rocketMQRetries[min(n, len(rocketMQRetries))-1]
	}
	if r.limit > 0 {
		delay = min(delay, r.limit)
	}
	return now + delay
}

// Setting returns the value of a setting in the form of a Set command. It returns 0 for Start, Recovered,
// BacklogTTL, Standby and Replay.
func (l *Ledger) Setting(s Setting) int64 {
	switch s {
	case DeliveryLimit:
		if l.deliveryLimit == noDeliveryLimit {
			return -1
		}
		return int64(l.deliveryLimit)
	case DeadLetters:
		return boolean.Number[int64](l.deadLetters)
	case SingleActive:
		return boolean.Number[int64](l.single)
	case Closed:
		return boolean.Number[int64](l.closed)
	case UnackedLimit:
		return int64(l.unackedLimit)
	case PendingLimit:
		return int64(l.pendingLimit)
	case MaxLength:
		return l.maxLength
	case RetryOn:
		return l.retry.on
	case RetryDelay:
		return l.retry.delay
	case RetryDelayLimit:
		return l.retry.limit
	case NeedsAdmission:
		return boolean.Number[int64](l.needsAdmission)
	case OrderByKey:
		return boolean.Number[int64](l.byKey)
	case Forward:
		return boolean.Number[int64](l.forward)
	case RetryBackoff:
		return l.retry.backoff
	case Purged:
		return l.purged
	case KeepFailed:
		return boolean.Number[int64](l.keepFailed)
	case TTL:
		ttl, _ := l.ttls.At(l.end)
		return ttl
	case Paused:
		return boolean.Number[int64](l.paused)
	case DedupSize:
		return int64(l.seen.size)
	case DedupWindow:
		return l.seen.window
	case Independent:
		return boolean.Number[int64](l.independent)
	}
	return 0
}

func (l *Ledger) close(condition int64) {
	switch {
	case condition == 0:
		l.closed, l.closedBy = false, 0
	case condition&CloseUnused != 0 && l.consumers > 0:
	case condition&CloseEmpty != 0 && l.Ready()+l.Delayed()+l.Dead() > 0:
	default:
		l.closed, l.closedBy = true, condition>>CloseBits
	}
}

// restart implements the Start setting. It settles all records below the given offset and makes the others ready, as if
// they had never been assigned. Only the Republisher keeps its records below that offset. Delivery numbers are not
// reused, so a late Settle for an old delivery has no effect (rule Q2).
func (l *Ledger) restart(start int64) {
	l.redeliveredBelow = max(l.redeliveredBelow, l.next)
	l.forgetIDsFrom(start)
	l.next, l.unacked = start, 0
	l.ready, l.delayed, l.keys = pendingList{}, pendingList{}, keys{}
	for _, s := range l.sessions {
		for _, c := range s.sorted() {
			c.unacked = deliveries{}
			l.forget(c)
		}
	}
	l.attached.each(l.refresh)
	dead := l.republisher.unacked
	l.republisher.unacked = deliveries{}
	var offsets []int64
	dead.each(0, func(d *delivery) bool {
		if d.offset < start {
			l.republisher.unacked.push(*d)
			offsets = append(offsets, d.offset)
		}
		return true
	})
	l.unsettled.fill(offsets)
	for offset := range l.annotated.byOffset {
		if !l.unsettled.has(offset) {
			l.annotated.remove(offset)
		}
	}
}
