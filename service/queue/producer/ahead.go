package producer

import (
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// One batch for each round trip would limit a distant publisher. While a batch is in flight, the closed batches behind
// it therefore get their first attempt ahead of their turn. Outcomes are still handled one batch at a time, in order.
//
// A partition stores a batch only if its sequence numbers follow the previous ones, so an attempt whose predecessor
// fails, or arrives much later, stores nothing. The batch is then sent again in its turn (rule Q7).

const (
	// maxAhead bounds the batches that are sent ahead. A partition recognizes the last five batches of a producer.
	maxAhead = 4
	// aheadPause is how long nothing is sent ahead after such an attempt has failed. The cause, such as a leader that
	// is short of memory, often lasts, and each failure wastes all attempts behind it.
	aheadPause = time.Second
)

// aheadAttempt is an attempt that began before its batch's turn.
type aheadAttempt struct {
	producerID int64
	sequence   int32

	done   chan struct{} // closed when the fields below are set
	answer []byte
	err    error
}

// answered reports whether the attempt, which must have ended, got the given answer.
func (a *aheadAttempt) answered(outcome rpc.AppendOutcome) bool {
	return a.err == nil && len(a.answer) > 0 && rpc.AppendOutcome(a.answer[0]) == outcome
}

// sendInTurn is send for a batch that producer.take has returned.
func (p *producer) sendInTurn(out *batch) error {
	final, err := p.awaitAhead(out)
	if !final {
		p.awaitEarlier(out)
		out.leads = true
		err = p.send(out)
		out.leads = false
	}
	if err != nil {
		p.settleAhead(out)
	}
	return err
}

// awaitAhead waits for the attempt that a batch has had ahead of its turn, if any. Unless the result is final, the
// batch must be sent.
func (p *producer) awaitAhead(out *batch) (final bool, err error) {
	a := out.ahead
	if a == nil {
		return false, nil
	}

	// The attempt has the batch's final numbers if all earlier batches were stored under the same ID.
	follows := a.producerID == p.producerID && a.sequence == p.sequence
	if follows {
		p.lead(out)
	}
	p.awaitAttempt(out, a)
	p.stopLeading()
	if a.answered(rpc.AppendStored) {
		p.stored(out, a.answer[1:])
		return true, nil
	}

	p.aheadFrom = time.Now().Add(aheadPause)
	switch {
	case a.answered(rpc.AppendRefused):
		return true, rpc.RefusalOf(a.answer)
	case !isUncertain(a.answer, a.err), errors.Is(a.err, rpc.ErrDeleted):
		return false, nil
	case follows:
		out.flags |= rpc.FlagResent
		return false, nil
	default: // The partition would not recognize the batch under other numbers.
		return true, fmt.Errorf("%w: an earlier batch has failed", rpc.ErrUnknownOutcome)
	}
}

// awaitAttempt waits for the end of an attempt, while out is the batch whose turn it is.
func (p *producer) awaitAttempt(out *batch, a *aheadAttempt) {
	watch := p.watchStall(out)
	defer watch.stop()
	<-a.done
}

// settleAhead waits for the attempts behind a batch that was not stored. If one of them may still arrive, the producer
// gives up its ID, because other batches would otherwise supply the sequence numbers that precede that attempt.
func (p *producer) settleAhead(out *batch) {
	var attempts []*aheadAttempt
	p.mu.Lock()
	for i := range min(len(p.full), maxAhead) {
		if a := p.full[i].ahead; a != nil {
			attempts = append(attempts, a)
		}
	}
	p.mu.Unlock()

	for _, a := range attempts {
		p.awaitAttempt(out, a)
		if a.producerID == p.producerID && isUncertain(a.answer, a.err) {
			p.producerID = -1
		}
	}
}

// lead lets batches be sent ahead behind the one in flight, until stopLeading is called.
func (p *producer) lead(inFlight *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading = inFlight.count
	p.pace.declined = false
	p.sendAheadLocked()
	p.paceLocked()
}

// stopLeading must be called before the outcome of the batch in flight is handled.
func (p *producer) stopLeading() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leading = 0
}

// sendAheadLocked begins the attempts of the closed batches behind the one in flight. A batch gets only one such
// attempt.
func (p *producer) sendAheadLocked() {
	if len(p.full) == 0 || !p.maySendAhead() {
		return
	}

	var previous <-chan struct{}
	sequence := nextSequence(p.sequence, p.leading)
	for i := range min(len(p.full), maxAhead) {
		o := &p.full[i]
		if o.ahead == nil {
			if !o.mayGoAhead() || p.s.placements.earlier(p.key, o.most) != nil {
				return
			}
			previous = p.beginAheadLocked(o, sequence, previous)
		}
		sequence = nextSequence(sequence, o.count)
	}
}

// mayGoAhead reports false if the batch is shared, is in a file, is one large message, or counts towards x-max-delayed.
func (o *batch) mayGoAhead() bool {
	return len(o.data) > 0 && len(o.data) <= rpc.BatchBytes*2 && o.flags&rpc.FlagDelayed == 0
}

// maySendAhead reports whether several batches may be in flight. A leader compares a queue's length with its limit
// before it stores a batch, so each further batch in flight could exceed that limit.
func (p *producer) maySendAhead() bool {
	if p.temporary || p.s.Memory.Publishes.Crowded() || time.Now().Before(p.aheadFrom) {
		return false
	}
	if p.queue == nil {
		return true
	}
	limits := options.ForQueue(p.s.Node.Image(), p.key.Topic)
	return limits != nil && !limits.RejectPublish
}

// beginAheadLocked begins an attempt once the channel previous is closed, if it is not nil. The result is closed when
// the request is built, so that the requests usually arrive in order.
func (p *producer) beginAheadLocked(o *batch, sequence int32, previous <-chan struct{}) <-chan struct{} {
	a := &aheadAttempt{producerID: p.producerID, sequence: sequence, done: make(chan struct{})}
	o.ahead = a
	p.pace.sent = time.Now()
	flags := o.flags | rpc.FlagSplittable | rpc.FlagAhead
	head := requestHeader{flags: flags, count: o.count, id: a.producerID, sequence: sequence}

	// The data of a closed batch does not change, and its buffer is not reused before the attempt has ended.
	data, built := o.data, make(chan struct{})
	go func() {
		defer close(a.done)
		if previous != nil {
			<-previous
		}
		a.answer, a.err = p.ask(head, len(data), func(dst []byte) ([]byte, error) {
			dst = append(dst, data...)
			data = nil
			return dst, nil
		}, func() { close(built) })
	}()
	return built
}
