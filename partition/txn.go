package partition

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// This file implements transactions (KIP-98, KIP-890). A transactional batch opens its producer's transaction in the
// partition, and a marker (a control batch) ends it. The state follows from the applied batches, so it is the same on
// every replica.

// Marker ends a producer's transaction in a partition.
type Marker struct {
	ProducerID       int64
	ProducerEpoch    int16
	Commit           bool
	CoordinatorEpoch int32
	// TransactionVersion comes from WriteTxnMarkers v2. From transaction version 2 on, a marker has a higher producer
	// epoch than the batches of its transaction. A marker with the same epoch is therefore late, and must not end the
	// next transaction. In versions 0 and 1, the marker and the batches have the same epoch.
	TransactionVersion int8
	// Client means that an administrator sends the marker to end a hanging transaction. Such a marker cannot raise the
	// producer or coordinator epoch: an epoch above the real one would fence the coordinator or the producer
	// permanently.
	Client bool
}

// AppendMarker appends a control batch that ends the producer's transaction and fences lower epochs. The Pending
// completes when a majority has committed the marker and this replica has applied it. A transaction must always be able
// to end, so neither min.insync.replicas nor a full disk rejects a marker.
//
// A marker is redundant if the producer has no open transaction and the marker changes no epoch. Unlike in Kafka, a
// redundant marker is not appended. Its result has BaseOffset -1, or is the result of the original marker if that is
// still in flight. A coordinator's marker for an unknown producer is appended, to fence older epochs.
//
// Nothing is submitted after ctx has ended. The sender may have retried by then, and before transaction version 2 a
// late marker would end the producer's next transaction.
//
// The errors are ErrProducerFenced, ErrCoordinatorFenced, ErrUnknownCoordinator, and those of Append.
func (p *Partition) AppendMarker(ctx context.Context, m Marker, timeout time.Duration) *Pending {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return failedPending(fmt.Errorf("%w: a marker of producer %d in epoch %d", ErrCorrupt, m.ProducerID, m.ProducerEpoch))
	}
	now := p.o.Now().UnixMilli()
	b := record.BuildControl(m.ProducerID, m.ProducerEpoch, now, m.Commit, m.CoordinatorEpoch)
	if p.o.Config().LogAppendTime {
		b.SetLogAppendTime(now)
	}
	o := &proposal{data: b, acks: 1, inEpoch: -1, producerID: m.ProducerID, producerEpoch: m.ProducerEpoch, marker: &m}
	o.ticket.kind = kindBatch
	_, _, o.seq = headerOf(b)
	return p.submit(o, timeoutOrDefault(timeout), ctx.Done())
}

// TxnGuard is the token of a transaction verification. It proves that no marker of the producer was appended while the
// coordinator was being asked. The zero value proves nothing.
type TxnGuard struct {
	producerID int64
	epoch      int16
	term       uint64
	marks      uint64
}

// BeginTxnVerification returns a guard for AppendTxn. Call it before asking the coordinator whether the transaction is
// open (KIP-890).
//
// A marker of the producer invalidates the guard (ErrInvalidTxnState): the verified transaction has ended, and a batch
// after its marker would hang forever. The guard is also invalid in another term, or if this replica does not lead now,
// because markers may have been missed. The client can then retry (ErrNotLeader).
func (p *Partition) BeginTxnVerification(producerID int64, epoch int16) TxnGuard {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.servingLocked() != nil {
		return TxnGuard{term: math.MaxUint64}
	}
	return p.producers.newGuard(producerID, epoch, p.leadership.currentTerm())
}

// Voided reports whether a transaction marker has invalidated g while the leader's term stayed the same. The caller can
// then verify again with a new guard. This is common with KIP-890, where a producer begins its next transaction while
// the previous marker is in flight.
func (p *Partition) Voided(g TxnGuard) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := p.producers.get(g.producerID)
	return p.continues(g.term, p.leadership.currentTerm()) && p.producers.voids(g, st)
}

// AppendTxn is Append for a transactional batch. The first batch of a transaction in this partition needs a valid
// guard, or it fails with ErrInvalidTxnState. Later batches need none. A batch without sequence numbers, from a group
// coordinator, always needs a guard and is not deduplicated.
func (p *Partition) AppendTxn(b record.Batch, acks int16, guard TxnGuard, timeout time.Duration) *Pending {
	return p.appendBatch(&proposal{data: b, acks: acks, inEpoch: -1, guard: guard}, timeout)
}

// AppendTxnIn combines AppendTxn and AppendIn.
func (p *Partition) AppendTxnIn(epoch int32, b record.Batch, guard TxnGuard, timeout time.Duration) *Pending {
	return p.appendBatch(&proposal{data: b, acks: -1, inEpoch: epoch, guard: guard}, timeout)
}

// TxnOngoing reports whether the producer has an open transaction in this partition with the given producer epoch, so
// that no verification is needed. It counts in-flight batches, which may still be lost, so call BeginTxnVerification
// first.
func (p *Partition) TxnOngoing(producerID int64, epoch int16) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.producers.get(producerID).state()
	return s.open && s.epoch == epoch
}

// ProducerState is what a partition knows of a producer.
type ProducerState struct {
	ID               int64
	Epoch            int16
	LastSequence     int32 // -1: none in this epoch
	LastTimestamp    int64 // ms; -1: none
	CoordinatorEpoch int32 // -1: no marker yet
	TxnStart         int64 // first offset of the open transaction; -1: none is open
}

// Producers returns the applied state of all known producers, sorted by ID. On a follower it may be stale.
func (p *Partition) Producers() ([]ProducerState, error) {
	if err := p.life.failed(); err != nil {
		return nil, err
	}
	p.mu.Lock()
	out := make([]ProducerState, 0, p.producers.count())
	for id, st := range p.producers.all() {
		if !st.known {
			continue
		}
		s := ProducerState{
			ID: id, Epoch: st.epoch, LastSequence: -1, LastTimestamp: st.lastTime, CoordinatorEpoch: st.coordinator,
			TxnStart: st.txnFirst,
		}
		if st.n > 0 {
			s.LastSequence = st.batches[st.n-1].last
		}
		out = append(out, s)
	}
	p.mu.Unlock()
	slices.SortFunc(out, func(a, b ProducerState) int { return cmp.Compare(a.ID, b.ID) })
	return out, nil
}

// ProducerBytes returns the approximate memory of the producers' state.
func (p *Partition) ProducerBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.producers.bytes()
}

// knownProducers returns the IDs of the applied producers, and the base offsets of their remembered batches.
func (p *Partition) knownProducers() (ids, batches map[int64]bool) {
	ids, batches = map[int64]bool{}, map[int64]bool{}
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, st := range p.producers.all() {
		if st.known {
			ids[id] = true
			for _, b := range st.batches[:st.n] {
				batches[b.offset] = true
			}
		}
	}
	return ids, batches
}
