package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol/record"
)

// AppendResult is the outcome of an append.
type AppendResult struct {
	BaseOffset     int64
	LogAppendTime  int64 // ms, or -1
	LogStartOffset int64
	Response       any   // the result of StateMachine.Apply; nil for a duplicate of an applied batch
	Err            error // the outcome is unknown unless NotStored(Err)
}

// Pending is an append in progress.
type Pending struct {
	done  chan struct{}
	state atomic.Bool
	timer *time.Timer
	res   AppendResult
}

// Done returns a channel that is closed when the result is available.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Result waits for the append to finish and returns its outcome.
func (p *Pending) Result() AppendResult {
	<-p.done
	return p.res
}

func (p *Pending) complete(r AppendResult) {
	if p.expire(r) && p.timer != nil {
		p.timer.Stop()
	}
}

// expire completes the append without stopping its timer. The timer calls it, possibly before p.timer is assigned.
func (p *Pending) expire(r AppendResult) bool {
	if p.state.Swap(true) {
		return false
	}
	p.res = r
	close(p.done)
	return true
}

// noAppend returns the result of a proposal that has no offset in the log.
func (p *Partition) noAppend(err error) AppendResult {
	return AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: p.LogStart(), Err: err}
}

// failedPending rejects a proposal that was never submitted.
func failedPending(err error) *Pending {
	p := &Pending{done: make(chan struct{})}
	p.complete(AppendResult{BaseOffset: -1, LogAppendTime: -1, LogStartOffset: -1, Err: rejected(err)})
	return p
}

// proposal is an entry that this leader has accepted and not yet answered. Raft owns its buffer until the
// entry is applied or rejected, even if no caller is waiting any more.
type proposal struct {
	ticket      ticket
	ext         [ticketSize]byte
	data        []byte
	since       time.Time
	acks        int16
	inEpoch     int32 // the only leader epoch in which the entry may be logged; -1: any
	minReplicas int   // min.insync.replicas if that exceeds a majority, otherwise 0
	index       uint64
	deadline    time.Time
	slot        *slot // set on the last proposal of a round that the Scheduler counts

	committed atomic.Bool // the entry is committed, but fewer than minReplicas replicas have it

	producerID    int64
	producerEpoch int16
	seq           seqBatch
	txn           bool // the batch is transactional
	guard         TxnGuard
	resent        bool    // the client has resent this batch, and no earlier batch in between: see Sender
	marker        *Marker // nil unless the entry is a transaction marker

	retry      bool       // the batch is not appended, because its sequence numbers are in use: see verifyRetry
	remembered []seqBatch // the producer's applied batches, if the answer is ErrDuplicateSequence

	mirror *mirrorWriter // nil unless a mirror proposes the entry

	waiters []*Pending // guarded by Partition.mu while the proposal is in flight
	result  AppendResult
}

// complete delivers the result to all waiters. The proposal must have been removed from the partition's lists.
func (o *proposal) complete() {
	for _, w := range o.waiters {
		w.complete(o.result)
	}
}

// timeoutOrDefault replaces a timeout of 0. Kafka clients send 0 with acks=1, but here every append waits for a
// majority.
func timeoutOrDefault(d time.Duration) time.Duration {
	if d <= 0 {
		return 30 * time.Second
	}
	return d
}

// Append checks leadership, min.insync.replicas and the producer's epoch and sequence, submits the batch to Raft, and
// returns. The Pending completes within timeout. Batches from one goroutine are stored in call order. Append blocks
// only for back-pressure, and fails with ErrOverloaded if that lasts for the whole timeout.
//
// The batch must have passed record.Validate. Its base offset and leader epoch are overwritten in place. The partition
// owns the bytes until the Pending completes. After ErrTimedOut, ErrNotLeader, ErrStorage or ErrClosed they must never
// be reused, because Raft may still hold them.
//
// On a sleeping partition, Append returns without waiting for the election that wakes it.
//
// Every append waits for a majority. With acks=-1 it also waits for min.insync.replicas, and is rejected while fewer
// replicas are in sync.
func (p *Partition) Append(b record.Batch, acks int16, timeout time.Duration) *Pending {
	return p.appendBatch(&proposal{data: b, acks: acks, inEpoch: -1}, timeout)
}

// AppendIn is Append with acks=-1, for a batch that is valid only while LeadsSince(epoch) holds. Otherwise it
// fails with ErrNotLeader. While that holds, every error except ErrTimedOut means that nothing was logged. The
// append succeeds once a majority has stored the batch, even if fewer than min.insync.replicas are in sync by then.
// AppendIn is accepted even when the disk is full.
func (p *Partition) AppendIn(epoch int32, b record.Batch, timeout time.Duration) *Pending {
	return p.appendBatch(&proposal{data: b, acks: -1, inEpoch: epoch}, timeout)
}

// maxEntry limits the size of an entry in bytes. Replication must send it in one frame
// (transport.Options.MaxFrameBytes).
const maxEntry = 100 << 20

