package leader

import (
	"context"
	"errors"
	"math"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// head caches the deadline of the message at the head of the queue.
type head struct {
	offset, deadline int64
	limits           *options.Queue
}

// queueTTL returns the TTL that the queue had when a message arrived, or -1. The later messages have the same TTL, up
// to the offset `below`.
func (l *Leadership) queueTTL(m *stored, limits *options.Queue) (ttl, below int64) {
	if !limits.LogsTTL {
		return limits.TTL, math.MaxInt64
	}
	ttl, below = l.ttls.Load().At(m.first())
	return options.Lowest(limits.OwnTTL, ttl), below
}

// deadline returns the time at which a message expires, in Unix ms.
func (l *Leadership) deadline(m *stored, limits *options.Queue) int64 {
	ttl, _ := l.queueTTL(m, limits)
	if own, ok := m.message.Expiration(); ok {
		ttl = options.Lowest(ttl, own)
	}
	if ttl < 0 {
		return math.MaxInt64
	}
	from := max(l.ttlStart(m, limits), m.due(limits)) // the TTL of a delayed message starts when it is due
	if ttl > math.MaxInt64-from {
		return math.MaxInt64
	}
	return from + ttl
}

// expired reports whether an assigned message has expired and must not be delivered. A message that was assigned to a
// consumer as soon as it was stored does not expire, unless it had to wait for an open transaction.
func (l *Leadership) expired(d *ledger.Delivery, m *stored) bool {
	limits := l.maintenance.limits.Load()
	if (d.Immediate && d.Offset >= l.admitter.heldBack.Load()) || limits == nil {
		return false
	}
	deadline := l.deadline(m, limits)
	if deadline == math.MaxInt64 {
		return false
	}
	now, trusted := l.clock()
	return trusted && deadline <= now
}

// expireNow removes expired messages and messages over the length limit, so that a status request does not count them.
func (l *Leadership) expireNow(ctx context.Context) {
	limits, ready := l.currentLimits(), int64(0)
	l.View(func(state *ledger.Ledger) { ready = state.Ready() })
	if limits != nil && ready > 0 && !l.standby.Load() {
		l.enforceMaxLength(limits)
		l.expire(ctx, limits)
	}
}

// expire removes the expired messages at the head of the queue, and schedules the next check.
func (l *Leadership) expire(ctx context.Context, limits *options.Queue) {
	for l.Active() && ctx.Err() == nil {
		now, trusted := l.clock()
		if !trusted {
			if l.maintenance.headChecked.Load() {
				l.markStale()
			}
			return
		}
		gone, absent, next := l.findExpired(ctx, limits, now)
		var commands []ledger.Command
		if len(gone) > 0 {
			commands = append(commands, ledger.Command{Kind: ledger.Remove, Reason: ledger.ReasonExpired, Ranges: gone})
		}
		if len(absent) > 0 {
			commands = append(commands, ledger.Command{Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: absent})
		}
		if next > now && next < math.MaxInt64 {
			l.scheduleIn(next - now)
		}
		if len(commands) == 0 || !l.limitsCurrent(limits) || l.propose(&proposal{commands: commands}) != nil {
			return
		}
	}
}

// headDeadline returns the cached deadline of the message at the head, or 0 if it is not cached.
func (t *maintenance) headDeadline(offset int64, limits *options.Queue) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.head.offset != offset || t.head.limits != limits {
		return 0
	}
	return t.head.deadline
}

func (t *maintenance) setHead(h head) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.head = h
}

// findExpired examines the head of the queue. It returns the offsets of expired messages in `gone`, the offsets without
// a message in `absent`, and the deadline of the first remaining message in `next`.
func (l *Leadership) findExpired(
	ctx context.Context, limits *options.Queue, now int64,
) (gone, absent []ledger.Range, next int64) {
	awaitsProducers := limits.OnHold && limits.DeadLetters && !l.noticeProducers(limits)
	var oldest []ledger.Range
	var end int64
	needsAdmission := false
	l.View(func(state *ledger.Ledger) {
		end, needsAdmission = state.End(), state.Admits()
		oldest = state.OldestReady(deliverAtOnce, knownBelow(state))
	})
	if len(oldest) > 0 {
		if next = l.maintenance.headDeadline(int64(oldest[0].First), limits); next > now {
			return nil, nil, next
		}
	}
	for _, r := range oldest {
		for offset := r.First; offset <= r.Last; offset++ {
			m, err := l.messages.read(l, int64(offset), end)
			if errors.Is(err, rpc.ErrNoMessage) {
				absent = append(absent, ledger.Range{First: offset, Last: offset})
				continue
			}
			if err != nil {
				l.markStale()
				return gone, absent, math.MaxInt64 // the error is logged when the message is delivered
			}
			if next = l.deadline(&m, limits); next > now {
				if !awaitsProducers {
					l.maintenance.setHead(head{int64(offset), next, limits})
				}
				return gone, absent, next
			}
			// This message has exceeded the queue's TTL, so remove all messages of that age without reading each one.
			ttl, below := l.queueTTL(&m, limits)
			if !needsAdmission && m.origin == nil && ttl >= 0 && l.ttlStart(&m, limits) <= now-ttl {
				return l.storedUntil(ctx, now-ttl, min(end, below)), absent, 0
			}
			gone = append(gone, ledger.Range{First: offset, Last: offset})
		}
	}
	return gone, absent, 0
}

// storedUntil returns the oldest ready messages that were stored at or before the given time and have offsets below
// `end`.
func (l *Leadership) storedUntil(ctx context.Context, time, end int64) (ranges []ledger.Range) {
	newer, _, _, err := l.log.OffsetForTime(ctx, time+1)
	if err != nil {
		return nil
	}
	if newer >= 0 {
		end = min(end, newer)
	}
	l.View(func(state *ledger.Ledger) { ranges = state.OldestReady(expireAtOnce, end) })
	return ranges
}
