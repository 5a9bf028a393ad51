package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/protocol/record"
)

// producerTable is the state of a partition's producers and transactions. It follows from the applied batches, except
// that the leader adds its in-flight proposals and the guards of transactions. It is guarded by Partition.mu, and does
// no I/O. Call reset before its first use. producer_pack.go has the lookup of producers.
//
// A producer's in-flight batches are in the pipeline, and every open transaction belongs to a producer.
type producerTable struct {
	byID   map[int64]*producer // without those in packed
	packed []packedProducer    // sorted by ID
	added  uint64              // the number of calls of add
	txns   txnState

	// Only the leader uses these fields. They are never reset in this process.
	markers       uint64        // counts submitted transaction markers
	droppedMarker uint64        // the highest value of producer.marked among the removed producers
	accepted      chan struct{} // closed when a producer's batch is accepted; nil unless AwaitPredecessor waits
}

// reset removes all producers and transactions.
func (t *producerTable) reset() { t.load(map[int64]*producer{}, txnState{}) }

// load replaces the producers and transactions with those of a checkpoint, which it keeps and changes.
func (t *producerTable) load(producers map[int64]*producer, txns txnState) {
	t.byID, t.packed = producers, nil
	t.added = 0
	t.txns = txns
	if len(producers) >= packEvery {
		t.pack()
	}
}

// snapshot returns the producers and transactions for a checkpoint. They are valid until the lock is released.
func (t *producerTable) snapshot() (map[int64]*producer, txnState) { return t.unpacked(), t.txns }

// check checks a batch or marker against the state of its producer, which it also returns. The state is nil if the
// producer is unknown. sameLeader says whether this replica has led since the guard of o was issued. A valid marker
// invalidates the producer's guards.
func (t *producerTable) check(o *proposal, sameLeader bool) (st *producer, v checkResult) {
	st = t.get(o.producerID)

	// A batch that was verified before this marker must not reopen the transaction.
	if o.marker != nil {
		v = st.checkMarker(o.marker)
		if v.err == nil && st != nil {
			t.voidGuards(st)
		}
		return st, v
	}

	// Check the epoch and the sequence numbers. For a retry, note what verifyRetry must compare with the log.
	g := o.guard
	verified := sameLeader && g.producerID == o.producerID && g.epoch == o.producerEpoch && !t.voids(g, st)
	v = st.check(o, verified)
	o.retry = v.dup != nil || v.applied != nil
	if errors.Is(v.err, ErrDuplicateSequence) {
		o.retry = true
		o.remembered = slices.Clone(st.batches[:st.n])
	}
	return st, v
}

// admit records that the producer of o is in use, and returns its state, which it creates if st is nil. The lock must
// have been held since check returned st.
func (t *producerTable) admit(o *proposal, st *producer, nowMillis int64) *producer {
	if st == nil {
		st = t.add(o.producerID)
		if o.marker != nil {
			t.voidGuards(st)
		}
	}
	st.used = nowMillis
	return st
}

// track adds a proposal that has entered the pipeline to its producer st, and wakes the callers of AwaitPredecessor.
func (t *producerTable) track(o *proposal, st *producer) {
	st.inflight = append(st.inflight, o)
	if t.accepted != nil {
		close(t.accepted)
		t.accepted = nil
	}
}

// untrack removes a proposal that has left the pipeline. A producer of which nothing was applied is removed with its
// last proposal.
func (t *producerTable) untrack(o *proposal) {
	st := t.get(o.producerID)
	if st == nil {
		return
	}
	st.removeInflight(o)
	if !st.known && len(st.inflight) == 0 {
		t.drop(o.producerID, st)
	}
}

// nextAccepted returns a channel that the next call of track closes.
func (t *producerTable) nextAccepted() <-chan struct{} {
	if t.accepted == nil {
		t.accepted = make(chan struct{})
	}
	return t.accepted
}

// newGuard returns a guard that the producer's next marker invalidates.
func (t *producerTable) newGuard(producerID int64, epoch int16, term uint64) TxnGuard {
	return TxnGuard{producerID: producerID, epoch: epoch, term: term, marks: t.markers}
}

// voids reports whether a marker may have been submitted for st, the producer of g, since g was issued. st may be nil.
func (t *producerTable) voids(g TxnGuard, st *producer) bool {
	return g.marks < t.droppedMarker || (st != nil && g.marks < st.marked)
}

// voidGuards invalidates the producer's existing TxnGuards when a transaction marker is submitted.
func (t *producerTable) voidGuards(st *producer) {
	t.markers++
	st.marked = t.markers
}

// drop removes a producer's state, while keeping its invalidated guards invalid.
func (t *producerTable) drop(id int64, st *producer) {
	t.droppedMarker = max(t.droppedMarker, st.marked)
	delete(t.byID, id)
}

