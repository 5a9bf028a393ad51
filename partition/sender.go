package partition

import (
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// Sender is the state of one client connection. It remembers the batches that were rejected because the partition does
// not know their producer, so that the producer can continue at its current sequence number.
//
// The client may have sent an earlier batch that this or another broker has rejected, and that the client will resend.
// If the later batch were stored now, the earlier batch would be reordered or mistaken for a duplicate. After a
// retriable error, a client resends its unacknowledged batches in order. So if a batch arrives a second time, with no
// earlier batch in between, it is the oldest unacknowledged batch and can be stored (safety rule 15).
//
// The zero value is ready to use. A Sender belongs to the goroutine that reads the connection.
type Sender struct {
	refused map[producerKey][]int32 // base sequences of the rejected batches, ascending
}

// producerKey identifies one epoch of one producer in one partition.
type producerKey struct {
	topic     [16]byte
	partition int32
	producer  int64
	epoch     int16
}

// maxRefused limits the producer keys that a Sender remembers. At the limit a random key is evicted, using Go's map
// order, so a client with more keys still makes progress. If the oldest key or all keys were evicted, a client that
// writes round-robin would always find its next key evicted.
const maxRefused = 1000

// Arrived records that the client has sent records to a partition. It must be called in order of arrival, including for
// records that are rejected before they reach the partition.
func (s *Sender) Arrived(topic [16]byte, partition int32, records []byte) {
	if s == nil || len(s.refused) == 0 {
		return
	}
	b, err := record.Check(records)
	if err != nil {
		clear(s.refused) // the producer of a malformed batch is unknown
		return
	}
	k := producerKey{topic, partition, b.ProducerID(), b.ProducerEpoch()}
	list := s.refused[k]
	for len(list) > 0 && seqBefore(b.BaseSequence(), list[len(list)-1]) {
		list = list[:len(list)-1]
	}
	s.set(k, list)
}

// seqBefore reports whether sequence number a precedes b, allowing for wraparound.
func seqBefore(a, b int32) bool { return a != b && (b-a)&seqMask < 1<<30 }

func (s *Sender) set(k producerKey, list []int32) {
	if len(list) == 0 {
		delete(s.refused, k)
		return
	}
	s.refused[k] = list
}

// repeats reports whether the batch was rejected before, and no earlier batch has arrived since.
func (s *Sender) repeats(k producerKey, first int32) bool {
	return s != nil && slices.Contains(s.refused[k], first)
}

// answered records the outcome of a batch.
func (s *Sender) answered(k producerKey, first int32, err error) {
	switch {
	case s == nil:
	case err == nil:
		delete(s.refused, k)
	case errors.Is(err, ErrUnknownProducer):
		if s.refused == nil {
			s.refused = map[producerKey][]int32{}
		}
		if s.refused[k] == nil && len(s.refused) >= maxRefused {
			for other := range s.refused {
				delete(s.refused, other)
				break
			}
		}
		list := append(s.refused[k], first)
		s.refused[k] = list[max(0, len(list)-rememberedBatches):]
	}
}

// AppendFrom is AppendTxn for a batch that a client sent on connection s. An unknown producer may begin at any sequence
// number: its batch first fails with ErrUnknownProducer, and is accepted when the client resends it. Arrived must have
// been called for the batch.
func (p *Partition) AppendFrom(s *Sender, b record.Batch, acks int16, guard TxnGuard, timeout time.Duration) *Pending {
	// A batch without sequence numbers cannot be recognized as a retry.
	o := &proposal{data: b, acks: acks, inEpoch: -1, guard: guard}
	if len(b) < record.HeaderSize || b.ProducerID() < 0 || b.BaseSequence() < 0 {
		return p.appendBatch(o, timeout)
	}

	// Read the header first, because the partition owns the bytes during the append.
	k := producerKey{p.o.TopicID, p.o.ID, b.ProducerID(), b.ProducerEpoch()}
	first := b.BaseSequence()
	o.resent = s.repeats(k, first)
	w := p.appendBatch(o, timeout)

	// The Sender remembers only ErrUnknownProducer, which is always reported immediately.
	select {
	case <-w.Done():
		s.answered(k, first, w.Result().Err)
	default:
		s.answered(k, first, nil)
	}

	return p.verifyRetry(o, w)
}
