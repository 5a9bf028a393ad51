package consumer

import (
	"time"

	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// partitionConsumer is the state of a queueConsumer in one partition. The session's lock guards it.
type partitionConsumer struct {
	session  *session
	consumer *queueConsumer
	index    int // in queueConsumer.parts
	id       uint64
	added    bool // the queue gained the partition later; the first partition keeps other consumers out
	once     bool // the consumer is a get, whose prefetch is the most messages that it takes
	looping  bool // the get is part of a polling loop, so another one is likely to follow its acknowledgement

	// assigned is the number of a get's last delivery. Until the leader has reported it, it is the highest possible
	// one.
	assigned uint64
	counted  bool // the leader has reported it

	attachedIn uint64 // the number of the session in which the consumer was last attached
	base       uint64 // added to the ledger's delivery numbers, which restart with each session
	received   uint64 // the ledger's number of the last delivery received
	buffer     []rpc.Delivery
	unsettled  int                                 // deliveries received and not yet settled
	arrived    int                                 // bytes received since credit was last granted
	full       bool                                // the leader is waiting for credit
	settled    [ledger.Rejected + 1][]ledger.Range // delivery numbers to send in the next Settle command, by outcome
	gathered   int                                 // the number of deliveries in settled
	isListed   bool                                // the consumer is in session.settling
	cancelled  bool                                // the consumer gets no new deliveries
	refused    error
	credit     partitionCredit // only for a Link
	watch      bufferWatch
}

// attached returns a channel that receives the result once the session's pending commands are committed.
func (p *partitionConsumer) attached() <-chan error {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.deleted && len(x.commands) > 0 {
		return x.waitLocked()
	}
	over := make(chan error, 1)
	if x.deleted {
		over <- rpc.ErrDeleted
	}
	close(over)
	return over
}

// refusal returns the ledger's reason for refusing the consumer, or nil.
func (p *partitionConsumer) refusal() error {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return p.refused
}

func (p *partitionConsumer) attachCommand() ledger.Command {
	return ledger.Command{
		Kind: ledger.Attach, Consumer: p.id, Prefetch: uint32(max(p.prefetch(), 1)),
		Exclusive: p.consumer.o.Exclusive && !p.added, Priority: p.consumer.priority, Once: p.once,
	}
}

// attachLocked attaches the consumer in the current session, and opens a session if there is none.
func (p *partitionConsumer) attachLocked() {
	if p.consumer.o.link {
		p.addCreditLocked(p.attachCommand())
	} else {
		p.session.addLocked(p.attachCommand())
	}
	p.attachedIn = p.session.number
}

// reclaimed reports whether a delivery belongs to a session that the ledger has ended.
func (p *partitionConsumer) reclaimed(number uint64) bool {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return number <= p.base || p.attachedIn != p.session.number
}

// prefetch returns how many unacknowledged messages the client may have.
func (p *partitionConsumer) prefetch() int {
	switch n := int(p.consumer.prefetch.Load()); {
	case n == ZeroWindow:
		return 0
	case n > 0 && !p.consumer.o.NoAck:
		return min(n, maxPrefetch)
	}
	return unlimited + int(p.consumer.extra.Load())
}

// hasBuffered reports whether deliveries are waiting for the client.
func (p *partitionConsumer) hasBuffered() bool {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return len(p.buffer) > 0
}

func (p *partitionConsumer) take(list []rpc.Delivery, limit int) []rpc.Delivery {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(p.buffer) == 0 || !x.freshLocked() {
		return list
	}
	n := p.presentLocked(min(limit-len(list), len(p.buffer)))
	if n == 0 {
		return list
	}

	p.watch.touched = true
	if len(list) == 0 && n == len(p.buffer) {
		list = p.buffer
	} else {
		list = append(list, p.buffer[:n]...)
	}
	p.dropLocked(n)
	if p.consumer.o.link {
		p.consumer.credit.Add(-int64(n))
	}
	p.grantCreditLocked()
	return list
}

// dropLocked removes the first n buffered deliveries.
func (p *partitionConsumer) dropLocked(n int) {
	size := 0
	for i := range p.buffer[:n] {
		size += p.buffer[i].Message.Size()
	}
	p.session.s.buffered.Release(int64(size))
	if n == len(p.buffer) {
		p.buffer = nil // It is not cleared, because take may have handed it over.
		return
	}
	clear(p.buffer[:n])
	p.buffer = p.buffer[n:]
}

func (p *partitionConsumer) settle(stored ledger.Outcome, a ledger.Annotations, numbers []uint64) {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.parts[p.id] != p {
		return
	}
	urgent := p.usesHalfOfPrefetchLocked(0)
	if p.once {
		urgent, x.gotSettled = !p.looping, time.Now()
	}
	if a != nil {
		p.takeSettledLocked() // earlier outcomes must not get the annotations
	}
	for _, public := range numbers {
		n := public & (1<<numberBits - 1)
		if n <= p.base || n > p.base+p.received {
			continue // the delivery belongs to an earlier session, and was requeued when that session ended
		}
		n -= p.base
		p.unsettled--
		p.gathered++
		ranges := p.settled[stored]
		if last := len(ranges) - 1; last >= 0 && ranges[last].Last+1 == n {
			ranges[last].Last = n
		} else {
			p.settled[stored] = append(ranges, ledger.Range{First: n, Last: n})
		}
	}
	if a != nil {
		p.annotateLocked(stored, a)
	}
	p.listLocked()
	p.forgetLocked()
	x.sendLocked(urgent || stored != ledger.Acked || (x.lazy && !p.lazy()))
}

// usesHalfOfPrefetchLocked counts, as the ledger does, the unsettled deliveries and those whose outcomes are still
// collected. It adds the given number.
func (p *partitionConsumer) usesHalfOfPrefetchLocked(others int) bool {
	return 2*(p.unsettled+p.gathered+others) >= p.prefetch()
}

// listLocked makes the session call takeSettledLocked before its next request.
func (p *partitionConsumer) listLocked() {
	if !p.isListed {
		p.isListed = true
		p.session.settling = append(p.session.settling, p)
	}
}

// lazy reports whether the consumer's acknowledgements may wait longer than usual. That is so if the client did not send
// them, or if the queue does not outlive a failure anyway.
func (p *partitionConsumer) lazy() bool { return p.session.temporary || p.consumer.o.NoAck && !p.once }

// forgetLocked removes a consumer from its session once it gets no more deliveries and has none to settle.
func (p *partitionConsumer) forgetLocked() {
	if (p.cancelled || (p.once && p.received >= p.assigned)) && p.unsettled == 0 {
		delete(p.session.parts, p.id)
	}
}

// takeSettledLocked turns the collected outcomes, and a change of credit, into commands.
func (p *partitionConsumer) takeSettledLocked() {
	p.isListed, p.gathered = false, 0
	for o, ranges := range p.settled {
		for len(ranges) > 0 {
			n := min(len(ranges), ledger.MaxRanges)
			p.session.addLocked(ledger.Command{
				Kind: ledger.Settle, Consumer: p.id, Outcome: ledger.Outcome(o),
				Ranges: ranges[:n:n],
			})
			ranges = ranges[n:]
		}
		p.settled[o] = nil
	}
	if p.credit.outdated && p.attachedLocked() {
		p.attachLocked()
	}
}

// releaseBufferLocked requeues the deliveries that the client has not taken.
func (p *partitionConsumer) releaseBufferLocked() {
	// Gaps in the buffer are deliveries that the leader has skipped, and settles itself.
	n := len(p.buffer)
	for start, i := 0, 1; i <= n; i++ {
		if i == n || p.buffer[i].Number != p.buffer[i-1].Number+1 {
			p.releaseUnseenLocked(p.ledgerNumber(start), p.ledgerNumber(i-1))
			start = i
		}
	}
	p.unsettled -= n
	p.dropLocked(n)
	p.takeSettledLocked()
}

// releaseUnseenLocked requeues deliveries that no client has seen. A due time in the past spares them the retry delay.
func (p *partitionConsumer) releaseUnseenLocked(first, last uint64) {
	p.session.addLocked(ledger.Command{
		Kind: ledger.Settle, Consumer: p.id, Outcome: ledger.Released, Due: 1,
		Ranges: []ledger.Range{{First: first, Last: last}},
	})
}

// restartLocked attaches the consumer in a new session. It returns false for a get or a cancelled consumer, which are
// not attached again.
func (p *partitionConsumer) restartLocked() bool {
	p.dropLocked(len(p.buffer))
	p.base, p.received, p.unsettled, p.arrived, p.full = p.base+p.received, 0, 0, 0, false
	p.isListed, p.gathered = false, 0
	clear(p.settled[:])
	if p.once {
		p.refused = rpc.ErrSessionEnded
		p.consumer.o.Wake() // safe under the lock, because the callback that newGet has set takes no lock
	}
	if p.once || p.cancelled {
		return false
	}
	p.attachLocked()
	return true
}