// appendBatch appends the batch in o.data. The caller must also have set o.acks, o.inEpoch and o.guard.
func (p *Partition) appendBatch(o *proposal, timeout time.Duration) *Pending {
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
	if err := cmp.Or(p.requireSpace(o), p.requireInSync(o)); err != nil {
		p.sleep.wakeForLaggards()
		if w := p.joinOriginal(o, timeout); w != nil {
			return w
		}
		return failedPending(err)
	}
	return p.submit(o, timeoutOrDefault(timeout), nil)
}

// requireSpace returns an error if the disks are too full for a batch.
func (p *Partition) requireSpace(o *proposal) error {
	// Coordinators' writes are exempt from the disk check: readers and open transactions wait for them.
	if o.inEpoch < 0 {
		if err := p.o.DiskFull(); err != nil {
			return err
		}
	}
	return nil
}

// requireInSync sets o.minReplicas, and returns an error if too few replicas are in sync for a batch.
func (p *Partition) requireInSync(o *proposal) error {
	if o.acks != -1 {
		return nil
	}
	least := p.followers.minInSync()
	if least <= 1 {
		return nil
	}
	if least > int(p.quorum.Load()) {
		o.minReplicas = least
	}
	if p.followers.inSyncCount() < least {
		return ErrNotEnoughReplicas
	}
	return nil
}

// Propose logs a state machine command and returns the result of its Apply. If ctx ends first, the command may still be
// applied.
func (p *Partition) Propose(ctx context.Context, payload []byte) (any, error) {
	return p.propose(ctx, append([]byte{cmdMachine}, payload...))
}

// ProposeIn logs a state machine command that is valid only while LeadsSince(epoch) holds. Otherwise it fails with
// ErrNotLeader. The payload is copied, and AppendResult.Response is the result of Apply. ProposeIn blocks like Append.
//
// Commands free disk space for batches, so they are accepted when the disk is full. They may also exceed the limit on
// in-flight proposals by commandSlots.
func (p *Partition) ProposeIn(epoch int32, payload []byte, timeout time.Duration) *Pending {
	return p.proposeIn(epoch, []byte{cmdMachine}, payload, timeout)
}

// proposeIn is ProposeIn for a command that begins with the given prefix.
func (p *Partition) proposeIn(epoch int32, head, payload []byte, timeout time.Duration) *Pending {
	switch {
	case epoch < 0:
		return failedPending(ErrNotLeader)
	case len(payload) > MaxCommand:
		return failedPending(fmt.Errorf("%w: a command of %d bytes, the limit is %d", record.ErrTooLarge, len(payload), MaxCommand))
	}
	o := &proposal{data: append(head, payload...), inEpoch: epoch, producerID: -1}
	o.ticket.kind = kindCommand
	return p.submit(o, timeoutOrDefault(timeout), nil)
}

