package queue

import "github.com/balsa-broker/balsa/queue/ledger"

// part is a consumer's share in one partition of the queue. The lock of its session guards it.
type part struct {
	x        *session
	consumer *member
	index    int // of the partition, in the consumer
	id       uint64
	once     bool // of a basic.get

	session  uint64 // the number of the session in which it was last attached
	base     uint64 // added to the ledger's numbers, which begin anew with each session
	received uint64 // the ledger's number of the last delivery that came
	buffer   []Delivery
	open     int                                 // deliveries that came, and whose settlement was not sent
	arrived  int                                 // bytes since the leader was told to go on
	full     bool                                // the leader waits to be told
	settled  [ledger.Rejected + 1][]ledger.Range // by ledger.Outcome
	isListed bool                                // in session.settling
	accepted bool                                // the consumer was told that the ledger has attached it
	cancel   bool                                // no new deliveries
	refused  error
}

// attached returns a channel that hears when the commands of the present session are committed.
func (p *part) attached() <-chan error {
	x := p.x
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.deleted && len(x.commands) > 0 {
		return x.waitLocked()
	}
	over := make(chan error, 1)
	if x.deleted {
		over <- errDeleted
	}
	close(over)
	return over
}

// accept returns why the ledger has not attached the consumer. If it has, a later refusal ends the consumer.
func (p *part) accept() error {
	p.x.mu.Lock()
	defer p.x.mu.Unlock()
	p.accepted = p.refused == nil
	return p.refused
}

func (p *part) attach() ledger.Command {
	c := ledger.Command{Kind: ledger.Attach, Consumer: p.id, Prefetch: uint32(p.prefetch()), Exclusive: p.consumer.o.Exclusive, Priority: p.consumer.priority}
	if p.once {
		c.Once, c.Prefetch = true, 1
	}
	return c
}

// attachLocked attaches the consumer in the current session, and begins one if there is none.
func (p *part) attachLocked() {
	p.x.addLocked(p.attach())
	p.session = p.x.number
}

// reclaimed reports whether a delivery belongs to a session that the ledger has ended.
func (p *part) reclaimed(number uint64) bool {
	p.x.mu.Lock()
	defer p.x.mu.Unlock()
	return number <= p.base || p.session != p.x.number
}

func (p *part) prefetch() int {
	if n := p.consumer.asked(); n > 0 && !p.consumer.o.NoAck {
		return min(n, maxPrefetch)
	}
	return unlimited + int(p.consumer.extra.Load())
}

// waits says whether deliveries wait for the client.
func (p *part) waits() bool {
	p.x.mu.Lock()
	defer p.x.mu.Unlock()
	return len(p.buffer) > 0
}

func (p *part) take(list []Delivery, limit int) []Delivery {
	x := p.x
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(p.buffer) == 0 || !x.freshLocked() {
		return list
	}
	n := min(limit-len(list), len(p.buffer))
	list = append(list, p.buffer[:n]...)
	p.dropLocked(n)
	p.goOnLocked()
	return list
}

// dropLocked removes the first messages that wait for the client.
func (p *part) dropLocked(n int) {
	size := 0
	for i := range p.buffer[:n] {
		size += p.buffer[i].Message.Size()
	}
	p.x.s.buffered.Add(-int64(size))
	clear(p.buffer[:n])
	if p.buffer = p.buffer[n:]; len(p.buffer) == 0 {
		p.buffer = nil
	}
}

// storedOutcomes maps outcomes to the values that the ledger stores. member.Settle has resolved Nacked before.
var storedOutcomes = [...]ledger.Outcome{Returned: ledger.Released, Done: ledger.Acked, Failed: ledger.Modified, Rejected: ledger.Rejected}

func (p *part) settle(o Outcome, numbers []uint64) {
	x := p.x
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.parts[p.id] != p {
		return
	}
	urgent := 2*p.open >= p.prefetch() || p.once
	stored := storedOutcomes[o]
	for _, public := range numbers {
		n := public & (1<<numberBits - 1)
		if n <= p.base || n > p.base+p.received {
			continue // of a session that has ended: others have the message now
		}
		n -= p.base
		p.open--
		ranges := p.settled[stored]
		if last := len(ranges) - 1; last >= 0 && ranges[last].Last+1 == n {
			ranges[last].Last = n
		} else {
			p.settled[stored] = append(ranges, ledger.Range{First: n, Last: n})
		}
	}
	if !p.isListed {
		p.isListed = true
		x.settling = append(x.settling, p)
	}
	p.forgetLocked()
	x.sendLocked(urgent || o != Done)
}

// forgetLocked lets a part go that gets no more deliveries and has none to settle.
func (p *part) forgetLocked() {
	if (p.once || p.cancel) && p.open == 0 {
		delete(p.x.parts, p.id)
	}
}

// takeSettledLocked makes commands of what was settled.
func (p *part) takeSettledLocked() {
	p.isListed = false
	for o, ranges := range p.settled {
		for len(ranges) > 0 {
			n := min(len(ranges), ledger.MaxRanges)
			p.x.addLocked(ledger.Command{Kind: ledger.Settle, Consumer: p.id, Outcome: ledger.Outcome(o), Ranges: ranges[:n:n]})
			ranges = ranges[n:]
		}
		p.settled[o] = nil
	}
}

// returnLocked gives back what waits for the client.
func (p *part) returnLocked() {
	for _, d := range p.buffer {
		n := d.Number&(1<<numberBits-1) - p.base
		p.settled[ledger.Released] = append(p.settled[ledger.Released], ledger.Range{First: n, Last: n})
		p.open--
	}
	p.dropLocked(len(p.buffer))
	p.takeSettledLocked()
}

// restartLocked attaches the consumer in a new session. It returns false if there is nothing to attach.
func (p *part) restartLocked() bool {
	p.dropLocked(len(p.buffer))
	p.base, p.received, p.open, p.arrived, p.full, p.isListed = p.base+p.received, 0, 0, 0, false, false
	clear(p.settled[:])
	if p.once {
		p.refused = errSessionEnded
		p.consumer.o.Wake() // getFrom's, which needs no lock
	}
	if p.once || p.cancel {
		return false
	}
	p.attachLocked()
	return true
}
