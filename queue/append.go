package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/message"
)

// appendOutcome is the answer to an append.
type appendOutcome byte

const (
	appendDone     appendOutcome = iota
	appendLater                  // nothing is known to be stored: send the same batch again, perhaps to another leader
	appendUnknown                // the partition has forgotten the producer: send it as a new one
	appendTooLarge               // never
	appendFull                   // the leader's disk is full: send it again when there is room
	appendRefused                // the queue is full: overflow=reject-publish, or x-max-delayed
	appendSplit                  // nothing was stored: send the first messages by themselves. Their number follows as a varint
	appendNotYet                 // this attempt stored nothing: send the same batch again, without adding appendAgain
)

// Flags of an append.
const (
	appendAgain      = 1 // the batch may be stored already
	appendDelayed    = 2 // it has delayed messages
	appendUrgent     = 4 // it has messages with a priority above normalPriority
	appendSplittable = 8 // the sender understands appendSplit and appendNotYet
)

// answer encodes an outcome for a sender whose append has these flags.
func (o appendOutcome) answer(flags byte) []byte {
	if o == appendNotYet && flags&appendSplittable == 0 {
		o = appendLater
	}
	return []byte{byte(o)}
}

// appendFlags returns the flags that a batch needs because of one of its messages. An older leader ignores those that it does not know.
func appendFlags(m *message.Message) (flags byte) {
	if m.Delayed {
		flags |= appendDelayed
	}
	if m.Priority() > normalPriority {
		flags |= appendUrgent
	}
	return flags
}

// serveAppend appends a pipe's batch to a partition that this broker leads.
//
//	topic (16), partition (4), flags (1), batch -> outcome (1)
func (s *Service) serveAppend(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	key, data, err := readKey(payload)
	if err != nil {
		return nil, err
	}
	if len(data) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	batch, err := record.Check(data[1:])
	if err != nil {
		return nil, err
	}
	l := s.leadOf(key)
	if l != nil && !l.acceptsAppends() {
		return appendNotYet.answer(data[0]), nil
	}
	var refused bool
	if limits := l.limits(); data[0]&(appendAgain|appendSplittable) == appendSplittable && limits.exactLimit() {
		l.admission.Lock()
		defer l.admission.Unlock()
		fits, count := l.room(limits, batch)
		if count < batch.Count() {
			return splitAnswer(count), nil
		}
		refused = !fits
	} else {
		refused = data[0]&appendAgain == 0 && l != nil && l.full()
	}
	if refused {
		l.buryRefused(batch)
		return []byte{byte(appendRefused)}, nil
	}
	if data[0]&appendUrgent != 0 && l.limits().twoPriorities(s.node.Image()) && !l.beginScreening() {
		return appendNotYet.answer(data[0]), nil
	}
	if data[0]&appendDelayed != 0 {
		limits := l.limits()
		if limits == nil || !l.beginScreening() {
			return appendNotYet.answer(data[0]), nil
		}
		if data[0]&appendAgain == 0 && l.fullOfDelayed(limits) {
			// Dead letters are exempt from x-max-delayed, because no publisher could send them again.
			letters, count := l.leadingLetters(batch)
			if count < batch.Count() && data[0]&appendSplittable != 0 {
				return splitAnswer(count), nil
			}
			if count < batch.Count() || !letters {
				return []byte{byte(appendRefused)}, nil
			}
		}
	}
	messages, bytes := int(batch.Count()), len(batch)
	outcome := s.append(ctx, key, batch)
	if outcome == appendDone {
		s.volumes.stored(key.Topic, messages, bytes)
	}
	return outcome.answer(data[0]), nil
}

func (s *Service) append(ctx context.Context, key meta.PartitionKey, batch record.Batch) appendOutcome {
	part, ok := s.node.Partition(key.Topic, key.Partition)
	if !ok {
		return appendNotYet
	}
	settings := part.Config()
	if !s.fits(key.Topic, len(batch), settings.MaxMessageBytes) {
		return appendTooLarge
	}
	if settings.LogAppendTime {
		now, err := s.startTime(ctx) // messages expire by the same clock
		if err != nil {
			return appendNotYet
		}
		batch.SetLogAppendTime(now.UnixMilli())
	}
	timeout := appendTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(d), time.Millisecond)
	}
	switch err := part.Append(batch, -1, timeout).Result().Err; {
	case err == nil:
		return appendDone
	case errors.Is(err, partition.ErrOutOfOrderSequence), errors.Is(err, partition.ErrProducerFenced), errors.Is(err, partition.ErrDuplicateSequence):
		return appendUnknown
	case errors.Is(err, record.ErrTooLarge):
		return appendTooLarge
	case errors.Is(err, partition.ErrDiskFull):
		return appendFull
	default:
		return appendLater
	}
}

func appendKey(b []byte, k meta.PartitionKey) []byte {
	b = append(b, k.Topic[:]...)
	return binary.BigEndian.AppendUint32(b, uint32(k.Partition))
}

func readKey(b []byte) (k meta.PartitionKey, rest []byte, err error) {
	if len(b) < 20 {
		return k, nil, clusterwire.ErrMalformed
	}
	copy(k.Topic[:], b)
	k.Partition = int32(binary.BigEndian.Uint32(b[16:]))
	return k, b[20:], nil
}
