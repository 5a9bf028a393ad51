package partition

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/invariants"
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

	afterCommit atomic.Pointer[func(bool)] // the argument of AfterCommit, or one of the marks below
}

// These marks replace Pending.afterCommit once it is due.
var markCommitted, markFailed = new(func(bool)), new(func(bool))

// AfterCommit calls f once, when the batch is committed or the append has failed. A batch that waits for
// min.insync.replicas is committed long before it has a result, and needs no memory meanwhile. If the argument of f is
// true, the caller may reuse the batch's bytes. f must not block or use the partition. Call AfterCommit at most once.
func (p *Pending) AfterCommit(f func(committed bool)) {
	if !p.afterCommit.CompareAndSwap(nil, &f) {
		f(p.Committed())
	}
}

// Committed reports whether a majority is known to have the batch.
func (p *Pending) Committed() bool { return p.afterCommit.Load() == markCommitted }

// noteCommit calls the function of AfterCommit. Only its first call has an effect.
func (p *Pending) noteCommit(mark *func(bool)) {
	for {
		f := p.afterCommit.Load()
		if f == markCommitted || f == markFailed {
			return
		}
		if !p.afterCommit.CompareAndSwap(f, mark) {
			continue
		}
		if f != nil {
			(*f)(mark == markCommitted)
		}
		return
	}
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
	if r.Err == nil {
		p.noteCommit(markCommitted)
	} else {
		p.noteCommit(markFailed)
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
	owner       *memory.Owner // the topic's account in the pool Appends
	slot        *slot         // set on the last proposal of a round that the Scheduler counts

	committed atomic.Bool // the entry is committed, but fewer than minReplicas replicas have it
	completed bool        // complete was called; set only for its check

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

// complete delivers the result to all waiters. The proposal must have left the pipeline, so it completes once.
func (o *proposal) complete() {
	if invariants.Enabled {
		if o.completed {
			panic(fmt.Sprintf("partition: the proposal with ticket %+v completes twice", o.ticket))
		}
		o.completed = true
	}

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
	// Reject what the log cannot store or replicate. The caller has validated the records.
	b := record.Batch(o.data)
	if len(b) > maxEntry {
		return failedPending(record.ErrTooLarge)
	}
	if len(b) < record.HeaderSize || b.Size() != len(b) || b.LastOffsetDelta() < 0 || b.Control() ||
		(b.Transactional() && b.ProducerID() < 0) {
		return failedPending(fmt.Errorf("%w: not a whole record batch of a client", ErrCorrupt))
	}

	// Copy the fields that checkProducer needs from the batch's header.
	o.ticket.kind = kindBatch
	o.producerID = b.ProducerID()
	o.producerEpoch = b.ProducerEpoch()
	o.txn = b.Transactional()
	if o.producerID >= 0 {
		_, _, o.seq = headerOf(b)
	}

	// A new batch needs disk space and enough in-sync replicas. A retry still gets the outcome of its original, which
	// may be stored (safety rule 27).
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

	// A commit proves that a majority has the batch. Only a higher minimum needs a further wait.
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
