package consumer

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file implements Link for a queue. Each partition's ledger gets a share of the link's credit, as the highest
// delivery number that it may assign.

// surplusWait is how long a link without credit keeps the messages that were assigned beyond its credit. That happens
// if a queue has several partitions, or if a client takes credit back. Requeuing them at once would mark most messages
// of a busy link as redelivered.
const surplusWait = time.Second

// partitionCredit is what one ledger knows of a link's credit. The session's lock guards it.
type partitionCredit struct {
	outdated bool // the next request must carry the credit
	drain    bool // the ledger is to withdraw what it cannot use at once
	recall   bool // the buffer is to be requeued when the drain is complete

	share      int64  // the most credit that the partition gets
	granted    uint64 // the limit in the last command
	limit      uint64 // the ledger assigns no higher delivery number once it has the last command
	prefetched uint64 // the same, as far as the prefetch is concerned
	drainSeq   uint64 // the sequence number of the last command, if that is a drain that is not committed yet
}

// Grant implements Link.
func (c *queueConsumer) Grant(credit int, drain bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if before := c.credit.Swap(int64(credit)); int64(credit) < before || len(c.parts()) > 1 {
		c.lowered = true
	}

	c.habit.note(credit, drain)
	afterEmpty := c.probe.empty
	c.probe = drainProbe{asking: c.probe.asking}
	switch {
	case drain && credit > 0 && c.mayProbeLocked():
		c.startProbeLocked()
	case credit == 0 && afterEmpty:
		c.watchSurplusLocked(regrantWait)
	default:
		c.shareLocked(int64(credit), drain)
		c.watchSurplusLocked(surplusWait)
	}
}

// shareLocked divides the credit among the partitions, and tells the ledgers for which that is a change.
func (c *queueConsumer) shareLocked(credit int64, drain bool) {
	c.eachAttached(func(p *partitionConsumer) {
		k := &p.credit
		if credit == 0 && k.drain { // after a drain, the ledger has no credit to withdraw
			return
		}

		wasDrain := k.drain
		k.share = shareOf(credit, len(c.parts()))
		k.drain = drain || credit == 0
		k.recall = false
		if k.drain || wasDrain || k.limit != p.limitLocked() {
			p.updateCreditLocked()
		}
	})
}

// limitLocked returns the highest delivery number that the partition's share allows.
func (p *partitionConsumer) limitLocked() uint64 {
	return p.received - uint64(len(p.buffer)) + uint64(min(p.credit.share, p.consumer.credit.Load()))
}

// shareOf rounds up, because any partition may be the only one with a message.
func shareOf(credit int64, partitions int) int64 {
	return (credit + int64(partitions) - 1) / int64(partitions)
}

// exhaustedLocked reports whether the client has taken the partition's whole share, and has credit left.
func (p *partitionConsumer) exhaustedLocked() bool {
	return !p.credit.outdated && len(p.buffer) == 0 && p.received >= p.credit.granted && p.consumer.credit.Load() > 0
}

// reshareLocked divides the remaining credit among the partitions that have used up their shares.
func (c *queueConsumer) reshareLocked() {
	exhausted := 0
	c.eachAttached(func(p *partitionConsumer) {
		if p.exhaustedLocked() {
			exhausted++
		}
	})
	c.eachAttached(func(p *partitionConsumer) {
		if p.exhaustedLocked() {
			p.credit.share = shareOf(c.credit.Load(), max(exhausted, 1))
			p.updateCreditLocked()
		}
	})
}

// eachAttached calls f with the session's lock, for each partition in which the consumer gets deliveries.
func (c *queueConsumer) eachAttached(f func(*partitionConsumer)) {
	for _, p := range c.parts() {
		p.session.mu.Lock()
		if p.attachedLocked() {
			f(p)
		}
		p.session.mu.Unlock()
	}
}

func (p *partitionConsumer) attachedLocked() bool { return p.session.parts[p.id] == p && !p.cancelled }

// updateCreditLocked makes the next request carry the credit. All changes until then share one command.
func (p *partitionConsumer) updateCreditLocked() {
	p.credit.outdated = true
	p.listLocked()
	p.session.sendLocked(true)
}

