package partition

import (
	"slices"

	"github.com/balsa-broker/balsa/protocol/record"
)

// rememberedBatches is how many batches per producer are remembered for deduplication. As in Kafka, a producer has at
// most five requests in flight.
const rememberedBatches = 5

// seqMask wraps sequence numbers from 2^31-1 to 0.
const seqMask = 1<<31 - 1

// seqBatch describes an applied batch of a producer.
type seqBatch struct {
	first, last int32 // sequence numbers; -1 for a coordinator's batch, which has none
	offset      int64 // base offset
	appendTime  int64 // -1 unless the topic stamps LogAppendTime
}

// result returns the answer to a duplicate of an applied batch.
func (s *seqBatch) result(logStart int64) AppendResult {
	return AppendResult{BaseOffset: s.offset, LogAppendTime: s.appendTime, LogStartOffset: logStart}
}

// producer is the state of one producer ID. The first group of fields is derived from the log and is the same on every
// replica. The fields inflight, used and marked are used only on the leader.
type producer struct {
	known       bool // a batch or a marker was applied
	epoch       int16
	coordinator int32 // epoch of the coordinator that wrote the last marker; -1: none yet
	lastTime    int64 // max timestamp of the last batch or marker, in ms
	txnFirst    int64 // first offset of its open transaction; -1: none is open
	n           uint8 // number of valid elements in batches, which is ordered oldest first
	batches     [rememberedBatches]seqBatch

	inflight []*proposal // submitted and not yet applied, in order
	used     int64       // time of its last append under this leader, in ms; 0: none
	marked   uint64      // the value of producerTable.markers after its last marker was submitted
}

func newProducer() *producer { return &producer{coordinator: -1, lastTime: -1, txnFirst: -1} }

// headerOf extracts the producer fields of a batch.
func headerOf(b record.Batch) (id int64, epoch int16, s seqBatch) {
	s = seqBatch{first: b.BaseSequence(), last: -1, offset: b.BaseOffset(), appendTime: -1}
	if s.first >= 0 {
		s.last = (s.first + b.LastOffsetDelta()) & seqMask
	}
	if b.LogAppendTime() {
		s.appendTime = b.MaxTimestamp()
	}
	return b.ProducerID(), b.ProducerEpoch(), s
}

