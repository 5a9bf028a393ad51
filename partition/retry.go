package partition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// This file keeps the answer to a batch with known sequence numbers true (safety rule 27). A retry must not be rejected
// if its original may be stored, and other records must not be acknowledged in place of the original.

// errSequenceReused makes a client start a new producer epoch, and send the batch again.
var errSequenceReused = fmt.Errorf("%w: other records are stored under these sequence numbers", ErrOutOfOrderSequence)

// AnswerRetry is for a client's batch that the caller would reject. If the batch begins at a sequence number that its
// producer has already used in its current epoch, AnswerRetry answers as AppendFrom does without a TxnGuard. Otherwise
// it returns nil, and the rejection stands. It never appends.
//
// Only the serving leader knows which numbers are used. Any other replica answers every batch that has sequence numbers
// with ErrNotLeader, so that the client asks the leader.
//
// The batch must have passed record.Check, and must not change until the Pending completes. The client must be allowed
// to write to the partition, because the answer reveals whether the records equal the stored ones.
func (p *Partition) AnswerRetry(b record.Batch, acks int16, timeout time.Duration) *Pending {
	if b.ProducerID() < 0 || b.BaseSequence() < 0 {
		return nil
	}

	// Prepare the proposal as an append does. requireInSync also sets the replicas that the answer waits for.
	o := &proposal{data: b, acks: acks, inEpoch: -1, txn: b.Transactional()}
	o.ticket.kind = kindBatch
	o.producerID, o.producerEpoch, o.seq = headerOf(b)
	o.deadline = time.Now().Add(timeoutOrDefault(timeout))
	unwritable := cmp.Or(p.requireSpace(o), p.requireInSync(o))

	// Decide whether the batch can be a retry. The leadership may have ended while the caller validated it.
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.servingLocked() != nil || p.o.Overruled.Load() {
		return failedPending(ErrNotLeader)
	}
	if !p.producers.get(o.producerID).hasUsed(o.producerEpoch, o.seq.first) {
		return nil
	}

	// The batch is not new, so it passes the check only if its original is remembered or in flight.
	w := &Pending{done: make(chan struct{})}
	_, v := p.checkProducer(o)
	if v.err == nil {
		p.answerDuplicate(v, o, w)
		return p.verifyRetry(o, w)
	}

	// Any other batch gets the first error that an append would meet. Only a confirmed leader may report a final one.
	err := cmp.Or(unwritable, p.mirror.checkWriter(o).err, v.err)
	if !isFinal(err) {
		return failedPending(err)
	}
	go p.completeAfterVerify(w, err, o.deadline)
	return p.verifyRetry(o, w)
}

// joinOriginal returns the outcome of the batch that o repeats, or nil if there is none. It also returns nil unless this
// replica is the serving leader, so that the client looks for the next one.
func (p *Partition) joinOriginal(o *proposal, timeout time.Duration) *Pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := p.producers.get(o.producerID)
	if st == nil || o.seq.first < 0 || p.servingLocked() != nil || p.o.Overruled.Load() {
		return nil
	}
	v := st.duplicate(o.producerEpoch, o.seq.first, o.seq.last)
	if v.isNew() || o.producerEpoch < st.state().epoch {
		return nil
	}
	o.retry, o.deadline = true, time.Now().Add(timeoutOrDefault(timeout))
	w := &Pending{done: make(chan struct{})}
	p.answerDuplicate(v, o, w)
	return w
}

// verifyRetry returns the answer w to a client's batch, but does not let it confirm a retry whose records differ from
// the stored ones. franz-go before 1.22 gives up on a batch after a lost response and a later rejection, and then uses
// the same sequence numbers for its next batch.
func (p *Partition) verifyRetry(o *proposal, w *Pending) *Pending {
	if !o.retry {
		return w
	}
	verified := &Pending{done: make(chan struct{})}
	go func() {
		r := w.Result()
		var err error
		switch {
		case r.Err == nil:
			err = p.compareWithLog(o, seqBatch{first: o.seq.first, last: o.seq.last, offset: r.BaseOffset})
		case errors.Is(r.Err, ErrDuplicateSequence): // clients treat this as a success
			err = p.compareWithLog(o, o.remembered...)
		}
		switch {
		case err == nil:
			verified.complete(r)
		case errors.Is(err, errSequenceReused):
			p.completeAfterVerify(verified, err, o.deadline)
		default:
			verified.complete(p.noAppend(err))
		}
	}()
	return verified
}

// compareWithLog returns errSequenceReused if o and one of the applied batches have different records under the same
// sequence numbers. It skips a batch from which retention or compaction has removed records.
func (p *Partition) compareWithLog(o *proposal, applied ...seqBatch) error {
	p.compareMu.Lock()
	defer p.compareMu.Unlock()
	for _, s := range applied {
		if seqBefore(s.last, o.seq.first) || seqBefore(o.seq.last, s.first) {
			continue
		}
		count := (s.last-s.first)&seqMask + 1
		stored, err := p.ReadBatch(s.offset, s.offset+int64(count), nil)
		switch {
		case errors.Is(err, ErrOffsetOutOfRange):
			continue
		case err != nil:
			return err
		case stored.Count() != count:
			continue
		case s.first == o.seq.first && bytes.Equal(stored.Records(), record.Batch(o.data).Records()):
			continue
		}
		seed := maphash.MakeSeed()
		have, haveErr := hashRecords(seed, stored, o.seq)
		sent, sentErr := hashRecords(seed, o.data, s)
		if err := errors.Join(haveErr, sentErr); err != nil {
			return err
		}
		if have != sent {
			return errSequenceReused
		}
	}
	return nil
}

// hashRecords hashes the keys, values and headers of the records of b whose sequence numbers are in the given range. It
// ignores timestamps and compression, because some clients encode each attempt anew.
func hashRecords(seed maphash.Seed, b record.Batch, within seqBatch) (uint64, error) {
	if _, err := record.Check(b); err != nil {
		return 0, err
	}
	var h maphash.Hash
	h.SetSeed(seed)
	add := func(pair record.Header) bool {
		for _, field := range [...][]byte{pair.Key, pair.Value} {
			maphash.WriteComparable(&h, field == nil)
			maphash.WriteComparable(&h, len(field))
			_, _ = h.Write(field)
		}
		return true
	}
	err := record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
		seq := (b.BaseSequence() + r.OffsetDelta) & seqMask
		if !seqBefore(seq, within.first) && !seqBefore(within.last, seq) {
			add(record.Header{Key: r.Key, Value: r.Value})
			maphash.WriteComparable(&h, r.NumHeaders)
			r.Headers(add)
		}
		return true
	})
	return h.Sum64(), err
}
