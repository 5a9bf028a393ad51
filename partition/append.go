package partition

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/protocol/record"
)

// AppendResult is the outcome of an append.
type AppendResult struct {
	BaseOffset     int64
	LogAppendTime  int64 // ms, or -1
	LogStartOffset int64
	Response       any // what StateMachine.Apply returned; nil for a duplicate that was applied before
	Err            error
}

// Pending is an append under way.
type Pending struct {
	done  chan struct{}
	state atomic.Bool
	timer *time.Timer
	res   AppendResult
}

// Done is closed when Result may be called without waiting.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Result waits.
func (p *Pending) Result() AppendResult {
	<-p.done
	return p.res
}

func (p *Pending) complete(r AppendResult) {
	if p.expire(r) && p.timer != nil {
		p.timer.Stop()
	}
}

// expire is complete for the timer itself, which may run before it is known to the Pending.
func (p *Pending) expire(r AppendResult) bool {
	if p.state.Swap(true) {
		return false
	}
	p.res = r
	close(p.done)
	return true
}

func failedPending(err error) *Pending {
	p := &Pending{done: make(chan struct{})}
	p.complete(AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: -1, Err: err})
	return p
}

// op is an entry that was handed to Raft by this leader and is not yet answered. Its buffer belongs to Raft until the
// entry is applied or refused, also when nobody waits any more.
type op struct {
	ticket   ticket
	ext      [ticketSize]byte
	data     []byte
	since    time.Time
	acks     int16
	inEpoch  int32 // the only leader epoch in which the entry may be logged; -1: any
	need     int   // replicas that must hold the entry beyond a majority; 0: a majority does
	index    uint64
	deadline time.Time

	committed atomic.Bool // and waiting for more than a majority

	producerID    int64
	producerEpoch int16
	seq           seqBatch
	txn           bool // a batch of a transaction
	guard         TxnGuard
	repeated      bool    // the client sent it again, and nothing earlier: see Sender
	marker        *Marker // nil: not one

	waiters []*Pending // guarded by Partition.mu until the op has left inflight
	result  AppendResult
}

// complete answers all who wait. The op has left the partition's lists.
func (o *op) complete() {
	for _, w := range o.waiters {
		w.complete(o.result)
	}
}

// timeoutOrDefault: Kafka's clients send 0 with acks=1, where it means nothing; here every append waits for a majority.
func timeoutOrDefault(d time.Duration) time.Duration {
	if d <= 0 {
		return 30 * time.Second
	}
	return d
}

// Append checks what needs the log (leader, min.insync.replicas, producer epoch and sequence), hands the batch to Raft
// and returns; the result comes by Pending, never later than timeout. Calls of one goroutine are stored in order. The
// batch was checked before (record.Validate); base offset and epoch are stamped in place when it is stored. The bytes belong
// to the partition until the Pending is done, and for ever when it ends in ErrTimedOut, ErrNotLeader, ErrStorage or
// ErrClosed: Raft may still hold them. Blocks only for back-pressure (ErrOverloaded after timeout).
//
// Every append waits for a majority; acks=-1 also for min.insync.replicas, and is refused while fewer are in sync.
func (p *Partition) Append(b record.Batch, acks int16, timeout time.Duration) *Pending {
	return p.appendBatch(&op{data: b, acks: acks, inEpoch: -1}, timeout)
}

// AppendIn is Append with acks=-1 for a decision that this replica took as the leader of epoch: under another leadership
// it is refused with ErrNotLeader. While the epoch lasts, any other error but ErrTimedOut means that nothing was logged: what
// a majority has counts, also when fewer than min.insync.replicas are in sync by then. A full disk refuses no decision.
func (p *Partition) AppendIn(epoch int32, b record.Batch, timeout time.Duration) *Pending {
	return p.appendBatch(&op{data: b, acks: -1, inEpoch: epoch}, timeout)
}

// maxEntry bounds what is appended at once, in bytes: replication has to carry it in one frame (transport.Options.MaxFrameBytes).
const maxEntry = 100 << 20

