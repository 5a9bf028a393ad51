package consumer

import (
	"bytes"
	"time"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// This file frees the buffer of a consumer that takes nothing. Its messages are in the log, so the buffer keeps only
// their delivery numbers, and the leader sends them again when the client continues. They stay assigned meanwhile, so
// their order and delivery counts are those of an undisturbed run.

const (
	// watchSlowly is the interval at which an untouched buffer is examined while memory is plentiful.
	watchSlowly = time.Second
	// rereadPause is the time between two failed attempts.
	rereadPause = 100 * time.Millisecond
	// largeMessage is the size from which a message fills most of the answer that it has arrived in.
	largeMessage = 64 << 10
)

// bufferWatch is the state of the timer that examines a buffer. The session's lock guards it.
type bufferWatch struct {
	timer   *time.Timer
	armed   bool
	touched bool   // the client has taken a message since the timer was armed
	copied  uint64 // the buffered deliveries up to this number share no memory with others
	largest int    // the size of the largest message that was freed, which bounds what must be read again
}

// isFreed reports whether a buffered delivery lacks its message. Any other has a count of at least 1.
func isFreed(d *rpc.Delivery) bool { return d.Count == 0 }

// watchBufferLocked is called when messages have arrived. A busy consumer arms the timer five times a second.
// A get of one message takes it at once.
func (p *partitionConsumer) watchBufferLocked(after time.Duration) {
	w := &p.watch
	if w.armed || p.assigned == 1 {
		return
	}

	w.armed = true
	w.touched = false
	if w.timer == nil {
		w.timer = time.AfterFunc(after, p.checkBuffer)
	} else {
		w.timer.Reset(after)
	}
}

// checkBuffer frees an untouched buffer if its memory is needed.
func (p *partitionConsumer) checkBuffer() {
	x := p.session
	x.mu.Lock()
	defer x.mu.Unlock()

	w := &p.watch
	w.armed = false
	switch {
	case len(p.buffer) == 0:
	case w.touched:
		p.watchBufferLocked(memory.Untouched)
	case x.s.buffered.Crowded():
		p.freeBufferLocked()
	default:
		p.copyBufferLocked()
		p.watchBufferLocked(watchSlowly)
	}
}

func (p *partitionConsumer) freeBufferLocked() {
	freed := 0
	for i := range p.buffer {
		size := p.buffer[i].Message.Size()
		freed += size
		p.watch.largest = max(p.watch.largest, size)
		p.buffer[i] = rpc.Delivery{Number: p.buffer[i].Number}
	}
	p.session.s.buffered.Release(int64(freed))
}

// copyBufferLocked keeps a few small messages from holding on to whole answers, which the pool does not count.
func (p *partitionConsumer) copyBufferLocked() {
	for i := len(p.buffer) - 1; i >= 0 && p.buffer[i].Number > p.watch.copied; i-- {
		if m := &p.buffer[i].Message; m.Size() < largeMessage {
			m.Properties = bytes.Clone(m.Properties)
			m.Body = bytes.Clone(m.Body)
			m.Sections = bytes.Clone(m.Sections)
		}
	}
	p.watch.copied = p.buffer[len(p.buffer)-1].Number
}

// presentLocked returns how many of the first n buffered deliveries have their messages. It starts to read the others
// again, because a consumer that gets fewer than it has asked for waits until it is woken.
func (p *partitionConsumer) presentLocked(n int) int {
	for i := range n {
		if !isFreed(&p.buffer[i]) {
			continue
		}

		// One partition at a time is enough, and the client may take only one message.
		if !p.consumer.rereading.Swap(true) {
			x := p.session
			request := rpc.Reread{
				Session: x.number, Consumer: p.id, First: p.ledgerNumber(i), Last: p.ledgerNumber(n - 1),
				MaxBytes: uint64(max(x.s.window(), 1)),
			}
			reserve := int64(request.MaxBytes) + int64(p.watch.largest)
			x.s.Go(func() { p.reread(request, reserve) })
		}
		return i
	}
	return n
}

// ledgerNumber returns the number under which the ledger knows a buffered delivery.
func (p *partitionConsumer) ledgerNumber(i int) uint64 { return p.buffer[i].Number&lastNumber - p.base }

// reread makes one attempt to get freed messages back, and then wakes the consumer, whose next Take repeats it.
func (p *partitionConsumer) reread(request rpc.Reread, reserve int64) {
	x := p.session
	defer p.consumer.o.Wake()
	defer p.consumer.rereading.Store(false)

	// The topic owns the reservation, so that the consumers of a leader that hangs leave room for the others.
	owner := x.s.buffered.OwnerOf(x.key.Topic)
	if owner.Acquire(x.s.Ctx, reserve) != nil {
		return
	}
	answer, err := x.s.rpc.Ask(x.s.Ctx, clusterwire.KindLedger, request.Append(x.key), rpc.Once)

	var list []rpc.Delivery
	if err == nil {
		request.Last, list, err = rpc.ReadRereadAnswer(answer)
	}
	if err != nil {
		owner.Withdraw(reserve)
		_ = x.s.Sleep(rereadPause)
		return
	}

	defer owner.Release(reserve)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.number == request.Session && x.parts[p.id] == p {
		p.refillLocked(request.Last, list)
	}
}

// refillLocked puts messages back into the buffer. The list has all that the leader knows up to the number last.
func (p *partitionConsumer) refillLocked(last uint64, list []rpc.Delivery) {
	x := p.session
	kept := p.buffer[:0]
	for i, d := range p.buffer {
		number := p.ledgerNumber(i)
		for len(list) > 0 && list[0].Number < number {
			list = list[1:]
		}

		switch {
		case !isFreed(&d) || number > last:
		case len(list) > 0 && list[0].Number == number:
			list[0].Number = d.Number
			d = list[0]
			x.s.buffered.Add(int64(d.Message.Size()))

		// The message no longer exists, or the leader was outdated. Requeuing it is right in both cases.
		default:
			p.unsettled--
			p.releaseUnseenLocked(number, number)
			if p.consumer.o.link {
				p.updateCreditLocked()
			}
			x.sendLocked(true)
			continue
		}
		kept = append(kept, d)
	}
	clear(p.buffer[len(kept):])
	p.buffer = kept

	p.watch.copied = 0
	p.watch.touched = true // A timer that is already armed must leave the client time.
	p.watchBufferLocked(memory.Untouched)
	p.grantCreditLocked()
}