func (p *Partition) propose(ctx context.Context, data []byte) (any, error) {
	o := &proposal{data: data, inEpoch: -1, producerID: -1}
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

// submit waits for capacity, assigns the proposal a ticket (its sequence number), and submits it to Raft. It gives up
// when the channel stop is closed.
func (p *Partition) submit(o *proposal, timeout time.Duration, stop <-chan struct{}) *Pending {
	p.traffic.Written.Add(int64(len(o.data)))
	return p.engine.submit(o, timeout, stop)
}

// isFinal reports whether a client treats err as the final verdict on its producer. A stale leader must not return such
// an error: a client that is wrongly told of a sequence gap starts a new epoch and resends batches that are already in
// the log.
func isFinal(err error) bool {
	if errors.Is(err, ErrUnknownProducer) {
		return false
	}
	return errors.Is(err, ErrOutOfOrderSequence) || errors.Is(err, ErrDuplicateSequence) || errors.Is(err, ErrProducerFenced) ||
		errors.Is(err, ErrInvalidTxnState) || errors.Is(err, ErrCoordinatorFenced) || errors.Is(err, ErrUnknownCoordinator)
}

// completeAfterVerify completes w with err after a majority has confirmed that this replica still leads. err is a final
// error (see isFinal), or nil for a redundant transaction marker. A stale leader does not know what its successor has
// stored or fenced (safety rule 16).
func (p *Partition) completeAfterVerify(w *Pending, err error, deadline time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	if stale := p.VerifyLeader(ctx); stale != nil {
		err = stale
	}
	w.complete(p.noAppend(rejected(err)))
}

// trySubmit submits o if there is capacity. Otherwise it returns a channel that is closed when the caller should retry.
func (p *Partition) trySubmit(o *proposal, w *Pending) (room <-chan struct{}, err error) {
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
	if p.leader.broken ||
		(o.inEpoch >= 0 && !p.continues(uint64(o.inEpoch), p.leader.term)) ||
		(o.guard.term != 0 && !p.continues(o.guard.term, p.leader.term)) {
		p.mu.Unlock()
		return nil, ErrNotLeader
	}
	if v := p.mirror.checkWriter(o); v.err != nil || v.done {
		defer p.mu.Unlock()
		p.answerDuplicate(v, o, w)
		return nil, v.err
	}
	st, v := p.checkProducer(o)
	if !v.isNew() {
		defer p.mu.Unlock()
		p.answerDuplicate(v, o, w)
		if errors.Is(v.err, ErrOverloaded) {
			p.wakeup.signal() // the loop expires producers
		}
		return nil, v.err
	}
	if p.leader.paused || !p.fits(o) {
		room = p.leader.capacityChanged()
		p.mu.Unlock()
		return room, nil
	}
	o.ticket.term, o.ticket.epoch, o.ticket.n = p.leader.term, p.leader.epoch, p.leader.nextTicket
	p.leader.nextTicket++
	p.leader.inflight = append(p.leader.inflight, o)
	p.leader.inflightBytes += int64(len(o.data))
	p.o.Memory.Appends.Add(int64(len(o.data)))
	if o.mirror != nil && o.mirror.role.changesWriter() {
		p.mirror.writerChange = o
	}
	if o.producerID >= 0 {
		st = p.admitProducer(o, st)
		st.inflight = append(st.inflight, o)
	}
	p.await(o, w)
	if p.sleep.standsIn() { // see resume
		p.mu.Unlock()
		p.sleep.requestWake()
		return nil, nil
	}
	round := p.dueRound()
	p.mu.Unlock()
	p.submitRound(round)
	return nil, nil
}

// checkProducer checks a batch or marker against the state of its producer, which it also returns. The state is nil if
// the producer is unknown, or if o has no producer. These checks make appends idempotent, both in replicated and in
// in-memory partitions. A valid marker invalidates the producer's guards. mu must be held.
func (p *Partition) checkProducer(o *proposal) (st *producer, v checkResult) {
	if o.producerID < 0 {
		return nil, v
	}
	st = p.state.producers[o.producerID]
	if o.marker != nil {
		v = st.checkMarker(o.marker)
	} else {
		v = st.check(o, p.guarded(o.guard, st, o))
		o.retry = v.dup != nil || v.applied != nil
		if errors.Is(v.err, ErrDuplicateSequence) {
			o.retry, o.remembered = true, slices.Clone(st.batches[:st.n])
		}
	}
	if o.marker != nil && v.err == nil && st != nil {
		p.leader.voidGuards(st)
	}
	if v.isNew() && st == nil && len(p.state.producers) >= 2*p.o.MaxProducers {
		v.err = ErrOverloaded
	}
	return st, v
}

// admitProducer records that the producer of o is in use, and returns its state, which it creates if st is nil. mu must
// have been held since checkProducer returned st.
func (p *Partition) admitProducer(o *proposal, st *producer) *producer {
	if st == nil {
		st = newProducer()
		p.state.producers[o.producerID] = st
		if o.marker != nil {
			p.leader.voidGuards(st)
		}
	}
	st.used = p.o.Now().UnixMilli()
	return st
}

// fits reports whether the in-flight limits leave room for o. mu must be held.
func (p *Partition) fits(o *proposal) bool {
	if o.ticket.kind == kindCommand && o.inEpoch >= 0 {
		return len(p.leader.inflight) < maxInflight+commandSlots
	}
	limit := p.o.MaxInflightBytes
	if p.o.Memory.Appends.Full() { // a partition waits only for its own entries, so a slow one cannot stop the others
		limit = min(limit, memory.Small)
	}
	return len(p.leader.inflight) < maxInflight &&
		(len(p.leader.inflight) == 0 || p.leader.inflightBytes+int64(len(o.data)) <= limit)
}

// await adds a waiter with its own timeout. mu must be held.
func (p *Partition) await(o *proposal, w *Pending) {
	w.timer = time.AfterFunc(time.Until(o.deadline), func() {
		err := ErrTimedOut
		if o.committed.Load() {
			err = ErrNotEnoughAfterAppend
		}
		w.expire(p.noAppend(err))
	})
	o.waiters = append(o.waiters, w)
}

// answerDuplicate answers a duplicate batch. If the original batch is in flight, the duplicate shares its outcome. If
// the original is applied, the duplicate gets the original's offset. mu must be held.
func (p *Partition) answerDuplicate(v checkResult, o *proposal, w *Pending) {
	switch {
	case v.dup != nil:
		v.dup.waiters = append(v.dup.waiters, w)
		w.timer = time.AfterFunc(time.Until(o.deadline), func() { w.expire(p.noAppend(ErrTimedOut)) })
	case v.done:
		go p.completeAfterVerify(w, nil, o.deadline)
	case v.applied != nil:
		o.result = v.applied.result(p.LogStart())
		// While the group sleeps, every replica that counts as in sync has the whole log.
		if o.minReplicas == 0 || p.sleep.standsIn() {
			w.complete(o.result)
			return
		}
		o.index = p.applied.Load()
		o.committed.Store(true)
		p.await(o, w)
		p.leader.awaitingISR = append(p.leader.awaitingISR, o)
		p.wakeup.signal()
	}
}
