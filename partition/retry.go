package partition

import (
	"bytes"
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

// AnswerRetry is for a client's batch that the caller would reject. If the batch repeats one that this leader has stored
// or has in flight, AnswerRetry answers as AppendFrom does. Otherwise it returns nil. It never appends. The batch must
// have passed record.Check.
func (p *Partition) AnswerRetry(b record.Batch, acks int16, timeout time.Duration) *Pending {
	o := &proposal{data: b, acks: acks, inEpoch: -1}
	o.producerID, o.producerEpoch, o.seq = headerOf(b)
	_ = p.requireInSync(o) // the answer waits for o.minReplicas
	return p.verifyRetry(o, p.joinOriginal(o, timeout))
}

// joinOriginal returns the outcome of the batch that o repeats, or nil if there is none. It also returns nil unless this
// replica is the serving leader, so that the client looks for the next one.
func (p *Partition) joinOriginal(o *proposal, timeout time.Duration) *Pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := p.state.producers[o.producerID]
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