// apply records a committed batch. It cannot fail, because the batch was checked before it was logged (safety rule 15).
func (p *producer) apply(epoch int16, s seqBatch) {
	p.enter(epoch)
	if s.first < 0 {
		return
	}
	if int(p.n) == len(p.batches) {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = s
	p.n++
}

// enter records the epoch of a committed batch or marker. A new epoch resets the sequence numbers.
func (p *producer) enter(epoch int16) {
	if !p.known || epoch != p.epoch {
		p.known, p.epoch, p.n = true, epoch, 0
	}
}

// removeInflight removes a proposal that was applied or has failed.
func (p *producer) removeInflight(o *proposal) {
	if i := slices.Index(p.inflight, o); i >= 0 {
		p.inflight = slices.Delete(p.inflight, i, i+1) // also drops the reference to its batch
	}
}

// producerState is a producer's applied state with its in-flight proposals added. New batches are checked against it.
type producerState struct {
	known       bool
	epoch       int16
	end         int32 // last sequence number of the epoch; -1: it has none yet
	begin       int32 // the first remembered sequence number of the epoch
	n           int   // number of remembered and in-flight batches of the epoch
	open        bool  // a transaction is open
	coordinator int32
	marker      *proposal // the last marker in flight
}

// state returns the producerState of p, which may be nil.
func (p *producer) state() producerState {
	s := producerState{end: -1, coordinator: -1}
	if p == nil {
		return s
	}
	s.known, s.epoch, s.open, s.coordinator = p.known, p.epoch, p.txnFirst >= 0, p.coordinator
	if p.n > 0 {
		s.end, s.begin, s.n = p.batches[p.n-1].last, p.batches[0].first, int(p.n)
	}
	for _, o := range p.inflight {
		if !s.known || o.producerEpoch != s.epoch {
			s.known, s.epoch, s.end, s.n = true, o.producerEpoch, -1, 0
		}
		switch {
		case o.marker != nil:
			s.open, s.coordinator, s.marker = false, o.marker.CoordinatorEpoch, o
			continue
		case o.txn:
			s.open = true
		}
		if o.seq.first >= 0 {
			if s.n == 0 {
				s.begin = o.seq.first
			}
			s.end = o.seq.last
			s.n++
		}
	}
	return s
}

// hasUsed reports whether epoch is the producer's current epoch, and its applied or in-flight batches have reached the
// sequence number seq. check never finds a batch new that begins at such a number. p may be nil.
func (p *producer) hasUsed(epoch int16, seq int32) bool {
	s := p.state()
	return s.epoch == epoch && s.end >= 0 && (seq == s.end || seqBefore(seq, s.end))
}

// checkResult is the outcome of checking a batch or marker. The zero value means that it may be appended. For a
// duplicate, the field dup points to the original if that is in flight, and the field applied if it is in the log.
type checkResult struct {
	dup     *proposal
	applied *seqBatch
	done    bool // the marker is redundant
	err     error
}

// isNew reports whether the batch or marker must be appended.
func (v checkResult) isNew() bool { return v.err == nil && v.dup == nil && v.applied == nil && !v.done }

// check checks the batch in o against the producer's state. p may be nil. The argument verified is true if the
// transaction coordinator has confirmed the transaction that the batch begins (KIP-890).
//
// An unknown producer must begin at sequence 0, or with a batch that its client has resent (see Sender). Kafka, in
// contrast, accepts any first sequence number, even if an earlier batch was rejected.
func (p *producer) check(o *proposal, verified bool) checkResult {
	s := p.state()
	epoch, first, last := o.producerEpoch, o.seq.first, o.seq.last
	sequenced := first >= 0
	if s.known && epoch < s.epoch {
		return checkResult{err: ErrProducerFenced}
	}
	if p != nil && sequenced {
		if v := p.duplicate(epoch, first, last); v.dup != nil || v.applied != nil {
			return v
		}
	}
	switch {
	// A batch without a sequence number always needs verification: it could be a delayed batch of the previous
	// transaction.
	case o.txn && !verified && !(sequenced && s.open && s.epoch == epoch):
		return checkResult{err: ErrInvalidTxnState}
	case !o.txn && s.open:
		return checkResult{err: ErrInvalidTxnState}
	case !sequenced:
		return checkResult{}
	}
	newEpoch := s.known && epoch > s.epoch
	if newEpoch {
		s.end = -1
	}
	switch {
	case first == (s.end+1)&seqMask:
		return checkResult{}
	case s.end < 0 && !newEpoch && o.resent:
		return checkResult{}
	case s.end < 0 && !newEpoch:
		return checkResult{err: ErrUnknownProducer}
	case s.end < 0 || seqBefore(s.end, last):
		return checkResult{err: ErrOutOfOrderSequence}
	// The batch precedes the first batch that this partition has from the producer, so it is not a duplicate.
	case s.n < rememberedBatches && seqBefore(first, s.begin):
		return checkResult{err: ErrOutOfOrderSequence}
	// Clients treat ErrDuplicateSequence as a success, but some of these sequence numbers are still in flight.
	case p.n == 0 || p.epoch != epoch || seqBefore(p.batches[p.n-1].last, last):
		return checkResult{err: ErrOverloaded}
	default: // the whole batch is at or before the last applied sequence number
		return checkResult{err: ErrDuplicateSequence}
	}
}

// duplicate looks for the same batch among those in flight and those remembered.
func (p *producer) duplicate(epoch int16, first, last int32) checkResult {
	for _, o := range p.inflight {
		if o.producerEpoch == epoch && o.seq.first == first && o.seq.last == last {
			return checkResult{dup: o}
		}
	}
	if p.known && p.epoch == epoch {
		for i := range p.batches[:p.n] {
			if s := &p.batches[i]; s.first == first && s.last == last {
				return checkResult{applied: s}
			}
		}
	}
	return checkResult{}
}

// checkMarker checks a transaction marker against the producer's state. p is nil for an unknown producer. A
// coordinator's marker is appended even for an unknown producer, to fence late batches from older epochs.
func (p *producer) checkMarker(m *Marker) checkResult {
	s := p.state()
	same := s.known && m.ProducerEpoch == s.epoch
	highest := int(s.epoch)                  // the highest epoch that a client's marker may have
	if m.TransactionVersion >= 2 && s.open { // the marker raises the epoch by one
		highest++
	}
	switch {
	case m.Client && m.CoordinatorEpoch > max(s.coordinator, 0): // tools send 0 if they know no epoch
		return checkResult{err: ErrUnknownCoordinator}
	case m.Client && !s.known:
		return checkResult{done: true}
	case m.Client && int(m.ProducerEpoch) > highest:
		return checkResult{err: ErrProducerFenced}
	case !s.known:
		return checkResult{}
	case m.ProducerEpoch < s.epoch:
		return checkResult{err: ErrProducerFenced}
	case m.CoordinatorEpoch < s.coordinator:
		return checkResult{err: ErrCoordinatorFenced}
	case same && !s.open && (m.CoordinatorEpoch == s.coordinator || m.TransactionVersion >= 2):
		return checkResult{dup: s.marker, done: s.marker == nil}
	case same && m.TransactionVersion >= 2:
		return checkResult{err: ErrProducerFenced}
	}
	return checkResult{}
}
