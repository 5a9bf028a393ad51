package partition

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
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
	for id, st := range p.state.allProducers() {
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
	for _, st := range p.state.allProducers() {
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

// expireProducer removes a producer's state, unless the producer has written since the leader decided to expire it. The
// argument decided is the log's next offset at the time of that decision. mu must be held.
//
// On the leader, all of the producer's earlier transactions had ended. A transaction can still be open here if this
// replica received its batch from one leader, and the following entries from another leader that had already compacted
// the marker away. Compaction removes an abort marker only when no record of the transaction is left, so this
// transaction was committed. expireProducer then appends a commit marker to the slice ended.
func (p *Partition) expireProducer(id, decided int64, ended []record.Batch) []record.Batch {
	s := p.state.producer(id)
	if s == nil || s.txnFirst >= decided || decided > 0 && s.n > 0 && s.batches[s.n-1].offset >= decided {
		return ended
	}
	if s.txnFirst >= 0 {
		p.state.txns.end(id, s.txnFirst, p.state.next, false)
		s.txnFirst = -1
		ended = append(ended, record.BuildControl(id, s.epoch, s.lastTime, true, s.coordinator))
	}
	s.known, s.epoch, s.n, s.coordinator, s.lastTime = false, 0, 0, -1, -1
	if len(s.inflight) == 0 {
		p.dropProducer(id, s)
	}
	return ended
}

// forgetProducers removes the state of all producers, and invalidates all TxnGuards. No client's batch may be in
// flight.
//
// On the leader, any transaction that is still open has no records left. Another replica may lack the marker of a
// committed transaction (see expireProducer). In both cases it is correct to end the transaction without aborting it.
// mu must be held.
func (p *Partition) forgetProducers() {
	p.state.producers, p.state.packed, p.state.txns.open = map[int64]*producer{}, nil, nil
	p.leader.markers++
	p.leader.droppedMarker = p.leader.markers
}
