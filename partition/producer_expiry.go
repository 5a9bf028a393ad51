package partition

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
)

// expireProducers expires the producers that have been idle for too long, and evicts the least recently used ones if
// there are too many. The leader decides and logs a command, so that all replicas keep the same producers.
func (p *Partition) expireProducers(now time.Time) {
	p.mu.Lock()
	if !p.leadership.isReady() || p.life.proposing.Load() {
		p.mu.Unlock()
		return
	}
	excess := 0
	if !now.Before(p.loop.evictionDue) {
		excess = p.excessProducers()
	}
	if excess == 0 && now.Before(p.loop.expiryDue) {
		p.mu.Unlock()
		return
	}
	p.loop.expiryDue = now.Add(expiryEvery)
	p.loop.evictionDue = now.Add(time.Second) // The excess persists while its producers may retry.

	// Producers with open transactions are never removed.
	type candidate struct {
		id, used int64
		last     int64 // offset of the producer's last batch; orders producers after a leader change
	}
	var all []candidate
	for id, st := range p.producers.all() {
		if len(st.inflight) == 0 && st.txnFirst < 0 {
			c := candidate{id: id, used: max(st.used, p.leadership.sinceMillis())}
			if st.n > 0 {
				c.last = st.batches[st.n-1].offset
			}
			all = append(all, c)
		}
	}
	decided := p.state.next
	p.mu.Unlock()

	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.last, b.last), cmp.Compare(a.id, b.id))
	})

	// A producer that may still retry is never evicted, because its retry would be stored twice. No client writes to a
	// mirror, so the age does not matter there.
	wall := p.o.Now()
	expireBefore, evictBefore := wall.Add(-p.o.ProducerExpiry()).UnixMilli(), wall.Add(-retryWindow).UnixMilli()
	if p.o.ClockTrusted(wall) != nil {
		expireBefore, evictBefore = math.MinInt64, math.MinInt64
	}
	if p.mirror.Mirrored() {
		evictBefore = math.MaxInt64
	}
	var ids []int64
	for i, c := range all {
		old := c.used < expireBefore && i < len(all)-p.fewProducers()
		if (old || (i < excess && c.used < evictBefore)) && len(ids) < expireAtOnce {
			ids = append(ids, c.id)
		}
	}
	if len(ids) == 0 {
		return
	}
	p.life.background(func(ctx context.Context) error {
		_, err := p.propose(ctx, encodeExpire(ids, decided))
		return err
	})
}

// producerExpiryDue returns when expireProducers will find a producer that has been idle for too long, or can be
// evicted.
func (p *Partition) producerExpiryDue() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle, oldest := 0, int64(math.MaxInt64)
	for _, st := range p.producers.all() {
		if st.txnFirst < 0 {
			idle++
			oldest = min(oldest, max(st.used, p.leadership.sinceMillis()))
		}
	}
	if idle > 0 && p.excessProducers() > 0 {
		return time.UnixMilli(oldest).Add(min(retryWindow, p.o.ProducerExpiry()))
	}
	if idle <= p.fewProducers() {
		return time.Time{}
	}
	return time.UnixMilli(oldest).Add(p.o.ProducerExpiry())
}