// appendBatch appends o, of which data, acks, inEpoch and guard are set.
func (p *Partition) appendBatch(o *op, timeout time.Duration) *Pending {
	b := record.Batch(o.data)
	if len(b) > maxEntry {
		return failedPending(record.ErrTooLarge)
	}
	if len(b) < record.HeaderSize || b.Size() != len(b) || b.LastOffsetDelta() < 0 || b.Control() ||
		(b.Transactional() && b.ProducerID() < 0) {
		return failedPending(fmt.Errorf("%w: not a whole record batch of a client", ErrCorrupt))
	}
	o.producerID, o.producerEpoch, o.txn = b.ProducerID(), b.ProducerEpoch(), b.Transactional()
	o.ticket.kind = kindBatch
	if o.producerID >= 0 {
		_, _, o.seq = headerOf(b)
	}
	if o.inEpoch < 0 { // readers and open transactions wait for the coordinators' decisions
		if err := p.o.DiskFull(); err != nil {
			return failedPending(err)
		}
	}
	if o.acks == -1 {
		if least := p.o.Config().MinInsyncReplicas; least > 1 {
			if p.inSyncCount() < least {
				return failedPending(ErrNotEnoughReplicas)
			}
			if least > int(p.quorum.Load()) {
				o.need = least
			}
		}
	}
	return p.submit(o, timeoutOrDefault(timeout), nil)
}

// Propose logs a Command of the state machine and returns what its Apply returned. An error of ctx leaves open whether
// the command will be applied.
func (p *Partition) Propose(ctx context.Context, payload []byte) (any, error) {
	return p.propose(ctx, append([]byte{cmdMachine}, payload...))
}

// ProposeIn logs a Command of the state machine that this replica decided on as the leader of epoch: under another leadership it is
// refused with ErrNotLeader. AppendResult.Response is what Apply returned. The payload is copied. A full disk refuses no command, and
// batches in flight leave room for commandPlaces of them, since commands make room for batches. It blocks as Append does.
func (p *Partition) ProposeIn(epoch int32, payload []byte, timeout time.Duration) *Pending {
	return p.proposeIn(epoch, []byte{cmdMachine}, payload, timeout)
}

// proposeIn is ProposeIn for a command that begins with head.
func (p *Partition) proposeIn(epoch int32, head, payload []byte, timeout time.Duration) *Pending {
	switch {
	case epoch < 0:
		return failedPending(ErrNotLeader)
	case len(payload) > MaxCommand:
		return failedPending(fmt.Errorf("%w: a command of %d bytes, the limit is %d", record.ErrTooLarge, len(payload), MaxCommand))
	}
	o := &op{data: append(head, payload...), inEpoch: epoch, producerID: -1}
	o.ticket.kind = kindCommand
	return p.submit(o, timeoutOrDefault(timeout), nil)
}