// apply updates the producer and transaction state for a committed batch. For a control batch, data is the
// whole batch.
func (t *producerTable) apply(b record.Batch, data []byte) {
	id, epoch, s := headerOf(b)
	var end record.EndTxn
	if b.Control() {
		var ok bool
		if end, ok = record.ParseEndTxn(data); !ok {
			return // an unknown control type, which readers skip too
		}
	}

	// The leader has already added the producer, but a follower meets it here.
	st := t.get(id)
	if st == nil {
		st = t.add(id)
	}
	st.lastTime = b.MaxTimestamp()

	// A marker ends the producer's transaction, and the first transactional batch after it begins the next.
	if b.Control() {
		st.enter(epoch)
		st.coordinator = end.CoordinatorEpoch
		if st.txnFirst >= 0 {
			t.txns.end(id, st.txnFirst, b.BaseOffset(), !end.Commit)
			st.txnFirst = -1
		}
		return
	}
	st.apply(epoch, s)
	if b.Transactional() && st.txnFirst < 0 {
		st.txnFirst = b.BaseOffset()
		t.txns.begin(id, st.txnFirst)
	}
}

// expire removes a producer's state, unless the producer has written since the leader decided to expire it. The
// argument decided is the log's next offset at the time of that decision, and next is that offset now.
//
// On the leader, all of the producer's earlier transactions had ended. A transaction can still be open here if this
// replica received its batch from one leader, and the following entries from another leader that had already compacted
// the marker away. Compaction removes an abort marker only when no record of the transaction is left, so this
// transaction was committed. expire then appends a commit marker to the slice ended.
func (t *producerTable) expire(id, decided, next int64, ended []record.Batch) []record.Batch {
	s := t.get(id)
	if s == nil || s.txnFirst >= decided || (decided > 0 && s.n > 0 && s.batches[s.n-1].offset >= decided) {
		return ended
	}
	if s.txnFirst >= 0 {
		t.txns.end(id, s.txnFirst, next, false)
		s.txnFirst = -1
		ended = append(ended, record.BuildControl(id, s.epoch, s.lastTime, true, s.coordinator))
	}

	// On the leader, a producer with proposals in flight stays, but knows nothing of its past.
	s.known, s.epoch, s.n = false, 0, 0
	s.coordinator, s.lastTime = -1, -1
	if len(s.inflight) == 0 {
		t.drop(id, s)
	}
	return ended
}

// forget removes the state of all producers, and invalidates all TxnGuards. No client's batch may be in flight.
//
// On the leader, any transaction that is still open has no records left. Another replica may lack the marker of a
// committed transaction (see expire). In both cases it is correct to end the transaction without aborting it.
func (t *producerTable) forget() {
	t.byID, t.packed = map[int64]*producer{}, nil
	t.txns.open = nil
	t.markers++
	t.droppedMarker = t.markers
}

// openTxns returns the open transactions, sorted by their first offset. The caller must not change them.
func (t *producerTable) openTxns() []openTxn { return t.txns.open }

// stableAt returns the last stable offset for the given high watermark and log start.
func (t *producerTable) stableAt(hw, start int64) int64 { return t.txns.stableAt(hw, start) }

// abortedTxns returns the aborted transactions that may have records in [from, to). It returns false if the index is
// incomplete there.
func (t *producerTable) abortedTxns(from, to int64) ([]AbortedTxn, bool) {
	if from < t.txns.floor && from < to {
		return nil, false
	}
	return t.txns.overlapping(from, to), true
}

// firstAbort returns the offset of the oldest abort marker in the index, if there is one.
func (t *producerTable) firstAbort() (offset int64, ok bool) {
	if len(t.txns.aborted) == 0 {
		return 0, false
	}
	return t.txns.aborted[0].last, true
}

// dropAborts removes the aborted transactions whose marker is gone from the log.
func (t *producerTable) dropAborts(gone func(marker int64) bool) {
	t.txns.aborted = slices.DeleteFunc(t.txns.aborted, func(a abortedTxn) bool { return gone(a.last) })
}

// pruneAborts removes the aborted transactions that end below the log start.
func (t *producerTable) pruneAborts(start int64) { t.txns.prune(start) }

// checkInflight panics unless all in-flight proposals of a producer are in the pipeline. A packed producer has none.
func (t *producerTable) checkInflight(id int64, pl *pipeline) {
	if !invariants.Enabled || t.byID[id] == nil {
		return
	}
	for _, o := range t.byID[id].inflight {
		if !pl.holds(o) {
			panic(fmt.Sprintf("partition: the ticket %+v of producer %d is not in the pipeline", o.ticket, id))
		}
	}
}