// addCreditLocked queues an Attach command with the current credit.
func (p *partitionConsumer) addCreditLocked(c ledger.Command) {
	k := &p.credit
	k.limit = p.limitLocked()
	k.granted = k.limit
	k.prefetched = p.received + uint64(c.Prefetch) - uint64(p.unsettled+p.gathered)
	c.Credited, c.Limit, c.Drain = true, k.limit, k.drain
	p.session.addLocked(c)
	k.outdated, k.drainSeq = false, 0
	if k.drain {
		k.drainSeq = p.session.last
	}
}

// noteDrainsLocked records how far committed drains and gets have got.
func (x *session) noteDrainsLocked(drains []rpc.Drain) {
	for _, d := range drains {
		switch p := x.parts[d.Consumer]; {
		case p == nil:
		case p.once:
			p.noteAssignedLocked(d.Last)
		case p.credit.drainSeq == d.Seq:
			p.credit.drainSeq, p.credit.limit = 0, d.Last
			p.recallLocked()
			x.s.Go(p.consumer.o.Wake)
		}
	}
}

// drainedLocked reports whether a drain is committed, and all its deliveries have arrived.
func (p *partitionConsumer) drainedLocked() bool {
	k := &p.credit
	return k.drain && !k.outdated && k.drainSeq == 0 && p.received >= k.limit
}

// Drained implements Link.
func (c *queueConsumer) Drained() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.probe.active {
		return c.probe.empty
	}

	drained := true
	c.eachAttached(func(p *partitionConsumer) {
		complete := p.drainedLocked() && len(p.buffer) == 0 && !p.exhaustedLocked()
		if complete && p.credit.limit >= p.credit.prefetched { // the prefetch has cut the drain short
			complete = false
			p.updateCreditLocked()
		}
		drained = drained && complete
	})
	return drained
}

// watchSurplusLocked schedules recallSurplus if the link has no credit.
func (c *queueConsumer) watchSurplusLocked(wait time.Duration) {
	switch {
	case c.credit.Load() > 0:
	case c.surplus == nil:
		c.surplus = time.AfterFunc(wait, c.recallSurplus)
	default:
		c.surplus.Reset(wait)
	}
}

// recallSurplus withdraws the credit that the ledgers still have, and requeues what they have assigned.
func (c *queueConsumer) recallSurplus() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.credit.Load() > 0 {
		return
	}
	c.eachAttached(func(p *partitionConsumer) {
		k := &p.credit
		k.recall = true
		if !k.drain && (len(p.buffer) > 0 || k.limit > p.received || c.lowered) {
			k.drain = true
			p.updateCreditLocked()
		}
		p.recallLocked()
	})
	c.lowered = false
	c.habit = drainHabit{}
}

// recallLocked requeues the surplus once a drain has shown where it ends. Deliveries that are still on their way then
// count as duplicates.
func (p *partitionConsumer) recallLocked() {
	k := &p.credit
	if !k.recall || !k.drain || k.outdated || k.drainSeq != 0 {
		return
	}
	k.recall = false
	if k.limit > p.received {
		p.releaseUnseenLocked(p.received+1, k.limit)
		p.received = k.limit
	}
	p.releaseBufferLocked()
	p.grantCreditLocked()
	p.session.sendLocked(true)
}

// Annotate implements Link.
func (c *queueConsumer) Annotate(o Outcome, a ledger.Annotations, numbers ...uint64) {
	for some := range slices.Chunk(numbers, ledger.MaxRanges) {
		c.settle(o, a, some)
	}
}

// annotateLocked turns the collected outcomes of one kind into a command with annotations. While the session cannot
// commit, it keeps no more annotations than a ledger would.
func (p *partitionConsumer) annotateLocked(o ledger.Outcome, a ledger.Annotations) {
	x := p.session
	if size := x.annotated + a.Size(); size <= ledger.MaxAnnotations && len(p.settled[o]) > 0 {
		x.addLocked(ledger.Command{Kind: ledger.Settle, Consumer: p.id, Outcome: o, Ranges: p.settled[o], Annotations: a})
		x.annotated, p.settled[o] = size, nil
	}
}