func (p *Partition) propose(ctx context.Context, data []byte) (any, error) {
	o := &op{data: data, inEpoch: -1, producerID: -1}
	o.ticket.kind = kindCommand
	timeout := time.Minute
	if d, ok := ctx.Deadline(); ok {
		timeout = time.Until(d)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w := p.submit(o, max(timeout, time.Millisecond), ctx.Done())
	select {
	case <-w.Done():
		r := w.Result()
		return r.Response, r.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// submit gives o its ticket and hands it to Raft, as soon as there is room, unless stop is closed by then.
func (p *Partition) submit(o *op, timeout time.Duration, stop <-chan struct{}) *Pending {
	o.since = time.Now()
	o.deadline = o.since.Add(timeout)
	w := &Pending{done: make(chan struct{})}
	var timer *time.Timer
	for {
		select {
		case <-stop:
			return failedPending(ErrOverloaded)
		default:
		}
		room, err := p.trySubmit(o, w)
		if final(err) {
			go p.confirm(w, err, o.deadline)
			return w
		}
		if err != nil {
			return failedPending(err)
		}
		if room == nil {
			return w
		}
		if timer == nil {
			timer = time.NewTimer(time.Until(o.deadline))
			defer timer.Stop()
		}
		select {
		case <-room:
		case <-timer.C:
			return failedPending(ErrOverloaded)
		case <-stop:
		case <-p.closing:
			return failedPending(ErrClosed)
		}
	}
}

// final says whether a client takes err for the last word on its producer: told of a gap that is none, it begins a new
// epoch and sends again what is in the log already.
func final(err error) bool {
	if errors.Is(err, ErrUnknownProducer) {
		return false
	}
	return errors.Is(err, ErrOutOfOrderSequence) || errors.Is(err, ErrDuplicateSequence) || errors.Is(err, ErrProducerFenced) ||
		errors.Is(err, ErrInvalidTxnState) || errors.Is(err, ErrCoordinatorFenced) || errors.Is(err, ErrUnknownCoordinator)
}

// confirm answers with a final error, or that a marker has nothing to do (nil), once a majority confirmed that this replica
// still leads: a stale leader knows neither what its successor has stored nor who was fenced there (safety rule 16).
func (p *Partition) confirm(w *Pending, err error, deadline time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	if stale := p.VerifyLeader(ctx); stale != nil {
		err = stale
	}
	w.complete(AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: p.LogStart(), Err: err})
}

// trySubmit does so now, or returns a channel that is closed when it is worth another try.
func (p *Partition) trySubmit(o *op, w *Pending) (room <-chan struct{}, err error) {
	p.appendMu.Lock()
	defer p.appendMu.Unlock()
	p.mu.Lock()
	if err := p.servingLocked(); err != nil {
		p.mu.Unlock()
		return nil, err
	}
	if p.o.Overruled.Load() {
		p.mu.Unlock()
		return nil, ErrLeaderNotReady
	}
	if p.broken || (o.inEpoch >= 0 && uint64(o.inEpoch) != p.term) || (o.guard.term != 0 && o.guard.term != p.term) {
		p.mu.Unlock()
		return nil, ErrNotLeader
	}
	var st *producer
	if o.producerID >= 0 {
		st = p.producers[o.producerID]
		var v verdict
		if o.marker != nil {
			v = st.checkMarker(o.marker)
		} else {
			v = st.check(o, p.guarded(o.guard, st, o))
		}
		if o.marker != nil && v.err == nil && st != nil {
			p.voidGuards(st)
		}
		if v.err != nil || v.dup != nil || v.applied != nil || v.done {
			defer p.mu.Unlock()
			p.answerDuplicate(v, o, w)
			return nil, v.err
		}
		if st == nil && len(p.producers) >= 2*p.o.MaxProducers {
			p.mu.Unlock()
			p.kick()
			return nil, ErrOverloaded
		}
	}
	if p.paused || !p.fits(o) {
		if p.room == nil {
			p.room = make(chan struct{})
		}
		room = p.room
		p.mu.Unlock()
		return room, nil
	}
	o.ticket.term, o.ticket.epoch, o.ticket.n = p.term, p.epoch, p.nextTicket
	p.nextTicket++
	p.inflight = append(p.inflight, o)
	p.inflightBytes += int64(len(o.data))
	if o.producerID >= 0 {
		if st == nil {
			st = newProducer()
			p.producers[o.producerID] = st
			if o.marker != nil {
				p.voidGuards(st)
			}
		}
		st.inflight = append(st.inflight, o)
		st.used = p.o.Now().UnixMilli()
	}
	p.await(o, w)
	p.mu.Unlock()
	p.kickLater()
	// The future is not waited for: applied entries come back through the FSM, refused ones through the tickets, and
	// Raft's futures may hang for ever at its end. An apply that Raft drops is found by the next ticket, or by a fence.
	p.Raft().ApplyLog(raft.Log{Data: o.data, Extensions: o.ticket.put(&o.ext)}, 0)
	return nil, nil
}

// fits says whether o may be in flight beside what is. mu is held.
func (p *Partition) fits(o *op) bool {
	if o.ticket.kind == kindCommand && o.inEpoch >= 0 {
		return len(p.inflight) < maxInflight+commandPlaces
	}
	return len(p.inflight) < maxInflight &&
		(len(p.inflight) == 0 || p.inflightBytes+int64(len(o.data)) <= p.o.MaxInflightBytes)
}

// await adds a waiter with a time limit of its own. mu is held.
func (p *Partition) await(o *op, w *Pending) {
	w.timer = time.AfterFunc(time.Until(o.deadline), func() {
		err := ErrTimedOut
		if o.committed.Load() {
			err = ErrNotEnoughAfterAppend
		}
		w.expire(AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: p.LogStart(), Err: err})
	})
	o.waiters = append(o.waiters, w)
}

// answerDuplicate answers a batch that is in flight by that batch's own outcome, and one in the log by its place there.
// mu is held.
func (p *Partition) answerDuplicate(v verdict, o *op, w *Pending) {
	switch {
	case v.dup != nil:
		v.dup.waiters = append(v.dup.waiters, w)
		w.timer = time.AfterFunc(time.Until(o.deadline), func() {
			w.expire(AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: p.LogStart(), Err: ErrTimedOut})
		})
	case v.done:
		go p.confirm(w, nil, o.deadline)
	case v.applied != nil:
		o.result = AppendResult{
			BaseOffset: v.applied.offset, LogAppendTime: v.applied.appendTime, LogStartOffset: p.LogStart(),
		}
		if o.need == 0 {
			w.complete(o.result)
			return
		}
		o.index = p.applied.Load()
		o.committed.Store(true)
		p.await(o, w)
		p.late = append(p.late, o)
		p.kick()
	}
}

// servingLocked says why this replica does not serve as the leader. mu is held.
func (p *Partition) servingLocked() error {
	switch {
	case p.isClosing():
		return ErrClosed
	case p.failed() != nil:
		return ErrStorage
	case p.term == 0 || p.Stalled() || p.deposed():
		return ErrNotLeader
	case p.leading.Load() < 0:
		return ErrLeaderNotReady
	}
	return nil
}
